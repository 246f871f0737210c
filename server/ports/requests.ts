import { failure, timeoutMessage } from '../../src/wire/errors.ts';
import { defaultTimeoutMs, MAX_NOTIFICATION_CHARACTERS } from '../../src/wire/limits.ts';
import { isMutating, OPS, type Request } from '../../src/wire/ops.ts';
import { failed, type Outcome } from '../../src/wire/reply.ts';

export function timeoutOf({ op, timeout }: Pick<Request, 'op' | 'timeout'>): number {
  return timeout ?? defaultTimeoutMs(op);
}

/** The outcome of a request whose deadline has passed. A write that has started may still take effect. */
export function timeoutOutcome(request: Pick<Request, 'op' | 'timeout'>, hasStarted: boolean): Outcome {
  const { op } = request;
  const timeout = timeoutOf(request);
  const isOutcomeUnknown = isMutating(op) && hasStarted;
  return failed(
    failure('TIMEOUT', timeoutMessage(op, timeout, isOutcomeUnknown), {
      definite: !isOutcomeUnknown,
      timeout,
    }),
  );
}

export interface MetricsRecorder {
  recordReply(op: string, outcome: Outcome, elapsedMs: number): void;
  /** Records the duration of a log fsync. */
  recordSync(elapsedMs: number): void;
}

/** Leading indicators of trouble, exported as metrics. */
export interface HealthMetrics {
  /** The other members, and whether this node is connected to each. */
  readonly connected: readonly (readonly [member: string, isConnected: boolean])[];
  /** The live heap size, how much data can still be added, and the limit, in bytes. */
  readonly heap: { readonly used: number; readonly free: number; readonly limit: number };
  /** Whether the disk or memory is full, so that writes which add data are rejected. */
  readonly isFull: boolean;
  /** When the last backup completed, in milliseconds since the epoch; 0 if never. */
  readonly backedUp: number;
}

/**
 * Executes the requests that a server receives, and replies to each, synchronously or later. Every stage has one, and a
 * Raft node extends it to a `RaftService`.
 */
export interface Service {
  readonly stage: number;
  execute(request: Request, responder: Responder): void;
}

/** The requests without an id on one connection. They take effect, and get their replies, in the order sent. */
export interface Pipeline {
  /** The highest revision in the replies so far. No later reply may show an earlier state. */
  readonly rev: number;
}

/** A follower of 0.14.0 names no pipeline until it has applied the cluster's first upgrade, so its write may belong to any. */
export const UNKNOWN_PIPELINE = -1;

/** Receives the outcome of a request. Only the first outcome counts. */
export interface Responder {
  /** The deadline of the request, in milliseconds of `performance.now()`. */
  readonly deadline: number;
  readonly origin: RequestOrigin;
  /**
   * The login that the request runs under; undefined without a user. The receiving node sets it, and forwards it with
   * the request.
   */
  login: number | undefined;
  /** The name in the certificate of the client, if no user has this name. It is forwarded with the request, too. */
  certificateName: string | undefined;
  /** `onSent` is called when the reply has been sent. Notifications sent from then on arrive after the reply. */
  reply(outcome: Outcome, onSent?: () => void): void;
}

/** Where a request came from: a client of this node, a peer that forwarded it, or this node itself. */
export type RequestOrigin = ClientOrigin | PeerOrigin | { readonly is: 'node' };

/** What the protocols have in common is in `Responder`. Each supplies those of these members that it supports. */
export interface ClientOrigin {
  readonly is: 'client';
  readonly identity: Identity | undefined;
  /** Receives the notifications of a watch or a backup. */
  readonly client?: Client | undefined;
  /** Stands for the client's connection, where that is not `client`. */
  readonly connection?: object | undefined;
  /** Set for a request without an id. The requests of a pipeline take effect in the order sent. */
  readonly pipeline?: Pipeline | undefined;
  /** The size limit for the reply to a read. If set, the results of a write may also exceed `LIMITS.line`. */
  readonly maxReplyBytes?: number | undefined;
  /** Whether the client has cancelled the request or has disconnected. */
  readonly isAbandoned?: boolean;
  /** Logs the connection in, so that its later requests run under this login. */
  logIn?(login: number): void;
  /**
   * Returns true to exempt a request from its user's rate limit, because it completes work that was already admitted.
   * Called before the request is counted, and again if it exceeds the limit.
   */
  waiveRateLimit?(isExceeded: boolean): boolean;
  /** Called when a read turns out to need several time slices to execute. The callback may extend the deadline. */
  onLongRead?(): void;
}

export interface PeerOrigin {
  readonly is: 'peer';
  /** Only the leader of this term may execute the write. 0 before stage 4, and for other requests. */
  readonly term: number;
  /** Set on a write whose results may exceed `LIMITS.line`. See `RequestForwarder.onApplied`. */
  readonly ticket: string | undefined;
  /** Whether the write must take effect after the earlier ones from its node. */
  readonly isOrdered: boolean;
  /** Identifies the `Pipeline` of the write at the node that forwarded it; 0 if it has none, or `UNKNOWN_PIPELINE`. */
  readonly pipeline: number;
}

/** The origin of a request, if a client sent it to this node. */
export function clientOriginOf({ origin }: Pick<Responder, 'origin'>): ClientOrigin | undefined {
  return origin.is === 'client' ? origin : undefined;
}

/** The responder for a request that this node makes itself, possibly on behalf of a user. */
export function ownResponder({
  deadline,
  login,
  certificateName,
  reply,
}: Pick<Responder, 'deadline' | 'reply'> & Partial<Pick<Responder, 'login' | 'certificateName'>>): Responder {
  return { deadline, origin: { is: 'node' }, login, certificateName, reply };
}

