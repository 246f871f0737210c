import { partitionPoint } from '../collections/partition-point.ts';

/** A fixed set of digests outside V8's heap, since a change can have millions of JSON members. */
export class DigestSet {
  readonly #sorted: Float64Array;

  constructor(digests: Iterable<number>) {
    let [all, size] = [new Float64Array(8), 0];
    for (const digest of digests) {
      if (size === all.length) {
        const larger = new Float64Array(2 * size);
        larger.set(all);
        all = larger;
      }
      all[size] = digest;
      size += 1;
    }
    this.#sorted = all.subarray(0, size).sort();
  }

  has(digest: number): boolean {
    const sorted = this.#sorted;
    return sorted[partitionPoint(0, sorted.length, index => (sorted[index] as number) < digest)] === digest;
  }
}
