import { PerformanceObserver } from 'node:perf_hooks';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { Worker } from 'node:worker_threads';
import type { Heap as HeapPort, MemoryMonitor } from '../ports/memory.ts';

const MEBIBYTE = 1_048_576;
/** The largest default young generation among the supported V8 versions. */
const MAX_YOUNG_GENERATION_BYTES = 192 * MEBIBYTE;
/** With a heap limit of at least this size, the young generation is negligible. */
const LARGE_HEAP_BYTES = 4_096 * MEBIBYTE;
const HEAP_MEASUREMENT_TIMEOUT_MS = 10_000;
/** The minimum heap that a node uses apart from the store. */
const MIN_OVERHEAD_BYTES = 8_000_000;
/** The memory of deleted keys is assumed to be freed within this many calls of `sample`. */
const STORE_SIZE_SAMPLES = 20;
/**
 * Memory counts as full once usage exceeds `FULL_RATIO`, until it drops below `RECOVERED_RATIO`. V8 aborts a process
 * that stays near 90% of its heap, and requests, snapshots and garbage collection need part of the remainder.
 */
const FULL_RATIO = 0.65;
const RECOVERED_RATIO = 0.6;
/** A follower with less memory than the majority can reach this ratio, since the cluster keeps accepting writes. */
const EXHAUSTED_RATIO = 0.8;

let capacity: number | undefined;

/**
 * The size of V8's old space, set by `--max-old-space-size` or the container limit. It is the heap limit minus the
 * young generation, whose size depends on the V8 version, the machine and flags.
 */
export function heapCapacity(): number {
  if (capacity === undefined) {
    const { heap_size_limit: limit } = getHeapStatistics();
    capacity =
      limit >= LARGE_HEAP_BYTES
        ? limit
        : (measureCapacity() ?? Math.max(limit - MAX_YOUNG_GENERATION_BYTES, limit / 4));
  }
  return capacity;
}

/**
 * V8 does not report how it divides its heap limit, so this starts a worker with the same settings and a minimal
 * young generation, and reads the limit there. Returns undefined if the process may not start threads.
 */
function measureCapacity(): number | undefined {
  const megabytes = new Int32Array(new SharedArrayBuffer(4));
  const script = `const { workerData } = require('node:worker_threads');
    workerData[0] = require('node:v8').getHeapStatistics().heap_size_limit / ${MEBIBYTE};
    Atomics.notify(workerData, 0);`;
  // V8 reads this flag only when it creates a heap. The heap of this thread keeps its size.
  setFlagsFromString('--max-semi-space-size=1');
  try {
    const worker = new Worker(script, { eval: true, workerData: megabytes, env: {}, execArgv: [] });
    worker.on('error', () => {}).unref();
    Atomics.wait(megabytes, 0, 0, HEAP_MEASUREMENT_TIMEOUT_MS);
  } catch {
    return undefined;
  } finally {
    setFlagsFromString('--max-semi-space-size=0');
  }
  const [limit = 0] = megabytes;
  const youngMegabytes = 3; // V8 counts three semi-spaces.
  return limit === 0 ? undefined : (limit - youngMegabytes) * MEBIBYTE;
}

/** Caps a memory limit at an eighth of the heap, so that the sum of all such limits fits in the heap. */
export function boundedByHeap(defaultBytes: number): number {
  return Math.min(defaultBytes, Math.floor(heapCapacity() / 8));
}

/**
 * The heap of this process. Only a full garbage collection shows how much of it is in use. Between two collections, the
 * change is estimated from the size of the store.
 */
export class Heap implements MemoryMonitor {
  readonly maxBytes: number;
  readonly #readUsedBytes: () => number;
  readonly #observer: PerformanceObserver;
  #isFull = false;
  #isExhausted = false;
  #liveBytes = 0;
  #store: { readonly bytes: number } = { bytes: 0 };
  /** The store's size at the last few calls of `sample`, oldest first. */
  #recentStoreSizes: number[] = [];
  /**
   * Bytes in use after the last major GC, excluding the store. The initial value is deliberately low: the first major
   * GC may be a minute away, and a higher value could reject writes that were accepted before the restart.
   */
  #overheadBytes = MIN_OVERHEAD_BYTES;

  /** `readUsedBytes` includes uncollected garbage. */
  constructor(capacity = heapCapacity(), readUsedBytes = () => getHeapStatistics().used_heap_size) {
    this.maxBytes = capacity;
    this.#readUsedBytes = readUsedBytes;
    this.#observer = new PerformanceObserver(list => {
      const collections = list.getEntries() as unknown as { detail: { kind: number } }[];
      if (!collections.some(({ detail }) => detail.kind === GC_KIND_MAJOR)) return;
      // Recently deleted keys may still be in memory, and must not count as overhead.
      const storeBytes = Math.max(this.#store.bytes, ...this.#recentStoreSizes);
      this.#overheadBytes = Math.max(MIN_OVERHEAD_BYTES, this.#readUsedBytes() - storeBytes);
    });
    this.#observer.observe({ entryTypes: ['gc'] });
  }

  /** Node.js keeps an observer, and with it the store, until it is disconnected. */
  stop(): void {
    this.#observer.disconnect();
  }

  get isFull(): boolean {
    return this.#isFull;
  }

  get isExhausted(): boolean {
    return this.#isExhausted;
  }

  get usedBytes(): number {
    return this.#liveBytes;
  }

  get others(): number {
    return this.#overheadBytes;
  }

  capLimit(defaultBytes: number): number {
    return boundedByHeap(defaultBytes);
  }

  sample(store: { readonly bytes: number }): void {
    this.#store = store;
    this.#recentStoreSizes.push(store.bytes);
    if (this.#recentStoreSizes.length > STORE_SIZE_SAMPLES) this.#recentStoreSizes.shift();
    this.#liveBytes = Math.min(this.#readUsedBytes(), this.#overheadBytes + store.bytes);
    this.#isFull = this.#liveBytes > this.maxBytes * (this.#isFull ? RECOVERED_RATIO : FULL_RATIO);
    this.#isExhausted = this.#liveBytes > this.maxBytes * EXHAUSTED_RATIO;
  }
}

/** The value of `constants.NODE_PERFORMANCE_GC_MAJOR`, which the Node.js typings omit. */
const GC_KIND_MAJOR = 4;

/**
 * Turns off pretenuring in V8. Requests that are pending during a GC survive it, after which V8 may permanently
 * allocate all requests in the old space. Only a major GC frees those, which doubles the cost of a read on whichever
 * nodes happen to be affected.
 */
export function disablePretenuring(): void {
  setFlagsFromString('--no-allocation-site-pretenuring');
}

/** The heap of this process. */
export const PROCESS_HEAP: HeapPort = {
  get capacityBytes() {
    return heapCapacity();
  },
};
