import { FEATURE_LEVEL } from '../src/wire/feature-levels.ts';
import { IndexedQueue } from '../src/wire/indexed-queue.ts';
import type { Success } from '../src/wire/reply.ts';
import { Call } from './call.ts';
import type { ClusterIdentity } from './cluster-identity.ts';
import { type ClientError, isOutOfRoom } from './errors.ts';
import { performance } from './timers.ts';

/**
 * The number of results that the cluster remembers for a session. If more changes followed an unanswered one, the
 * cluster would forget its result, and the change could not be repeated.
 */
const WINDOW = 1_024;

/** Replies are acknowledged in batches, which keeps most requests shorter. */
const ACK_BATCH_SIZE = 8;

/** The answers to `session` from a node whose stage has no sessions. Changes are then sent without a number. */
const WITHOUT_SESSIONS: ReadonlySet<string> = new Set(['WRONG_STAGE', 'UNKNOWN_OP', 'BAD_REQUEST']);

/** Milliseconds until the client asks again, after the cluster had no room for another session. */
const NO_ROOM = 10_000;

/** Sends the calls that have their number. */
export interface SessionOwner {
  submit(call: Call, signal: undefined): void;
  /** The call has its number, or needs none: it can be sent. */
  release(call: Call): void;
  /** There is no session, so this call fails. */
  refuse(call: Call, error: ClientError): void;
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
  #answered = 0;
  /** Milliseconds without use after which the client opens a new session. */
  #idleTimeout = 0;
  #usedAt = 0;
  /**
   * Until when changes are sent without a number: while the node has no sessions, or while the cluster has no room
   * for another one.
   */
  #absentUntil = 0;
  #asking: Call | undefined;
  /** Changes that wait for a number: there is no session yet, or the window is full. */
  readonly #held = new IndexedQueue<Call>();
  /** Changes by their numbers. Settled ones stay until all before them are settled. */
  readonly #numbered = new IndexedQueue<Call>();

  constructor(owner: SessionOwner, ttl: number | undefined, cluster: Pick<ClusterIdentity, 'level'>) {
    this.#owner = owner;
    this.#ttl = ttl;
    this.#cluster = cluster;
  }

  /** The changes that wait for a number. */
  get held(): Iterable<Call> {
    return this.#held.values();
  }

  get isIdle(): boolean {
    return this.#held.size === 0;
  }

  /** The error of the node that was asked for a session. */
  get refusal(): ClientError | undefined {
    return this.#asking?.lastError;
  }

  /** Gives a change its number, as soon as there is one, and then passes it to the owner. */
  take(call: Call): void {
    this.#held.push(call);
    this.advance();
  }

  /** Numbers waiting changes, after others were settled. */
  advance(): void {
    for (let call = this.#held.first; call !== undefined; call = this.#held.first) {
      if (!call.isSettled && !this.#isReady(call)) return;
      this.#held.shift();
      if (call.isSettled) continue;
      if (this.#id !== undefined) this.#number(call, this.#id);
      this.#owner.release(call);
    }
  }

  #isReady(call: Call): boolean {
    if (performance.now() < this.#absentUntil) return true;
    while (this.#numbered.first?.isSettled) this.#numbered.shift();
    const lowest = this.#numbered.first?.once?.seq;
    // The cluster may have forgotten a session that was not used for long. A new session avoids a refusal.
    if (lowest === undefined && performance.now() - this.#usedAt > this.#idleTimeout) this.#id = undefined;
    if (this.#id === undefined) {
      this.#ask(call.timeout);
      return false;
    }
    return lowest === undefined || this.#seq + 1 - lowest < WINDOW;
  }

  #number(call: Call, session: number): void {
    this.#seq += 1;
    this.#usedAt = performance.now();
    const answered = (this.#numbered.size > 0 ? this.#numbered.firstIndex : this.#seq) - 1;
    const shouldAck =
      this.#cluster.level >= FEATURE_LEVEL.sessionAck && answered - this.#answered >= ACK_BATCH_SIZE;
    if (shouldAck) this.#answered = answered;
    call.once = { session, seq: this.#seq, ...(shouldAck && { answered }) };
    this.#numbered.set(this.#seq, call);
  }

  #ask(timeout: number): void {
    if (this.#asking !== undefined) return;
    const askedAt = performance.now();
    const settled = (outcome: () => void) => {
      this.#asking = undefined;
      outcome();
      this.advance();
    };
    this.#asking = new Call(
      { op: 'session', fields: { ttl: this.#ttl }, timeout, isOwn: true },
      reply => settled(() => this.#begin(reply as Success, askedAt)),
      error => settled(() => this.#refused(error)),
    );
    this.#owner.submit(this.#asking, undefined);
  }

  #begin({ session, ttl }: Success, askedAt: number): void {
    if (!Number.isSafeInteger(session)) {
      this.#absentUntil = Number.POSITIVE_INFINITY;
      return;
    }
    this.#id = session as number;
    this.#seq = 0;
    this.#answered = 0;
    this.#numbered.clear();
    this.#idleTimeout = (Number(ttl) * 1_000) / 2;
    this.#usedAt = askedAt;
  }

  #refused(error: ClientError): void {
    if (WITHOUT_SESSIONS.has(error.code)) {
      this.#absentUntil = Number.POSITIVE_INFINITY;
      return;
    }
    const now = performance.now();
    // Without a number, the caller has a disadvantage only if an answer is lost. Waiting could cost the whole change.
    if (isOutOfRoom(error)) {
      this.#absentUntil = now + NO_ROOM;
      return;
    }
    // Changes that have time left go on waiting, if that can help. The others fail with the reason.
    const waiting = [...this.#held.values()];
    this.#held.clear();
    for (const call of waiting) {
      if (call.isSettled) continue;
      if (error.retry && call.deadline > now && !this.#owner.needsOperator(error)) this.#held.push(call);
      else this.#owner.refuse(call, error);
    }
  }

  /** The cluster does not know this session, or not any more. */
  expired(session: number): void {
    if (this.#id === session) this.#id = undefined;
  }

  /** Another cluster answers, and does not know this session. */
  forget(): void {
    this.#id = undefined;
  }

  /** The connection is lost. The next node may run another stage. */
  disconnected(): void {
    if (this.#absentUntil === Number.POSITIVE_INFINITY) this.#absentUntil = 0;
  }
}
