/** The promise of "Availability" in docs/design/guarantees.md, which the first two runs of a seed check. */
export const AVAILABILITY = 'a healthy majority serves';
export const MAX_GAP_MS = 5_000;
/** A run goes on for this long after service has returned. That covers a period of each recurring fault. */
const STEADY_AFTER_MS = 4_000;

/** Measures the longest time without a success, since a cluster that has served once can get stuck again. */
export class GapMeter {
  readonly #now: () => number;
  #servedAt: number;
  #firstServedAt = Number.POSITIVE_INFINITY;
  #longestMs = 0;

  constructor(now: () => number) {
    this.#now = now;
    this.#servedAt = now();
  }

  recordSuccess(): void {
    this.#longestMs = this.longestMs;
    this.#servedAt = this.#now();
    this.#firstServedAt = Math.min(this.#firstServedAt, this.#servedAt);
  }

  get servedAt(): number {
    return this.#servedAt;
  }

  /** Whether service has returned, and was still there some seconds later. */
  get isSteady(): boolean {
    return this.#servedAt - this.#firstServedAt >= STEADY_AFTER_MS;
  }

  /** Includes the gap that has not ended yet. */
  get longestMs(): number {
    return Math.max(this.#longestMs, Math.round(this.#now() - this.#servedAt));
  }
}
