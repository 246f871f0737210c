import type { Client } from '../../ports/requests.ts';
import type { ReplicaContext } from '../context.ts';
import type { Reads } from '../reads/reads.ts';
import type { WatchBatch } from './watcher.ts';

/** How far a reading client may lag, in `History.characters`, before the node pauses applying entries. */
const MAX_LAG_CHARACTERS = 2_097_152;
/** For each this many bytes that a lagging client reads, the node may pause one millisecond for it (8 MB/s). */
const READ_BYTES_PER_MS = 8_192;
/** The shared pause budget grows by one millisecond each time the history grows by this much (4 MB/s). */
const APPLIED_CHARACTERS_PER_MS = 4_096;
/** The fixed cost added to each notification's size, since a client spends time on each one. */
const NOTIFICATION_OVERHEAD_BYTES = 256;
/** The maximum pause credit that a client, or the node, can accumulate. */
export const MAX_PAUSE_MS = 100;
/** The length of one pause. If the timer fires late, the extra time is not deducted from any credit or budget. */
const PAUSE_MS = 1;
/** The longest that consecutive pauses may delay the entries that were committed when the first pause started. */
export const MAX_APPLY_DELAY_MS = 1_500;

type Context = Pick<ReplicaContext, 'store' | 'core' | 'clock' | 'scheduleReadyCycle'>;

/**
 * Flow control between applying entries and the clients that have fallen behind on their watches.
 *
 * A client can read only one socket buffer or HTTP/2 window per event-loop iteration of the node, and a saturated node
 * applies far more than that in one iteration. So even the fastest client falls behind until the history has lost its
 * next revision, unless the node pauses between entries.
 *
 * A client earns pause credit by reading, so a stalled client earns none, and a slow client earns little. However many
 * clients there are, the node keeps a minimum write rate, and no entry waits long enough for its request to time out.
 */
export class WatchPacing {
  readonly #context: Context;
  readonly #reads: Pick<Reads, 'isWaiting'>;
  /** For each client, the value of `#pausedMs` at which its credit runs out. */
  readonly #creditUntil = new WeakMap<Client, number>();
  #pausedMs = 0;
  #isPaused = false;
  /** The pause budget left for all clients together, and the history's running total at its last update. */
  #budgetMs = MAX_PAUSE_MS;
  #appliedCharacters = 0;
  /** The commit index that pauses are delaying, when the delay started, and the backlog when it was last extended. */
  #hold = { commitIndex: 0, since: 0, entries: 0 };

  constructor(context: Context, reads: Pick<Reads, 'isWaiting'>) {
    this.#context = context;
    this.#reads = reads;
  }

  /** Gives a lagging client pause credit for a batch that it has accepted. */
  recordRead(client: Client, { notifications, bytes }: Pick<WatchBatch, 'notifications' | 'bytes'>): void {
    const earnedMs = (bytes + notifications.length * NOTIFICATION_OVERHEAD_BYTES) / READ_BYTES_PER_MS;
    const creditUntil = Math.max(this.#creditUntil.get(client) ?? 0, this.#pausedMs) + earnedMs;
    this.#creditUntil.set(client, Math.min(creditUntil, this.#pausedMs + MAX_PAUSE_MS));
  }

  hasCredit(client: Client): boolean {
    return (this.#creditUntil.get(client) ?? 0) > this.#pausedMs;
  }

  /**
   * Returns true if applying must pause for the slowest client with pause credit, which has received the revisions up
   * to `rev`. When the pause ends, `onResume` is called and another Ready cycle is scheduled.
   */
  pausesFor(rev: number, onResume: () => void): boolean {
    const { store, clock, scheduleReadyCycle } = this.#context;
    if (this.#isPaused || !store.history.isFarBehind(rev, MAX_LAG_CHARACTERS)) return this.#isPaused;
    const { addedCharacters } = store.history;
    const earnedMs = Math.max(0, addedCharacters - this.#appliedCharacters) / APPLIED_CHARACTERS_PER_MS;
    this.#appliedCharacters = addedCharacters;
    this.#budgetMs = Math.min(this.#budgetMs + earnedMs, MAX_PAUSE_MS);
    const now = clock.now();
    if (!this.#mayDelayApply(now) || this.#budgetMs <= 0) return false;
    this.#isPaused = true;
    // Use a timer, since busy-waiting would take CPU time from a client on the same machine.
    clock.after(PAUSE_MS, () => {
      const elapsedMs = Math.min(clock.now() - now, PAUSE_MS);
      this.#pausedMs += elapsedMs;
      this.#budgetMs -= elapsedMs;
      this.#isPaused = false;
      onResume();
      scheduleReadyCycle();
    });
    return true;
  }

  #mayDelayApply(now: number): boolean {
    const { role, commitIndex, lastApplied } = this.#context.core.state;
    if (lastApplied >= this.#hold.commitIndex)
      this.#hold = { commitIndex, since: now, entries: Number.POSITIVE_INFINITY };
    if (now - this.#hold.since < MAX_APPLY_DELAY_MS) return true;
    // Extend the delay only at a follower whose backlog is shrinking, and on which no request is waiting.
    const entries = commitIndex - lastApplied;
    if (role === 'leader' || this.#reads.isWaiting || entries >= this.#hold.entries) return false;
    this.#hold = { commitIndex, since: now, entries };
    return true;
  }
}
