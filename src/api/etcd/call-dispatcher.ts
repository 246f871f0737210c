import { TransientMap } from '../../collections/transient-map.ts';
import type { HttpConnection } from '../../net/http-connection.ts';
import { isLegacyToken } from '../../net/legacy-token.ts';
import type { Identity } from '../../ports/requests.ts';
import type { EtcdNode } from './call.ts';
import type { Endpoint } from './endpoints.ts';
import { EtcdError, errorFromFailure, errorFromThrown, invalidToken, noLeader } from './errors.ts';
import type { WatchRequest } from './schema.ts';
import type { ServerCall } from './server-call.ts';

const LEADER_CHECK_INTERVAL_MS = 500;
const NO_LEADER_TIMEOUT_MS = 3_000;
/** This method ignores tokens: clientv3 attaches the invalid token to the call that is to replace it. */
const AUTHENTICATE_PATH = '/etcdserverpb.Auth/Authenticate';
const WATCH_PATH = '/etcdserverpb.Watch/Watch';

/**
 * Authenticates each call by its token or certificate, and then starts it. The latest token of each connection is
 * cached, so that it is verified once. Every call still extends it, and every request checks that the login is valid.
 */
export class CallDispatcher {
  readonly #node: EtcdNode;
  readonly #tokenCache = new WeakMap<HttpConnection, { token: string; identity: Identity }>();
  readonly #streamingCalls = new TransientMap<ServerCall>();
  #leaderCheckedAt = 0;
  #leaderSeenAt: number;

  constructor(node: EtcdNode) {
    this.#node = node;
    this.#leaderSeenAt = node.server.now();
  }

  /** `header` is a token from Authenticate, with or without a "Bearer" prefix. */
  dispatch(call: ServerCall, endpoint: Endpoint, header: string | undefined): void {
    const { connection } = call;
    const token = header?.replace(/^Bearer +/i, '');
    const run = (identity: Identity) => {
      call.identity = identity;
      connection.recordCall(identity);
      if (call.needsLeader && this.#isLeaderless) {
        call.end(noLeader());
        return;
      }
      if (endpoint.isStreaming) this.#streamingCalls.add(call);
      if (endpoint.isStreaming && token !== undefined && identity.login !== undefined)
        call.checkMessage = message => this.#checkStreamToken(endpoint, token, message);
      call.run(endpoint);
    };
    const cached = this.#tokenCache.get(connection);
    if (token === undefined || endpoint.path === AUTHENTICATE_PATH) run(connection.identity);
    else if (cached?.token === token && this.#node.server.service.tokens.extend(token)) run(cached.identity);
    else this.#identify(connection, endpoint, token).then(run, error => call.end(errorFromThrown(error)));
  }

  /** As in etcd, a renewal or a new watch uses the token of its stream, but existing watches outlive that token. */
  #checkStreamToken({ path }: Endpoint, token: string, message: object): EtcdError | undefined {
    const { service } = this.#node.server;
    const isWatch = path === WATCH_PATH;
    if (isWatch && (message as WatchRequest).createRequest === null) return undefined;
    if (service.tokens.extend(token) || !service.isAccessControlOn) return undefined;
    return isWatch ? resumableInvalidToken() : invalidToken();
  }

  /** True if this node has had no leader for longer than an election takes. Clients should then fail over. */
  get #isLeaderless(): boolean {
    return (
      this.#leaderCheckedAt - this.#leaderSeenAt >= NO_LEADER_TIMEOUT_MS && this.#node.status.leader === null
    );
  }

  /** Drops finished streams, and aborts those that require a leader if there is none. */
  sweep(now: number): void {
    for (const [id, call] of this.#streamingCalls) if (call.isFinished) this.#streamingCalls.delete(id);
    if (now - this.#leaderCheckedAt < LEADER_CHECK_INTERVAL_MS) return;
    this.#leaderCheckedAt = now;
    if (this.#node.status.leader !== null) this.#leaderSeenAt = now;
    if (!this.#isLeaderless) return;
    for (const call of this.#streamingCalls.values()) if (call.needsLeader) call.abort(noLeader());
  }

  /** Aborts all streams, so that clients fail over. */
  shutDown(): void {
    for (const call of this.#streamingCalls.values())
      call.abort(new EtcdError('UNAVAILABLE', 'etcdserver: server stopped'));
  }

  async #identify(connection: HttpConnection, { path }: Endpoint, token: string): Promise<Identity> {
    // Lift the anonymous limit before the slow password check, during which a large request may keep arriving.
    if (connection.account.isAnonymous && this.#node.server.service.recognizes(token))
      connection.account.logIn();
    const identity = await connection.identify(`Bearer ${token}`);
    if ('code' in identity) {
      if (identity.code !== 'UNAUTHENTICATED') throw errorFromFailure(identity);
      // The last restart of a rolling upgrade makes watches reconnect just as their legacy tokens become invalid.
      throw path === WATCH_PATH && isLegacyToken(token) ? resumableInvalidToken() : invalidToken();
    }
    // Without access control, a token is ignored. Do not cache that result: access control may be enabled later.
    if (identity.login !== undefined) this.#tokenCache.set(connection, { token, identity });
    return identity;
  }
}

/** On UNAVAILABLE, clientv3 logs in again and resumes its watches. On etcd's status, it would close them. */
function resumableInvalidToken(): EtcdError {
  return new EtcdError('UNAVAILABLE', invalidToken().message);
}
