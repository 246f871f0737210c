import { FEATURE_LEVEL } from '../src/wire/feature-levels.ts';
import { IndexedQueue } from '../src/wire/indexed-queue.ts';
import type { Success } from '../src/wire/reply.ts';
import { Call } from './call.ts';
import type { ClusterIdentity } from './cluster-identity.ts';
import { type ClientError, isQuotaExceeded } from './errors.ts';
import { performance } from './timers.ts';

/**
 * The number of results that the cluster remembers for a session. If more changes followed an unanswered one, the
 * cluster would forget its result, and the change could not be repeated.
 */
const MAX_UNACKED_WRITES = 1_024;

/** Replies are acknowledged in batches, which keeps most requests shorter. */
const ACK_BATCH_SIZE = 8;

/** The answers to `session` from a node whose stage has no sessions. Changes are then sent without a number. */
const NO_SESSION_SUPPORT_CODES: ReadonlySet<string> = new Set(['WRONG_STAGE', 'UNKNOWN_OP', 'BAD_REQUEST']);

/** Milliseconds until the client asks again, after the cluster had no room for another session. */
const SESSION_LIMIT_RETRY_MS = 10_000;

/** Sends the calls that have their number. */
export interface SessionOwner {
  submit(call: Call, signal: undefined): void;
  /** The call has its number, or needs none: it can be sent. */
  dispatch(call: Call): void;
  /** There is no session, so this call fails. */
  rejectCall(call: Call, error: ClientError): void;
  /** Whether only a person can correct this error, so that the caller should get it at once. */
  needsOperator(error: ClientError): boolean;
}

/**
 * The session of a client. It numbers every change. So a change without an answer can be sent again, and the cluster
 * applies it only once (thesis §6.3).
 *
 * The first change opens the session, and waits for it. A client that only reads needs none. A cluster forgets a
 * session that was not used for long, and then refuses its changes without applying them. The client opens a new
 * session, and gives the change a new number. But if an earlier attempt got no answer, it may have been applied. Then
 * the change fails.
 *
 * If the cluster gives no session, changes are sent without a number, and are not repeated.
 */
export class Session {
  readonly #owner: SessionOwner;
  /** Seconds without use after which the cluster may forget the session. */
  readonly #ttl: number | undefined;
  readonly #cluster: Pick<ClusterIdentity, 'level'>;
  #id: number | undefined;
  #seq = 0;
  /** The client has told the cluster that it has all answers up to this number. */
  #lastAcked = 0;
  /** Milliseconds without use after which the client opens a new session. */
  #idleTimeoutMs = 0;
  #lastUsedAt = 0;
  /**
   * Until when changes are sent without a number: while the node has no sessions, or while the cluster has no room
   * for another one.
   */
  #disabledUntil = 0;
  #openRequest: Call | undefined;
  /** Changes that wait for a number: there is no session yet, or the window is full. */
  readonly #waiting = new IndexedQueue<Call>();
  /** Changes by their numbers. Settled ones stay until all before them are settled. */
  readonly #numbered = new IndexedQueue<Call>();

  constructor(owner: SessionOwner, ttl: number | undefined, cluster: Pick<ClusterIdentity, 'level'>) {
    this.#owner = owner;
    this.#ttl = ttl;
    this.#cluster = cluster;
  }

  /** The changes that wait for a number. */
  get waitingCalls(): Iterable<Call> {
    return this.#waiting.values();
  }

  get isIdle(): boolean {
    return this.#waiting.size === 0;
  }

  /** The error of the node that was asked for a session. */
  get openError(): ClientError | undefined {
    return this.#openRequest?.lastError;
  }

  /** Gives a change its number, as soon as there is one, and then passes it to the owner. */
  enqueue(call: Call): void {
    this.#waiting.push(call);
    this.advance();
  }

