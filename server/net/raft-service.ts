import type { Failure } from '../../src/wire/errors.ts';
import type { Request } from '../../src/wire/ops.ts';
import type { HealthMetrics, Identity, Service } from '../ports/requests.ts';
import { Store } from '../state/store.ts';

/** What a Raft node adds to a `Service`: its replicated state, its place in a cluster, and logins. */
export interface RaftService extends Service {
  /**
   * The state that this node has applied, which is empty while it has no cluster. It may be stale, and reading it
   * checks no permission. So adapters use it for their own decisions, and get data for clients through `execute`.
   */
  readonly store: Store;
  readonly isAccessControlOn: boolean;
  readonly term: number;
  /** Why this node cannot serve clients: it has not joined a cluster, or was removed. Undefined for a member. */
  readonly notMemberFailure: Failure | undefined;
  /** Undefined while this node belongs to no cluster. */
  readonly healthMetrics: HealthMetrics | undefined;
  readonly tokens: Tokens;
  /** Resolves once this node has applied everything committed so far, or with the failure that prevented it. */
  catchUp(): Promise<Failure | undefined>;
  /**
   * Checks the `authorization` of a gRPC call or an HTTP request ("Basic …", or "Bearer …" with a token), and resolves
   * with the identity of its user, or with the failure. `isRepeat`: the same `authorization` was just accepted on this
   * connection, so it is not throttled as a guess.
   */
  authenticate(authorization: string, address: string, isRepeat?: boolean): Promise<Identity | Failure>;
  /** Whether this node recognises an identity or a token as a user's or a node's, without a password check. */
  recognizes(credential: Identity | string): boolean;
  /** Estimates the size of the reply to a request. `maxBytes` is its origin's `maxReplyBytes`. */
  estimateReply(request: Request, maxBytes?: number): number;
}

/** Bearer tokens, which every node and protocol accepts instead of a user and password. */
export interface Tokens {
  /** How long a token stays valid after its last use. */
  readonly ttlMs: number;
  /** Resolves with undefined if the login is no longer valid. */
  issue(login: number): Promise<string | Failure | undefined>;
  /** Extends the lifetime of a token that `authenticate` has accepted. Returns false if it has expired since. */
  extend(token: string): boolean;
}

/** Lets the front end serve a stage before Raft, which has no replicated state, no users and no leader to wait for. */
export function withoutRaft(service: Service): RaftService {
  return {
    stage: service.stage,
    execute: (request, responder) => service.execute(request, responder),
    store: new Store(),
    isAccessControlOn: false,
    term: 0,
    notMemberFailure: undefined,
    healthMetrics: undefined,
    tokens: { ttlMs: Number.POSITIVE_INFINITY, issue: async () => undefined, extend: () => false },
    catchUp: async () => undefined,
    authenticate: async () => ({}),
    recognizes: () => false,
    estimateReply: () => 0,
  };
}
