import type { Clock } from '../../src/ports/clock.ts';
import { LARGE_LIMITS, LIMITS } from '../../src/wire/limits.ts';
import { isMutating, OPS, type OpName } from '../../src/wire/ops.ts';
import type { Violation } from '../../src/wire/policy-ops.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import type { Success } from '../../src/wire/reply.ts';
import { isLongerThan } from '../../src/wire/text.ts';
import { type ClientError, localError } from '../errors.ts';

/** The maximum size that `id`, `op`, `timeout`, `session`, `seq` and `answered` add to a line, excluding the op name. */
const MAX_ENVELOPE_BYTES = 128;

/** The properties of an operation that decide how it may be sent. */
interface OpTraits {
  readonly quotedName: string;
  /** Whether the operation can be repeated without harm: it is a read, or it opens a session. */
  readonly isSafe: boolean;
  /** Whether it can carry a session sequence number, so that the cluster deduplicates it. */
  readonly takesSeq: boolean;
  /** Whether it may refer to revisions or leases, which are valid only in the cluster that issued them. */
  readonly isClusterBound: boolean;
}

const OP_TRAITS: ReadonlyMap<string, OpTraits> = new Map(
  (Object.keys(OPS) as OpName[]).map(op => {
    // Opening a second session does no harm, since an unused session expires.
    const isSafe = op === 'session' || !isMutating(op);
    const isWrite = op !== 'session' && Object.hasOwn(OPS[op].optional, 'seq');
    // Repeating a renewal does no harm, and without a session it may need no log entry.
    const takesSeq = isWrite && op !== 'renew';
    const isClusterBound = (isWrite && op !== 'grant') || op === 'watch';
    return [op, { quotedName: JSON.stringify(op), isSafe, takesSeq, isClusterBound }];
  }),
);

/** An operation that this version does not know counts as a write. */
function traitsOf(op: string): OpTraits {
  return (
    OP_TRAITS.get(op) ?? {
      quotedName: JSON.stringify(op),
      isSafe: false,
      takesSeq: false,
      isClusterBound: true,
    }
  );
}

/** The fields of a request, as in the protocol. Undefined fields are omitted. */
export type Fields = Readonly<Record<string, unknown>>;

/** The conditions or operations in a field, which may be one object or a list. */
export function objectsIn(field: unknown): Fields[] {
  return [field].flat().filter(item => typeof item === 'object' && item !== null) as Fields[];
}

/** The reply to an operation, as applications see it. A newer node may have operations that this version lacks. */
export type ReplyTo<Op extends string> = Op extends OpName ? ReplyOf<Op, number> : Success;

/** The body of a request's line: its fields as JSON, without the opening brace. */
function encodeBody(op: string, fields: Fields): string {
  if (fields.id !== undefined || fields.op !== undefined || fields.timeout !== undefined) {
    const reservedField = ['id', 'op', 'timeout'].find(name => fields[name] !== undefined);
    throw localError('BAD_REQUEST', `"${reservedField}" is a reserved field: the client sets it`, { op });
  }
  const isLarge = fields.large === true;
  // Put `large` first, because a node looks for it at the start of a long line.
  const ordered = isLarge ? { large: true, ...fields } : fields;
  const json = JSON.stringify(ordered);
  const limit = isLarge ? LARGE_LIMITS.line : LIMITS.line;
  if (isLongerThan(json, limit - MAX_ENVELOPE_BYTES - op.length)) {
    const message = `the request exceeds the maximum line length (${limit} bytes); split it up`;
    throw localError('LINE_TOO_LONG', message, { op }, { limit });
  }
  return json === '{}' ? '}' : `,${json.slice(1)}`;
}

/** Identifies a write within a session, so that the cluster applies it exactly once (thesis §6.3). */
export interface SessionStamp {
  readonly session: number;
  readonly seq: number;
  /** The client has received all replies up to this sequence number, so the cluster can evict them. */
  readonly answered?: number;
}

export interface CallRequest {
  readonly op: string;
  readonly fields: Fields;
  /** The timeout in milliseconds. */
  readonly timeout: number;
  /** A longer timeout that replaces `timeout` once the request has been sent for the first time. */
  readonly sentTimeout?: number | undefined;
  /** The caller wants the reply line unchanged, not its parsed fields. */
  readonly wantsLine?: boolean;
  /** The client makes this request for itself, as when it opens its session. */
  readonly isInternal?: boolean;
}

/** A pending request, across all its attempts. */
export class Call {
  readonly op: string;
  readonly isInternal: boolean;
  readonly #traits: OpTraits;
  readonly needsSessionStamp: boolean;
  /** The caller manages its own session, and has set `session` and `seq`. */
  readonly hasCallerSession: boolean;
  /** These two are times of the monotonic clock. */
  readonly madeAt: number;
  deadline: number;
  /** The timeout in milliseconds. */
  timeout: number;
  readonly #sentTimeout: number | undefined;
  #body: string;
  readonly #wantsLine: boolean;
  readonly #resolve: (value: Success | string, address?: string) => void;
  readonly #reject: (error: ClientError) => void;
  /** The id of the latest attempt. Each attempt has its own id, so that a late reply is not taken for the next one. */
  id = 0;
  attempts = 0;
  sentAt = 0;
  /** The end of the backoff after a retryable error. */
  notBefore = 0;
  /** The last retryable error. It is reported if the deadline passes. */
  lastError: ClientError | undefined;
  sessionStamp: SessionStamp | undefined;
  #unansweredBy: string | undefined;
  /** Whether a second attempt does no harm even without a `sessionStamp`. */
  isIdempotent: boolean;
  /**
   * Whether its values were checked against the policies, or are `claimed` for that. If a node still finds plain text, they
   * are checked once more.
   */
  encryption: 'unchecked' | 'claimed' | 'checked' | 'rejected' | 'rechecked' = 'unchecked';
  /** For `validate`: what the client found in the value before it encrypted it. */
  violation: Violation | undefined;
  /** Whether it was refused although its node had accepted the login. It then gets one try at another node. */
  hasMetStaleLogin = false;
  /** Whether the caller may abort it. */
  hasSignal = false;
  /** Whether it is an attempt of a pursuit, which nobody waits for. */
  isPursued = false;
  #isSettled = false;
  #onSettled: (() => void) | undefined;

