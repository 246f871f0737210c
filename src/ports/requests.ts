import { type Failure, failure, timeoutMessage } from '../wire/errors.ts';
import { defaultTimeoutMs } from '../wire/limits.ts';
import { isMutating, OPS, type Request } from '../wire/ops.ts';
import { failed, type Outcome } from '../wire/reply.ts';

/** Milliseconds that a request may take. */
export function timeoutOf({ op, timeout }: Pick<Request, 'op' | 'timeout'>): number {
  return timeout ?? defaultTimeoutMs(op);
}

/** The outcome of a request whose deadline has passed. A change that has begun may still take effect. */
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

/** Collects the metrics of a node. */
export interface MetricsRecorder {
  /** Records a reply, and the milliseconds since its request arrived. */
  recordReply(op: string, outcome: Outcome, elapsedMs: number): void;
  /** Records how many milliseconds a sync of the log took. */
  recordSync(elapsedMs: number): void;
}

/** What can become a problem soon, for the metrics. */
export interface HealthMetrics {
  /** The other members, and whether this node is connected to each. */
  readonly connected: readonly (readonly [member: string, isConnected: boolean])[];
  /** Bytes of the heap in use without garbage, and the most that there may be. */
  readonly heap: { readonly used: number; readonly most: number };
  /** Whether the disk or the memory is full, so that changes which add data are refused. */
  readonly isFull: boolean;
  /**
   * When the last backup was complete, in milliseconds since 1970; 0 before the first. Undefined while the level of the
   * cluster is too low to know it.
   */
  readonly backedUp: number | undefined;
}

/** Carries out the requests that a server receives, and answers each of them, at once or later. */
export interface Service {
  readonly stage: number;
  /** Whether access control is on. Missing in stages without access control. */
  readonly isAccessControlOn?: boolean;
  /** The present term of Raft. Missing in stages without a log. */
  readonly term?: number;
  /** The latest revision that this node has applied. Missing in stages without a log. */
  readonly rev?: number;
  /** The last revision whose changes this node has forgotten; 0 if it knows all. Missing in stages without a log. */
  readonly compactedRev?: number;
  /** Why this node serves no clients: it belongs to no cluster. Undefined while it does. */
  readonly notMemberFailure?: Failure | undefined;
  /** Undefined while this node belongs to no cluster. */
  readonly vitals?: HealthMetrics | undefined;
  /** Resolves when this node has applied all that is committed by now, or with the reason why it has not. */
  catchUp?(): Promise<Failure | undefined>;
  /**
   * Checks the `authorization` of a gRPC call or an HTTP request ("Basic …", or "Bearer …" with a token), and resolves
   * with the identity of its user, or with the failure. Missing in stages without access control. `isRepeat`: the same
   * `authorization` was just accepted on this connection, so it is not throttled as a guess.
   */
  authenticate?(authorization: string, address: string, isRepeat?: boolean): Promise<Identity | Failure>;
  /**
   * A token that every node accepts in place of a user and a password, until the login ends; undefined when it has.
   * `password` is the one that the client has just logged in with.
   */
  issueToken?(login: number, password: string): string | undefined;
  /** Whether this node can tell at once that an identity or a token belongs to a user or a node. */
  recognizes?(credential: Identity | string): boolean;
  /**
   * About how many bytes the reply to a request will have. `maxBytes`: the `room` of its responder. Missing in stages
   * without a log.
   */
  estimateReply?(request: Request, maxBytes?: number): number;
  execute(request: Request, responder: Responder): void;
}

/** The requests of one connection that have no id: they take effect, and are answered, in the order sent. */
export interface Pipeline {
  /** The highest revision in the replies so far. No later reply may show an earlier state. */
  readonly rev: number;
}

/** Receives the outcome of a request. Only the first outcome counts. */
export interface Responder {
  /** The deadline of the request, in milliseconds of `performance.now()`. */
  readonly deadline: number;
  /** The client that sent the request. Missing if another node forwarded it. */
  readonly client?: Client;
  /** Set for a request without an id. The requests of a pipeline take effect in the order sent. */
  readonly pipeline?: Pipeline | undefined;
  /** The identity of the client. Missing if another node forwarded the request. */
  readonly identity?: Identity | undefined;
  /** Logs in the connection: its further requests are sent by the user of this login. */
  logIn?(login: number): void;
  /**
   * The login that the request is sent with (see `kv/access.ts`); undefined without a user. The node that receives the
   * request sets it, and forwards it with the request.
   */
  login?: number | undefined;
  /** The name in the certificate of the client, if no user has this name. It is forwarded with the request, too. */
  who?: string | undefined;
  /** The most bytes of the reply to `range` or `list`. Without it, the reply fits on a line. */
  readonly maxReplyBytes?: number | undefined;
  /** Set for a change that another node forwarded. Only the leader of this term may carry it out. */
  readonly term?: number | undefined;
  /** `onSent` is called when the reply has been sent. Notifications that are pushed from then on follow the reply. */
  reply(outcome: Outcome, onSent?: () => void): void;
}