/** A responder for the same request whose outcome goes to `reply`, which may amend it or retry the request. */
export function withReply(
  { deadline, origin, login, certificateName }: Responder,
  reply: Responder['reply'],
): Responder {
  return { deadline, origin, login, certificateName, reply };
}

/**
 * The peer of a connection. `user`: the user named by the client certificate. `node`: a cluster member that is acting
 * as a client. `login`: the id of a password login.
 */
export interface Identity {
  readonly user?: string | undefined;
  /** The user in a client certificate that does not authenticate, because --tls-client-auth is off. */
  readonly ignoredUser?: string | undefined;
  readonly node?: string | undefined;
  readonly login?: number | undefined;
  /** The IP address of the client. */
  readonly address?: string | undefined;
  /** Whether the client is on another machine. */
  readonly isRemote?: boolean;
}

/** The client of a request. A watch or a backup sends notifications to it until the connection closes. */
export interface Client {
  readonly watchTerms: WatchTerms;
  /**
   * Sends one notification, or consecutive revisions of a watch. `watch` is the id of the watch that they belong to. A
   * large revision is passed on its own (see `NotifiedRevision.isLarge`). If the protocol has to encode it, this
   * returns a generator that encodes it in steps and sends it in the last one. The caller may abandon the generator.
   */
  push(notifications: readonly Notification[], watch?: number): Generator<unknown, void, void> | void;
  /** Backpressure: true while so much output is unread that nothing more should be sent. */
  readonly isFull: boolean;
  /** Whether the client has stopped reading, as `Backlog` defines it. */
  readonly isStalled: boolean;
  /** True once the connection is closed. */
  readonly isClosed: boolean;
  /** A client has only one listener. */
  setListener(listener: ClientListener): void;
}

/** The watch behaviour that differs between client protocols. */
export interface WatchTerms {
  /**
   * Whether a new watch is acknowledged after or before the read barrier that confirms its permission. Its events
   * always wait for the barrier, and the watch is closed if the permission has been revoked.
   */
  readonly ack: 'after barrier' | 'before barrier';
  /** A revision that is longer than this as JSON ends the watch. */
  readonly maxRevisionCharacters: number;
  /** Whether a watch may start at a compacted revision, if the node can prove that it misses nothing. */
  readonly skipsCompacted: boolean;
}

/** The watch behaviour of the native protocol (PROTOCOL.md). */
export const NATIVE_WATCH_TERMS: WatchTerms = {
  ack: 'after barrier',
  maxRevisionCharacters: MAX_NOTIFICATION_CHARACTERS,
  skipsCompacted: false,
};

/** Connection events for a source of notifications, such as a watch. */
export interface ClientListener {
  /** `isFull` has become false. */
  onDrain(): void;
  onClose(): void;
  /** This node is shutting down. A last notification can still be sent before the connection closes. */
  onShutDown(): void;
  /** Whether past events that the client has asked for are still to be sent. A closing connection waits for them. */
  isReplaying?(): boolean;
}

/**
 * The route of a request: writes go through the log, and linearizable reads are confirmed by the leader. Requests on
 * the same route stay in order without waiting for each other. A request without a route waits for all earlier ones.
 */
export function routeOf(request: Request): 'log' | 'leader' | undefined {
  const { kind } = OPS[request.op];
  // Hashing the password takes a while, and later requests must not overtake this one.
  if (request.op === 'set-user') return undefined;
  if (kind === 'change') return 'log';
  if (kind === 'read') return 'read' in request && request.read === 'stale' ? undefined : 'leader';
  if (request.op !== 'watch') return undefined;
  return request.from === undefined && request.cluster === undefined ? 'leader' : undefined;
}

type Fields = Readonly<Record<string, unknown>>;

export interface NotifiedRevision {
  readonly rev: number;
  /** Whether a protocol must encode it in chunks, and not read the notification's `fields`. */
  readonly isLarge: boolean;
  /** The size of its keys and values. */
  readonly bytes: number;
  /** The length as JSON. Infinite above `MAX_NOTIFICATION_CHARACTERS`. */
  readonly characters: number;
  /** Yields the notification's fields in order, with a few events at a time. */
  chunks(): Iterable<Fields>;
}

/** A long JSON text, as strings and as UTF-8. No character is split between two parts. */
export type JsonParts = Iterable<string | Buffer>;

/** A message that a watch or a backup sends to clients unprompted. It is serialised once for all of them. */
export class Notification {
  #fields: Fields | (() => Fields);
  #json: string | undefined;
  /** Set if the JSON is long. A protocol must then take it in these parts, as fast as its client reads them. */
  readonly parts: JsonParts | undefined;
  /** Set for the events of a revision. */
  readonly revision: NotifiedRevision | undefined;

  /** If the caller provides `json`, whole or in parts, `fields` may be a function, which is called lazily. */
  constructor(
    fields: Fields | (() => Fields),
    json?: string | JsonParts,
    revision?: Notification['revision'],
  ) {
    this.#fields = fields;
    this.#json = typeof json === 'string' ? json : undefined;
    this.parts = typeof json === 'string' ? undefined : json;
    this.revision = revision;
  }

  get fields(): Fields {
    if (typeof this.#fields === 'function') this.#fields = this.#fields();
    return this.#fields;
  }

  /** The fields as JSON without the outer braces. */
  get json(): string {
    if (this.parts !== undefined) return [...this.parts].join('');
    this.#json ??= JSON.stringify(this.fields).slice(1, -1);
    return this.#json;
  }
}
