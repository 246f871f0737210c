/** Tracks heap usage, so that a node can reject writes before V8 runs out of memory. */
export interface MemoryMonitor {
  readonly isFull: boolean;
  /** Whether memory is too low to apply any entry. Even removing keys allocates first. */
  readonly isExhausted: boolean;
  /** Approximate bytes used outside the store, mostly by connections and watches. */
  readonly others: number;
  /** The live heap size, and its limit. */
  readonly usedBytes: number;
  readonly maxBytes: number;
  /** Called periodically, with the store's estimate of its own size. */
  sample(store: { readonly bytes: number }): void;
  /** Caps a byte limit at a fixed fraction of the heap. */
  capLimit(defaultLimit: number): number;
}

/** Memory without a limit, as for a simulated node. */
export const UNLIMITED_MEMORY: MemoryMonitor = {
  isFull: false,
  isExhausted: false,
  others: 0,
  usedBytes: 0,
  maxBytes: Number.POSITIVE_INFINITY,
  sample: () => {},
  capLimit: defaultLimit => defaultLimit,
};

/** The memory that the runtime gives a node. */
export interface Heap {
  readonly capacityBytes: number;
}

/** A heap without a limit, as for a simulated node. */
export const UNLIMITED_HEAP: Heap = { capacityBytes: Number.POSITIVE_INFINITY };