/**
 * Who is at the other end of a connection. `user`: the user in the client certificate. `node`: another node of the
 * cluster, which sends requests like a client. `login`: the login of a client that has sent a user and a password.
 */
export interface Identity {
  readonly user?: string | undefined;
  /** The user in a client certificate that is no login, since the node runs without --tls-client-auth. */
  readonly ignoredUser?: string | undefined;
  readonly node?: string | undefined;
  readonly login?: number | undefined;
  /** The IP address of the client. */
  readonly address?: string | undefined;
  /** Whether the client is on another machine. */
  readonly isRemote?: boolean;
}

/** The client of a request. A watch or a backup pushes notifications to it until the connection closes. */
export interface Client {
  readonly identity?: Identity;
  /** Sends a notification. `watch`: the number of its watch. */
  push(notification: Notification, watch?: number): void;
  /**
   * Encodes a large revision (see `Notification.isLarge`) for this client's protocol. The caller runs these steps in
   * short turns, and then calls `push`.
   */
  prepare?(notification: Notification, watch: number): Generator<void, void, void>;
  /** Backpressure: true while the client has so much unread that nothing more should be pushed. */
  readonly isFull: boolean;
  /** True once the connection is closed. */
  readonly isClosed: boolean;
  /** Calls the listener when the client can take more again, and when it has disconnected. A client has only one. */
  setListener(listener: ClientListener): void;
}

/** Pushes notifications to a client, for example a watch. */
export interface ClientListener {
  /** `isFull` has become false. */
  onDrain(): void;
  /** The connection is closed. */
  onClose(): void;
  /** This node is shutting down. A last notification can still be sent before the connection closes. */
  onShutDown(): void;
}

/**
 * The route of a request: changes go through the log, and linearizable reads are confirmed by the leader. Requests on
 * the same route keep their order without waiting. A request without a route waits until all requests before it are
 * answered.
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

/** A revision with more events is too large to encode in one go. */
const MAX_EVENTS_PER_TURN = 20_000;

/** The events of a notification. */
export interface NotifiedRevision {
  readonly rev: number;
  /** How many there are. */
  readonly events: number;
  /** The fields of the notification with a few of the events at a time, in order. */
  chunks(): Iterable<Fields>;
}

/** A message that a watch or a backup pushes to clients. It is serialised once for all of them. */
export class Notification {
  #fields: Fields | (() => Fields);
  #parts: readonly string[] | undefined;
  /** Set for the events of a revision. */
  readonly revision: NotifiedRevision | undefined;

  /**
   * `parts`: the fields as JSON without the outer braces, if the caller has already serialised them. A long text has
   * several parts. `fields` may then be a function, which is called only when the fields are needed.
   */
  constructor(
    fields: Fields | (() => Fields),
    parts?: readonly string[],
    revision?: Notification['revision'],
  ) {
    this.#fields = fields;
    this.#parts = parts;
    this.revision = revision;
  }

  /** Whether it has so many events that a protocol must encode it in chunks, and not read `fields`. */
  get isLarge(): boolean {
    return (this.revision?.events ?? 0) > MAX_EVENTS_PER_TURN;
  }

  get fields(): Fields {
    if (typeof this.#fields === 'function') this.#fields = this.#fields();
    return this.#fields;
  }

  /**
   * The fields as JSON without the outer braces. A long text has several parts, so that it can be written part by part.
   */
  get parts(): readonly string[] {
    this.#parts ??= [JSON.stringify(this.fields).slice(1, -1)];
    return this.#parts;
  }

  /** The parts in one string. */
  get text(): string {
    return this.parts.length === 1 ? (this.parts[0] as string) : this.parts.join('');
  }

  /** Characters of the text. */
  get size(): number {
    return this.parts.reduce((sum, { length }) => sum + length, 0);
  }
}
