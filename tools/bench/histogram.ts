/** Buckets per power of two, which bounds the relative error of a percentile to about 1/64. */
const BUCKETS_PER_DOUBLING = 32;
const MIN_DURATION_MS = 0.001;

/** A histogram of durations in milliseconds, with logarithmic buckets. */
export class Histogram {
  readonly #counts = new Uint32Array(BUCKETS_PER_DOUBLING * 28);
  #total = 0;

  add(milliseconds: number, count: number): void {
    const index = Math.floor(
      Math.log2(Math.max(milliseconds, MIN_DURATION_MS) / MIN_DURATION_MS) * BUCKETS_PER_DOUBLING,
    );
    const bucket = Math.min(index, this.#counts.length - 1);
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

  /** The quantile for a fraction between 0 and 1; 0 if the histogram is empty. */
  percentile(fraction: number): number {
    let remaining = Math.ceil(this.#total * fraction);
    for (const [bucket, count] of this.#counts.entries()) {
      remaining -= count;
      if (remaining <= 0 && this.#total > 0)
        return MIN_DURATION_MS * 2 ** ((bucket + 0.5) / BUCKETS_PER_DOUBLING);
    }
    return 0;
  }
}
