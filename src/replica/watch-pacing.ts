import type { Client } from '../ports/requests.ts';

/** A client earns one millisecond of pause credit each time it reads this many characters (8 MB/s). */
const READ_CHARACTERS_PER_MS = 8_192;
/** The shared pause budget grows by one millisecond each time the node applies this many characters (4 MB/s). */
const APPLIED_CHARACTERS_PER_MS = 4_096;
/** The fixed cost added to each notification's length, since a client spends time on each one. */
const NOTIFICATION_OVERHEAD_CHARACTERS = 256;
/** The maximum pause credit that a client, or the node, can accumulate. */
export const MAX_PAUSE_MS = 100;
/** The polling interval during a pause. Any delay beyond this interval is not charged to the pause. */
export const PAUSE_CHECK_INTERVAL_MS = 1;
/** The longest that consecutive pauses may delay the entries that were committed when the first pause started. */
export const MAX_APPLY_DELAY_MS = 1_500;

/** The entries that a pause holds back. */
interface Backlog {
  readonly commit: number;
  readonly applied: number;
  /** Whether any request is waiting for these entries. Writes wait only at the leader. */
  readonly isAwaited: boolean;
}

interface ReaderCredit {
  /** When the client last had capacity for a notification. */
  readonly readAt: number;
  /** The value of `#pausedMs` at which the client's pause credit runs out. */
  readonly creditUntil: number;
}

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
  readonly #readers = new WeakMap<Client, ReaderCredit>();
  #pausedMs = 0;
  /** The pause budget left for all clients together, and the applied-character total at its last update. */
  #budgetMs = MAX_PAUSE_MS;
  #appliedCharacters = 0;
  #pausedAt: number | undefined;
  /** The commit index that pauses are delaying, when the delay started, and the backlog when it was last extended. */
  #hold = { commit: 0, since: 0, entries: 0 };

  get isPaused(): boolean {
    return this.#pausedAt !== undefined;
  }

  /** Records that a client which is behind had capacity for a notification. */
  recordRead(client: Client, characters: number, now: number): void {
    const remainingCreditMs = Math.max(0, (this.#readers.get(client)?.creditUntil ?? 0) - this.#pausedMs);
    const earnedMs = (characters + NOTIFICATION_OVERHEAD_CHARACTERS) / READ_CHARACTERS_PER_MS;
    const creditUntil = this.#pausedMs + Math.min(remainingCreditMs + earnedMs, MAX_PAUSE_MS);
    this.#readers.set(client, { readAt: now, creditUntil });
  }

  lastReadAt(client: Client): number {
    return this.#readers.get(client)?.readAt ?? Number.NEGATIVE_INFINITY;
  }

  hasCredit(client: Client): boolean {
    return (this.#readers.get(client)?.creditUntil ?? 0) > this.#pausedMs;
  }

  /**
   * Starts a pause and returns true, unless the budget is spent or entries have been delayed too long.
   * `appliedCharacters` is the cumulative size of all applied revisions.
   */
  pause(backlog: Backlog, appliedCharacters: number, now: number): boolean {
    const earnedMs = Math.max(0, appliedCharacters - this.#appliedCharacters) / APPLIED_CHARACTERS_PER_MS;
    this.#appliedCharacters = appliedCharacters;
    this.#budgetMs = Math.min(this.#budgetMs + earnedMs, MAX_PAUSE_MS);
    if (!this.#mayDelayApply(backlog, now) || this.#budgetMs <= 0) return false;
    this.#pausedAt = now;
    return true;
  }

  #mayDelayApply({ commit: commitIndex, applied: lastApplied, isAwaited }: Backlog, now: number): boolean {
    if (lastApplied >= this.#hold.commit)
      this.#hold = { commit: commitIndex, since: now, entries: Number.POSITIVE_INFINITY };
    if (now - this.#hold.since < MAX_APPLY_DELAY_MS) return true;
    // Extend the delay only at a follower whose backlog is shrinking, and on which no request is waiting.
    const entries = commitIndex - lastApplied;
    if (isAwaited || entries >= this.#hold.entries) return false;
    this.#hold = { commit: commitIndex, since: now, entries };
    return true;
  }

  /** Ends the current pause. */
  resume(now: number): void {
    const elapsedMs = Math.min(now - (this.#pausedAt ?? now), PAUSE_CHECK_INTERVAL_MS);
    this.#pausedAt = undefined;
    this.#pausedMs += elapsedMs;
    this.#budgetMs -= elapsedMs;
  }
}
