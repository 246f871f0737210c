import { IndexedQueue } from '../../src/collections/indexed-queue.ts';
import type { Clock } from '../../src/ports/clock.ts';
import type { Success } from '../../src/wire/reply.ts';
import type { FieldsOf } from '../../src/wire/request-fields.ts';
import { type ClientError, isQuotaExceeded } from '../errors.ts';
import { Call } from './call.ts';
import type { HeldWrites } from './held-writes.ts';

/**
 * The number of results that the cluster retains per session. The client never sends more writes than this beyond its
 * oldest unsettled write. Otherwise that write's result would be evicted, and it could not be retried safely.
 */
const MAX_UNACKED_WRITES = 1_024;

/** Replies are acknowledged in batches, which keeps most requests shorter. */
const ACK_BATCH_SIZE = 8;

/** Errors with which a stage without sessions rejects `session`. Writes are then sent without a sequence number. */
const NO_SESSION_SUPPORT_CODES: ReadonlySet<string> = new Set(['WRONG_STAGE', 'UNKNOWN_OP', 'BAD_REQUEST']);

/** The delay before trying again after the session limit was reached. */
const SESSION_LIMIT_RETRY_MS = 10_000;

/** Writes wait while the session is `none` or `opening`, and are sent without one while it is `unsupported` or `limited`. */
type SessionState =
  | { readonly is: 'none' | 'unsupported' }
  | { readonly is: 'opening'; readonly request: Call }
  | { readonly is: 'open'; readonly id: number }
  | { readonly is: 'limited'; readonly until: number };

export interface SessionOwner {
  /** Undefined for a client that encrypts nothing. */
  readonly heldWrites?: HeldWrites | undefined;
  submit(call: Call, signal: undefined): void;
  /** Sends a call that has its sequence number, or needs none. */
  dispatch(call: Call): void;
  /** Fails a call because no session could be opened. */
  rejectCall(call: Call, error: ClientError): void;
  /** Whether only an operator can fix this error, so that retrying is pointless. */
  needsOperator(error: ClientError): boolean;
}

/**
 * A client session. It gives each write a sequence number, so that a write whose reply was lost can be retried and is
 * applied exactly once (thesis §6.3).
 *
 * The first write opens the session and waits for it; a read-only client needs none. The cluster expires idle sessions,
 * and then rejects their writes without applying them. The client opens a new session and renumbers the write, unless
 * an earlier attempt got no reply: that one may have been applied, so the write fails.
 *
 * If no session is available, writes are sent without a sequence number and are not retried.
 */
export class Session {
  readonly #clock: Clock;
  readonly #owner: SessionOwner;
  /** The idle TTL in seconds. */
  readonly #ttl: number | undefined;
  #state: SessionState = { is: 'none' };
  #seq = 0;
  /** The client has acknowledged all replies up to this sequence number. */
  #lastAcked = 0;
  #reopenAfterIdleMs = 0;
  /** A wall-clock time, since a session also expires while this process is paused. */
  #lastUsedAt = 0;
  /** Writes that wait for a sequence number: there is no session yet, or `MAX_UNACKED_WRITES` is reached. */
  readonly #waitingWrites = new IndexedQueue<Call>();
  /** Writes by sequence number. Settled ones stay until all earlier ones are settled. */
  readonly #writesBySeq = new IndexedQueue<Call>();

  constructor(clock: Clock, owner: SessionOwner, ttl: number | undefined) {
    this.#clock = clock;
    this.#owner = owner;
    this.#ttl = ttl;
  }

