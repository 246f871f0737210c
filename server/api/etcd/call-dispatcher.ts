import { TransientMap } from '../../../src/collections/transient-map.ts';
import type { Failure } from '../../../src/wire/errors.ts';
import { ETCD_NO_LEADER_TIMEOUT_MS } from '../../../src/wire/limits.ts';
import type { WorkKind } from '../../memory/heap-guard.ts';
import type { Identity } from '../../ports/requests.ts';
import type { EtcdNode } from './call.ts';
import type { EtcdCall } from './call-rules.ts';
import type { Endpoint } from './endpoints.ts';
import { errorFromFailure, errorFromThrown, etcdErrorOf, invalidToken } from './errors.ts';

const STREAM_CHECK_INTERVAL_MS = 500;
/** The tokens of open streams are extended this often within their TTL. */
const EXTENSIONS_PER_TTL = 10;
/** Authenticate ignores the token of its call, since clientv3 still sends its invalid token when it logs in again. */
const AUTHENTICATE_PATH = '/etcdserverpb.Auth/Authenticate';
/** A node that is short of memory rejects these last: they keep or release leases and locks, or show its state. */
const URGENT_PATHS: ReadonlySet<string> = new Set([
  '/etcdserverpb.Lease/LeaseKeepAlive',
  '/etcdserverpb.Lease/LeaseRevoke',
  '/v3lockpb.Lock/Unlock',
  '/v3electionpb.Election/Resign',
  '/etcdserverpb.Maintenance/Status',
]);
/** Unary calls that may wait for as long as a stream stays open. */
const WAITING_PATHS: ReadonlySet<string> = new Set([
  '/v3lockpb.Lock/Lock',
  '/v3electionpb.Election/Campaign',
]);
const WATCH_PATH = '/etcdserverpb.Watch/Watch';
const OBSERVE_PATH = '/v3electionpb.Election/Observe';
/** A login id that no user has. Requests with it fail like those of a removed user. */
const INVALID_LOGIN = -1;

/**
 * Authenticates each call by its token or certificate, and then starts it. An open stream keeps extending its token,
 * because a client cannot replace the token of a stream.
 */
export class CallDispatcher {
  readonly #node: EtcdNode;
  readonly #streams = new TransientMap<{ call: EtcdCall; endpoint: Endpoint; token: string | undefined }>();
  #leaderCheckedAt = 0;
  #tokensExtendedAt = 0;
  #leaderSeenAt: number;
  /** When this node was last seen not to be behind. */
  #currentAt: number;

  constructor(node: EtcdNode) {
    this.#node = node;
    this.#leaderSeenAt = node.server.now();
    this.#currentAt = this.#leaderSeenAt;
  }

  /** `header` is a token from Authenticate, with or without a "Bearer" prefix. */
  dispatch(call: EtcdCall, endpoint: Endpoint, header: string | undefined): void {
    if (!call.admit(workKindOf(endpoint))) {
      call.end(etcdErrorOf('BUSY'));
      return;
    }
    const token = header?.replace(/^Bearer +/i, '');
    const caller = call.connection.authenticate(
      endpoint.path === AUTHENTICATE_PATH ? undefined : header,
      token,
    );
    if (!(caller instanceof Promise)) this.#start(call, endpoint, caller, token);
    else {
      caller
        .then(result => this.#start(call, endpoint, identityOf(result, call, endpoint), token))
        .catch(error => call.end(errorFromThrown(error)));
    }
  }

  #start(call: EtcdCall, endpoint: Endpoint, identity: Identity, token: string | undefined): void {
    call.identity = identity;
    call.connection.recordCall(identity);
    if (call.needsLeader && (this.#isLeaderless || (this.#staysBehind && followsChanges(endpoint)))) {
      call.end(etcdErrorOf('NO_LEADER'));
      return;
    }
    if (endpoint.isStreaming && !call.isFinished) {
      const heldToken = identity.login === undefined ? undefined : token;
      const id = this.#streams.add({ call, endpoint, token: heldToken });
      call.onFinished = () => {
        this.#streams.delete(id);
        this.#extend(heldToken);
      };
    }
    call.run(endpoint);
  }

  /** True if this node has had no leader for longer than an election takes. Clients should then fail over. */
  get #isLeaderless(): boolean {
    return (
      this.#leaderCheckedAt - this.#leaderSeenAt >= ETCD_NO_LEADER_TIMEOUT_MS &&
      this.#node.status.leader === null
    );
  }

  /**
   * True if this node has been behind for as long. etcd's clients cannot be told that, and cannot tell whether another
   * node is better, so a short delay does not end their streams.
   */
  get #staysBehind(): boolean {
    return (
      this.#leaderCheckedAt - this.#currentAt >= ETCD_NO_LEADER_TIMEOUT_MS &&
      this.#node.status.behind === true
    );
  }

  /** Extends the tokens of open streams, and aborts those that must move to another node. */
  sweep(now: number): void {
    if (now - this.#leaderCheckedAt < STREAM_CHECK_INTERVAL_MS) return;
    this.#leaderCheckedAt = now;
    const { leader, behind } = this.#node.status;
    if (leader !== null) this.#leaderSeenAt = now;
    if (behind !== true) this.#currentAt = now;
    this.#extendTokens(now);
    const [isLeaderless, staysBehind] = [this.#isLeaderless, this.#staysBehind];
    if (!isLeaderless && !staysBehind && !this.#node.server.isStopping) return;
    for (const { call, endpoint } of this.#streams.values()) {
      if (call.connection.isShuttingDown) call.abort(etcdErrorOf('SHUTTING_DOWN'));
      else if (call.needsLeader && (isLeaderless || (staysBehind && followsChanges(endpoint))))
        call.abort(etcdErrorOf('NO_LEADER'));
    }
  }

  #extendTokens(now: number): void {
    if (now - this.#tokensExtendedAt < this.#node.server.service.tokens.ttlMs / EXTENSIONS_PER_TTL) return;
    this.#tokensExtendedAt = now;
    for (const { token } of this.#streams.values()) this.#extend(token);
  }

  #extend(token: string | undefined): void {
    if (token !== undefined) this.#node.server.service.tokens.extend(token);
  }

  /** Aborts all streams, so that clients fail over. */
  shutDown(): void {
    for (const { call } of this.#streams.values()) call.abort(etcdErrorOf('SHUTTING_DOWN'));
  }
}

function followsChanges({ path }: Endpoint): boolean {
  return path === WATCH_PATH || path === OBSERVE_PATH;
}

function workKindOf({ path, isStreaming }: Endpoint): WorkKind {
  if (URGENT_PATHS.has(path)) return 'urgent';
  return isStreaming || WAITING_PATHS.has(path) ? 'lasting' : 'brief';
}

/** Throws etcd's error if the token was rejected. */
function identityOf(result: Identity | Failure, call: EtcdCall, { path }: Endpoint): Identity {
  if (!('code' in result)) return result;
  if (result.code !== 'UNAUTHENTICATED') throw errorFromFailure(result);
  if (path !== WATCH_PATH || call.encoding !== 'protobuf') throw invalidToken();
  // As in etcd, accept the stream and reject its watches. The npm client etcd3 would reopen a rejected stream forever.
  return { ...call.connection.identity, login: INVALID_LOGIN };
}
