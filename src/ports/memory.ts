/** Tells whether the memory of a node is full, so that the node can refuse changes before V8 ends the process. */
export interface MemoryMonitor {
  readonly isFull: boolean;
  /** Whether this node can apply nothing more. Even removing keys needs some memory first. */
  readonly isExhausted: boolean;
  /** Roughly the bytes that are in use besides the store, mostly by connections and watches. */
  readonly others: number;
  /** Bytes in use without garbage, and the most that there may be. */
  readonly usedBytes: number;
  readonly maxBytes: number;
  /** Called regularly. The store knows roughly how many bytes it takes. */
  sample(store: { readonly bytes: number }): void;
  /** A limit in bytes: the usual one, or less if the memory is small. */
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