  get waitingCalls(): Iterable<Call> {
    return [...(this.#owner.heldWrites?.values() ?? []), ...this.#waitingWrites.values()];
  }

  get isIdle(): boolean {
    return this.#waitingWrites.size === 0 && this.#owner.heldWrites?.isEmpty !== false;
  }

  /** Whether writes are sent without a sequence number for now. */
  get isUnavailable(): boolean {
    const state = this.#state;
    return state.is === 'unsupported' || (state.is === 'limited' && this.#clock.now() < state.until);
  }

  /** The node's error from the last attempt to open a session. */
  get openError(): ClientError | undefined {
    return this.#state.is === 'opening' ? this.#state.request.lastError : undefined;
  }

  /** Opens the session ahead of the first write. If that fails, the write tries again. */
  open(timeout: number): void {
    if (this.#state.is === 'none') this.#requestSession(timeout);
  }

  /** Dispatches a write as soon as it can get a sequence number. */
  enqueue(call: Call): void {
    this.#waitingWrites.push(call);
    this.advance();
  }

  /** Numbers and dispatches the waiting writes in order, up to the first that must keep waiting. */
  advance(): void {
    const { heldWrites } = this.#owner;
    heldWrites?.release(this.dispatchIfReady);
    for (let call = this.#waitingWrites.first; call !== undefined; call = this.#waitingWrites.first) {
      if (!call.isSettled && !this.#isReady(call)) return;
      this.#waitingWrites.shift();
      if (!call.isSettled && !heldWrites?.hold(call)) this.#dispatch(call);
    }
  }

  /** For a held write. Returns false if no sequence number is available. */
  readonly dispatchIfReady = (call: Call): boolean => {
    const isReady = this.#isReady(call);
    if (isReady) this.#dispatch(call);
    return isReady;
  };

  #dispatch(call: Call): void {
    if (this.#state.is === 'open' && call.needsSessionStamp) this.#assignSeq(call, this.#state.id);
    this.#owner.dispatch(call);
  }

  #isReady(call: Call): boolean {
    if (this.isUnavailable) return true;
    const state = this.#state;
    while (this.#writesBySeq.first?.isSettled) this.#writesBySeq.shift();
    const lowestSeq = this.#writesBySeq.first?.sessionStamp?.seq;
    // An idle session may have expired. Opening a new one avoids a rejection.
    const isIdle = lowestSeq === undefined && this.#clock.date() - this.#lastUsedAt > this.#reopenAfterIdleMs;
    if (state.is === 'open' && !isIdle)
      return lowestSeq === undefined || this.#seq + 1 - lowestSeq < MAX_UNACKED_WRITES;
    if (state.is !== 'opening') this.#requestSession(call.timeout);
    return false;
  }

  #assignSeq(call: Call, session: number): void {
    this.#seq += 1;
    this.#lastUsedAt = this.#clock.date();
    const ackedSeq = (this.#writesBySeq.size > 0 ? this.#writesBySeq.firstIndex : this.#seq) - 1;
    const shouldAck = ackedSeq - this.#lastAcked >= ACK_BATCH_SIZE;
    if (shouldAck) this.#lastAcked = ackedSeq;
    call.sessionStamp = { session, seq: this.#seq, ...(shouldAck && { answered: ackedSeq }) };
    this.#writesBySeq.set(this.#seq, call);
  }

  #requestSession(timeout: number): void {
    const sentAt = this.#clock.date();
    const finishOpen = (handleResult: () => void) => {
      this.#state = { is: 'none' };
      handleResult();
      this.advance();
    };
    const request = new Call(
      this.#clock,
      { op: 'session', fields: { ttl: this.#ttl } satisfies FieldsOf<'session'>, timeout, isInternal: true },
      reply => finishOpen(() => this.#handleOpened(reply as Success, sentAt)),
      error => finishOpen(() => this.#handleOpenError(error)),
    );
    this.#state = { is: 'opening', request };
    this.#owner.submit(request, undefined);
  }

  #handleOpened({ session, ttl }: Success, sentAt: number): void {
    if (!Number.isSafeInteger(session)) {
      this.#state = { is: 'unsupported' };
      return;
    }
    this.#state = { is: 'open', id: session as number };
    this.#seq = 0;
    this.#lastAcked = 0;
    this.#writesBySeq.clear();
    this.#reopenAfterIdleMs = (Number(ttl) * 1_000) / 2;
    this.#lastUsedAt = sentAt;
  }

  #handleOpenError(error: ClientError): void {
    if (NO_SESSION_SUPPORT_CODES.has(error.code)) {
      this.#state = { is: 'unsupported' };
      return;
    }
    const now = this.#clock.now();
    // Fall back to sessionless writes. A session matters only if a reply is lost, and waiting for one could time out.
    if (isQuotaExceeded(error)) {
      this.#state = { is: 'limited', until: now + SESSION_LIMIT_RETRY_MS };
      return;
    }
    // If the error is retryable, writes whose deadline has not passed keep waiting. The others fail with this error.
    for (const call of this.waitingCalls) {
      const mayWait = error.retry && call.deadline > now && !this.#owner.needsOperator(error);
      if (!call.isSettled && !mayWait) this.#owner.rejectCall(call, error);
    }
  }

  /** Handles a session that the cluster has expired or never knew. */
  handleExpired(session: number): void {
    if (this.#state.is === 'open' && this.#state.id === session) this.invalidate();
  }

  invalidate(): void {
    if (this.#state.is === 'open') this.#state = { is: 'none' };
  }

  /** The next node may run a stage that supports sessions, so try to open one again. */
  handleDisconnect(): void {
    if (this.#state.is === 'unsupported') this.#state = { is: 'none' };
  }
}
