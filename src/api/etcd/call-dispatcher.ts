import type { HttpConnection } from '../../net/http-connection.ts';
import type { Identity } from '../../ports/requests.ts';
import type { EtcdNode } from './call.ts';
import type { Endpoint } from './endpoints.ts';
import { EtcdError, errorFromFailure, errorFromThrown, invalidToken, noLeader } from './errors.ts';
import type { ServerCall } from './server-call.ts';

const LEADER_CHECK_INTERVAL_MS = 500;
const NO_LEADER_TIMEOUT_MS = 3_000;
/** This method ignores tokens: clientv3 attaches the invalid token to the call that is to replace it. */
const AUTHENTICATE_PATH = '/etcdserverpb.Auth/Authenticate';

/**
 * Authenticates each call by its token or certificate, and then starts it. The latest token of each connection is
 * cached, so that it is verified once. Every request still checks that the login is valid.
 */
export class CallDispatcher {
  readonly #node: EtcdNode;
  readonly #tokenCache = new WeakMap<HttpConnection, { token: string; identity: Identity }>();
  readonly #streamingCalls = new Set<ServerCall>();
  #leaderCheckedAt = 0;
  #leaderSeenAt: number;

  constructor(node: EtcdNode) {
    this.#node = node;
    this.#leaderSeenAt = node.server.now();
  }

  /** `token` comes from Authenticate, with or without a "Bearer" prefix. */
  dispatch(call: ServerCall, endpoint: Endpoint, token: string | undefined): void {
    const { connection } = call;
    const run = (identity: Identity) => {
      call.identity = identity;
      connection.recordCall(identity);
      if (call.needsLeader && this.#isLeaderless) {
        call.end(noLeader());
        return;
      }
      if (endpoint.isStreaming) this.#streamingCalls.add(call);
      call.run(endpoint);
    };
    const cached = this.#tokenCache.get(connection);
    if (token === undefined || endpoint.path === AUTHENTICATE_PATH) run(connection.identity);
    else if (cached?.token === token) run(cached.identity);
    else this.#identify(connection, token).then(run, error => call.end(errorFromThrown(error)));
  }

  /** True if this node has had no leader for longer than an election takes. Clients should then fail over. */
  get #isLeaderless(): boolean {
    return (
      this.#leaderCheckedAt - this.#leaderSeenAt >= NO_LEADER_TIMEOUT_MS && this.#node.status.leader === null
    );
  }

  /** Drops finished streams, and aborts those that require a leader if there is none. */
  sweep(now: number): void {
    for (const call of this.#streamingCalls) if (call.isFinished) this.#streamingCalls.delete(call);
    if (now - this.#leaderCheckedAt < LEADER_CHECK_INTERVAL_MS) return;
    this.#leaderCheckedAt = now;
    if (this.#node.status.leader !== null) this.#leaderSeenAt = now;
    if (!this.#isLeaderless) return;
    for (const call of this.#streamingCalls) if (call.needsLeader) call.abort(noLeader());
  }

  /** Aborts all streams, so that clients fail over. */
  shutDown(): void {
    for (const call of this.#streamingCalls)
      call.abort(new EtcdError('UNAVAILABLE', 'etcdserver: server stopped'));
  }

  async #identify(connection: HttpConnection, token: string): Promise<Identity> {
    const rawToken = token.replace(/^Bearer +/i, '');
    // Lift the anonymous limit before the slow password check, during which a large request may keep arriving.
    if (connection.account.isAnonymous && this.#node.server.service.recognizes?.(rawToken))
      connection.account.logIn();
    const identity = await connection.identify(`Bearer ${rawToken}`);
    if ('code' in identity)
      throw identity.code === 'UNAUTHENTICATED' ? invalidToken() : errorFromFailure(identity);
    // Without access control, a token is ignored. Do not cache that result: access control may be enabled later.
    if (identity.login !== undefined) this.#tokenCache.set(connection, { token, identity });
    return identity;
  }
}