  /** Numbers waiting changes, after others were settled. */
  advance(): void {
    for (let call = this.#waiting.first; call !== undefined; call = this.#waiting.first) {
      if (!call.isSettled && !this.#isReady(call)) return;
      this.#waiting.shift();
      if (call.isSettled) continue;
      if (this.#id !== undefined) this.#assignSeq(call, this.#id);
      this.#owner.dispatch(call);
    }
  }

  #isReady(call: Call): boolean {
    if (performance.now() < this.#disabledUntil) return true;
    while (this.#numbered.first?.isSettled) this.#numbered.shift();
    const lowestSeq = this.#numbered.first?.sessionStamp?.seq;
    // The cluster may have forgotten a session that was not used for long. A new session avoids a refusal.
    if (lowestSeq === undefined && performance.now() - this.#lastUsedAt > this.#idleTimeoutMs)
      this.#id = undefined;
    if (this.#id === undefined) {
      this.#requestSession(call.timeout);
      return false;
    }
    return lowestSeq === undefined || this.#seq + 1 - lowestSeq < MAX_UNACKED_WRITES;
  }

  #assignSeq(call: Call, session: number): void {
    this.#seq += 1;
    this.#lastUsedAt = performance.now();
    const answered = (this.#numbered.size > 0 ? this.#numbered.firstIndex : this.#seq) - 1;
    const shouldAck =
      this.#cluster.level >= FEATURE_LEVEL.sessionAck && answered - this.#lastAcked >= ACK_BATCH_SIZE;
    if (shouldAck) this.#lastAcked = answered;
    call.sessionStamp = { session, seq: this.#seq, ...(shouldAck && { answered }) };
    this.#numbered.set(this.#seq, call);
  }

  #requestSession(timeout: number): void {
    if (this.#openRequest !== undefined) return;
    const sentAt = performance.now();
    const finishOpen = (handleResult: () => void) => {
      this.#openRequest = undefined;
      handleResult();
      this.advance();
    };
    this.#openRequest = new Call(
      { op: 'session', fields: { ttl: this.#ttl }, timeout, isOwn: true },
      reply => finishOpen(() => this.#handleOpened(reply as Success, sentAt)),
      error => finishOpen(() => this.#handleOpenError(error)),
    );
    this.#owner.submit(this.#openRequest, undefined);
  }

  #handleOpened({ session, ttl }: Success, sentAt: number): void {
    if (!Number.isSafeInteger(session)) {
      this.#disabledUntil = Number.POSITIVE_INFINITY;
      return;
    }
    this.#id = session as number;
    this.#seq = 0;
    this.#lastAcked = 0;
    this.#numbered.clear();
    this.#idleTimeoutMs = (Number(ttl) * 1_000) / 2;
    this.#lastUsedAt = sentAt;
  }

  #handleOpenError(error: ClientError): void {
    if (NO_SESSION_SUPPORT_CODES.has(error.code)) {
      this.#disabledUntil = Number.POSITIVE_INFINITY;
      return;
    }
    const now = performance.now();
    // Without a number, the caller has a disadvantage only if an answer is lost. Waiting could cost the whole change.
    if (isQuotaExceeded(error)) {
      this.#disabledUntil = now + SESSION_LIMIT_RETRY_MS;
      return;
    }
    // Changes that have time left go on waiting, if that can help. The others fail with the reason.
    const waiting = [...this.#waiting.values()];
    this.#waiting.clear();
    for (const call of waiting) {
      if (call.isSettled) continue;
      if (error.retry && call.deadline > now && !this.#owner.needsOperator(error)) this.#waiting.push(call);
      else this.#owner.rejectCall(call, error);
    }
  }

  /** The cluster does not know this session, or not any more. */
  handleExpired(session: number): void {
    if (this.#id === session) this.#id = undefined;
  }

  /** Another cluster answers, and does not know this session. */
  invalidate(): void {
    this.#id = undefined;
  }

  /** The connection is lost. The next node may run another stage. */
  handleDisconnect(): void {
    if (this.#disabledUntil === Number.POSITIVE_INFINITY) this.#disabledUntil = 0;
  }
}
