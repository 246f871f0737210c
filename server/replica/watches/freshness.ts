import type { Timing } from '../../../src/raft/core.ts';
import { NODE_BEHIND_AFTER_MS } from '../../../src/wire/limits.ts';
import { type Notice, notice } from '../../../src/wire/notice.ts';
import { ownResponder } from '../../ports/requests.ts';
import { electionTimeoutOf } from '../cluster/leadership.ts';
import { type ReplicaContext, SWEEP_INTERVAL_MS } from '../context.ts';
import type { Reads } from '../reads/reads.ts';

/** A proof must outlast an election, which takes longer when nodes are far apart. */
const PROOF_ELECTION_TIMEOUTS = 6;
const READS_PER_PROOF = 3;
/** A longer gap between two sweeps is a pause of this process, in which it could prove nothing. */
const MAX_SWEEP_GAP_MS = 250;
/** The share of its remaining time that a request may wait for a first proof, before its client would give up. */
const MAX_WAIT_SHARE = 1 / 3;

type Context = Pick<ReplicaContext, 'state' | 'store' | 'clock' | 'hasHeartbeats'>;

/**
 * Decides whether this node is *behind*: whether its watchers may be missing changes.
 *
 * Knowing a leader proves nothing, since a node with a full disk still gets heartbeats. A linearizable read does: when
 * it succeeds, the node has everything that was committed before it started. So a node is behind unless a read that
 * started recently has succeeded, whatever the cause. Any read counts, such as a client's or a readiness probe's. The
 * node adds its own only while it has watchers, or is behind.
 */
export class Freshness {
  /** The store's revision when this node stopped being behind, and Infinity while it is. */
  #caughtUpRev = 0;
  /** When this node counts as behind, unless another read succeeds. Undefined while nobody needs a proof. */
  #dueAt: number | undefined;
  /** The start of the last read whose proof was extended for a pause. */
  #extendedProof: number | undefined;
  /** Until then, a watch that waits for its read barrier counts as a watcher. */
  #expectedUntil = Number.NEGATIVE_INFINITY;
  #sweptAt = 0;
  #readAt = Number.NEGATIVE_INFINITY;
  readonly #waiting: (() => void)[] = [];
  readonly #context: Context;
  readonly #reads: Pick<Reads, 'confirm' | 'confirmedAt'>;
  readonly #onChange: () => void;
  readonly #proofMs: number;
  /** How long a node without a recent proof has to get one. */
  readonly #firstProofMs: number;

  constructor(
    context: Context,
    reads: Pick<Reads, 'confirm' | 'confirmedAt'>,
    timing: Timing,
    onChange: () => void,
  ) {
    this.#context = context;
    this.#reads = reads;
    this.#onChange = onChange;
    this.#firstProofMs = electionTimeoutOf(timing);
    this.#proofMs = Math.max(NODE_BEHIND_AFTER_MS, PROOF_ELECTION_TIMEOUTS * this.#firstProofMs);
  }

  get isBehind(): boolean {
    return this.#caughtUpRev === Number.POSITIVE_INFINITY;
  }

  /** Whether a watcher that has been sent everything up to `rev` may lack a change that is not recent. */
  isBehindAt(rev: number): boolean {
    return rev < this.#caughtUpRev;
  }

  get notices(): readonly Notice[] {
    if (!this.isBehind) return [];
    const problem = `${this.#context.state.id} is behind: it cannot confirm that it has the latest changes, so its watchers may be stale`;
    return [notice('behind', `${problem}. Check its disk, and whether it reaches a leader`)];
  }

  /**
   * Runs the callback once `isBehind` is up to date. Without this, a node that had no watchers would pass for current
   * with its first one. Callbacks run in the order of the calls.
   */
  whenKnown(deadline: number, callback: () => void): void {
    const { clock, hasHeartbeats } = this.#context;
    const now = clock.now();
    const isKnown = !hasHeartbeats || this.isBehind || this.#provenUntil >= now;
    if (isKnown && this.#waiting.length === 0) {
      callback();
      return;
    }
    if (this.#waiting.push(callback) === 1) {
      this.#dueAt = now + this.#firstProofMs;
      this.#sweptAt = now;
      this.#read();
    }
    // The verdict comes with the next sweep, or at once if the request cannot wait even for that.
    const latestAt = now + (deadline - now) * MAX_WAIT_SHARE - SWEEP_INTERVAL_MS;
    this.#dueAt = Math.min(this.#dueAt ?? latestAt, latestAt);
    this.#judge();
  }

  /** Keeps judging this node until any earlier proof has expired, although it may have no watcher yet. */
  expectWatcher(): void {
    this.#expectedUntil = this.#context.clock.now() + this.#proofMs + this.#firstProofMs;
  }

  /** Called periodically. */
  sweep(hasWatchers: boolean): void {
    const { clock, hasHeartbeats } = this.#context;
    const now = clock.now();
    const wasPaused = now - this.#sweptAt > MAX_SWEEP_GAP_MS;
    this.#sweptAt = now;
    const isNeeded = hasWatchers || this.isBehind || this.#waiting.length > 0 || now < this.#expectedUntil;
    // Before stage 5 there is no linearizable read at a follower.
    if (!hasHeartbeats || !isNeeded) {
      this.#dueAt = undefined;
      return;
    }
    this.#dueAt ??= now + this.#firstProofMs;
    if (wasPaused) this.#excusePause(this.#dueAt, now + this.#firstProofMs);
    this.#judge();
    if (now - Math.max(this.#readAt, this.#reads.confirmedAt) >= this.#proofMs / READS_PER_PROOF)
      this.#read();
  }

  /** A paused process gets time for a proof, but only once: the watchers of one that keeps pausing do go stale. */
  #excusePause(dueAt: number, extendedDueAt: number): void {
    const { confirmedAt } = this.#reads;
    const isExpiring = extendedDueAt > Math.max(dueAt, this.#provenUntil);
    if (this.isBehind || !isExpiring || this.#extendedProof === confirmedAt) return;
    this.#extendedProof = confirmedAt;
    this.#dueAt = extendedDueAt;
  }

  get #provenUntil(): number {
    return this.#reads.confirmedAt + this.#proofMs;
  }

  /** A read that fails needs no handling, since only a success extends the proof. */
  #read(): void {
    this.#readAt = this.#context.clock.now();
    const responder = ownResponder({ deadline: this.#readAt + this.#proofMs, reply: () => {} });
    this.#reads.confirm(responder, () => this.#judge());
  }

  #judge(): void {
    if (this.#dueAt === undefined) return;
    const { clock, store } = this.#context;
    const now = clock.now();
    this.#dueAt = Math.max(this.#dueAt, this.#provenUntil);
    const isBehind = now > this.#dueAt;
    if (isBehind !== this.isBehind) {
      this.#caughtUpRev = isBehind ? Number.POSITIVE_INFINITY : store.rev;
      this.#onChange();
    }
    if (isBehind || this.#provenUntil >= now) for (const callback of this.#waiting.splice(0)) callback();
  }
}
