/** Buckets for each doubling of the duration. So the error of a percentile is at most about 1/64. */
const STEPS = 32;
const LEAST = 0.001;

/** A histogram of durations in milliseconds. The buckets grow with the duration. */
export class Histogram {
  readonly #counts = new Uint32Array(STEPS * 28);
  #total = 0;

  add(milliseconds: number, count: number): void {
    const at = Math.floor(Math.log2(Math.max(milliseconds, LEAST) / LEAST) * STEPS);
    const bucket = Math.min(at, this.#counts.length - 1);
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + count;
    this.#total += count;
  }

  get total(): number {
    return this.#total;
  }

  clear(): void {
    this.#counts.fill(0);
    this.#total = 0;
  }

  /** The duration that this share of all durations did not exceed; 0 if there are none. */
  percentile(share: number): number {
    let left = Math.ceil(this.#total * share);
    for (const [bucket, count] of this.#counts.entries()) {
      left -= count;
      if (left <= 0 && this.#total > 0) return LEAST * 2 ** ((bucket + 0.5) / STEPS);
    }
    return 0;
  }
}
