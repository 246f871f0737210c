/** The memory that the runtime gives a node. Only a full garbage collection shows how much of it is in use. */
export interface Heap {
  readonly capacityBytes: number;
  /** What the state may take beyond `FULL_MEMORY_RATIO` of the capacity. */
  readonly extraStateBytes?: number;
  /** Reports the bytes in use after each full garbage collection, until the returned function is called. */
  observe(listener: (usedBytes: number) => void): () => void;
  /** Starts a full garbage collection in the background, and reports the bytes in use after it. */
  measure(done: (usedBytes: number) => void): void;
  /**
   * Whether more than this many bytes are in use. If that may be so, it blocks for a full garbage collection, which
   * only a node that is about to abort can afford. Missing if the heap cannot run out.
   */
  exceeds?(bytes: number): boolean;
  /** Blocks for a full garbage collection, so that the next check sees what has just been freed. */
  collect?(): void;
  /** The unused space in the heap's pages, beyond the usual. Measurements count it as free, but long strings may not fit. */
  slackBytes?(): number;
}

/** A heap without a limit, as for a simulated node. It never needs to be measured. */
export const UNLIMITED_HEAP: Heap = {
  capacityBytes: Number.POSITIVE_INFINITY,
  observe: () => () => {},
  measure: done => done(0),
};