  /** Throws BAD_REQUEST or LINE_TOO_LONG for a request that no node would accept. */
  constructor(
    clock: Clock,
    { op, fields, timeout, sentTimeout, wantsLine = false, isInternal = false }: CallRequest,
    resolve: (value: Success | string, address?: string) => void = () => {},
    reject: (error: ClientError) => void = () => {},
  ) {
    if (!Number.isSafeInteger(timeout) || timeout < 1) {
      throw localError('BAD_REQUEST', '"timeout" must be a positive integer (milliseconds)', { op });
    }
    this.op = op;
    this.isInternal = isInternal;
    this.#traits = traitsOf(op);
    const isNumbered = fields.session !== undefined || fields.seq !== undefined;
    this.needsSessionStamp = !isNumbered && this.#traits.takesSeq;
    this.hasCallerSession = fields.session !== undefined && fields.seq !== undefined;
    this.isIdempotent = this.#traits.isSafe || this.hasCallerSession;
    this.timeout = timeout;
    this.madeAt = clock.now();
    this.deadline = this.madeAt + timeout;
    this.#sentTimeout = sentTimeout;
    this.#body = encodeBody(op, fields);
    this.#wantsLine = wantsLine;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  /** Parses the request, since the caller may have reused its objects and a copy would double its memory. */
  parseFields(): Fields {
    return this.#body === '}' ? {} : JSON.parse(`{${this.#body.slice(1)}`);
  }

  /** Throws like the constructor. */
  replaceFields(fields: Fields): void {
    this.#body = encodeBody(this.op, fields);
  }

  get isSettled(): boolean {
    return this.#isSettled;
  }

  get isSafe(): boolean {
    return this.#traits.isSafe;
  }

  /** Whether the reply describes the node that sends it, and so is of no use once the client has left that node. */
  get isAboutNode(): boolean {
    return this.isInternal && this.op !== 'session';
  }

  /** Whether the call must not overtake an earlier write. A renewal is urgent, and a retry has lost its place anyway. */
  get isOrdered(): boolean {
    return !this.isSafe && this.op !== 'renew' && this.attempts === 0;
  }

  /** Whether the call can be retried even if an earlier attempt may have been applied. */
  get isRepeatable(): boolean {
    return this.isIdempotent || this.sessionStamp !== undefined;
  }

  /**
   * Whether the request refers to revisions, a lease or a session. These are valid only in the cluster that issued
   * them, so the request must not be sent to another cluster.
   */
  get isClusterBound(): boolean {
    return this.#traits.isClusterBound || this.sessionStamp !== undefined || this.hasCallerSession;
  }

  /** The last node that was sent this write and gave no definite reply. */
  get unansweredBy(): string | undefined {
    return this.#unansweredBy;
  }

  get mayBeApplied(): boolean {
    return this.#unansweredBy !== undefined;
  }

  /** Notes that a node got an attempt and gave no definite reply, so that a write may have been applied. */
  noteUnanswered(address: string): void {
    if (!this.isSafe) this.#unansweredBy = address;
  }

  resetSession(): void {
    this.sessionStamp = undefined;
    this.#unansweredBy = undefined;
  }

  onSettled(callback: () => void): void {
    this.#onSettled = callback;
  }

  /** Encodes the request line for the next attempt, with the remaining time as its timeout. */
  encodeAttempt(id: number, now: number): string {
    this.id = id;
    this.attempts += 1;
    this.sentAt = now;
    if (this.attempts === 1 && this.#sentTimeout !== undefined) {
      this.timeout = this.#sentTimeout;
      this.deadline = now + this.timeout;
    }
    // Clamp the remaining time, because rounding can make it slightly exceed the timeout.
    const remainingMs = Math.max(1, Math.min(this.timeout, Math.ceil(this.deadline - now)));
    const { sessionStamp } = this;
    const ackField = sessionStamp?.answered === undefined ? '' : `,"answered":${sessionStamp.answered}`;
    const sessionFields =
      sessionStamp === undefined
        ? ''
        : `,"session":${sessionStamp.session},"seq":${sessionStamp.seq}${ackField}`;
    return `{"id":${id},"op":${this.#traits.quotedName},"timeout":${remainingMs}${sessionFields}${this.#body}\n`;
  }

  /** `address` is the node that replied. After a retry, that may be the node of an earlier attempt. */
  succeed(reply: Success, line: string, address?: string): void {
    this.#settle();
    if (this.violation === undefined) this.#resolve(this.#wantsLine ? line : reply, address);
    else {
      const withViolation = { ...reply, violations: [this.violation] };
      this.#resolve(this.#wantsLine ? JSON.stringify(withViolation) : withViolation, address);
    }
  }

  fail(error: ClientError): void {
    this.#settle();
    this.#reject(error);
  }

  /** Ends an internal call whose result is no longer needed. */
  cancel(): void {
    this.#settle();
  }

  #settle(): void {
    this.#isSettled = true;
    this.#onSettled?.();
  }
}
