import { PerformanceObserver } from 'node:perf_hooks';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { Worker } from 'node:worker_threads';
import type { MemoryMonitor } from '../ports/memory.ts';
import type { Store } from '../state/store.ts';

const MEBIBYTE = 1_048_576;
/** The most bytes of the heap limit that a supported version of V8 has for young objects, unless a flag says more. */
const MAX_YOUNG_GENERATION_BYTES = 192 * MEBIBYTE;
/** From this limit on, the part for young objects is too small to matter. */
const LARGE_HEAP_BYTES = 4_096 * MEBIBYTE;
/** Milliseconds that a measurement may take on a busy machine. */
const MEASURE_TIMEOUT_MS = 10_000;
/** The least bytes that a node needs besides the store. */
const MIN_OVERHEAD_BYTES = 8_000_000;
/** How many calls of `look` it may take until the memory of removed keys is free. */
const STORE_SIZE_SAMPLES = 20;
/**
 * The memory counts as full from this fraction on, until less than `RECOVERED_RATIO` is used. V8 ends a process that uses nine
 * tenths of its heap for long. Requests, snapshots and garbage collection need some of the rest.
 */
const FULL_RATIO = 0.65;
const RECOVERED_RATIO = 0.6;
/**
 * The memory counts as used up from this fraction on. This happens on a follower that has less memory than most
 * members, since the cluster goes on adding keys.
 */
const EXHAUSTED_RATIO = 0.8;

let capacity: number | undefined;

/**
 * Bytes of long-lived objects that V8 allows this process: `--max-old-space-size`, or what the container allows. This is
 * the heap limit without the part for young objects, which depends on the version of V8, the memory of the machine, and
 * flags.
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
 * V8 does not tell how it divides its limit. So this starts a second heap with the same settings and the least part for
 * young objects, and reads the limit of that one. Returns undefined where a process may not start threads.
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
    Atomics.wait(megabytes, 0, 0, MEASURE_TIMEOUT_MS);
  } catch {
    return undefined;
  } finally {
    setFlagsFromString('--max-semi-space-size=0');
  }
  const [limit = 0] = megabytes;
  const youngMegabytes = 3; // V8 counts three semi-spaces.
  return limit === 0 ? undefined : (limit - youngMegabytes) * MEBIBYTE;
}

/** A memory limit in bytes: the usual one, but at most an eighth of the heap, so that all limits together fit. */
export function boundedByHeap(defaultBytes: number): number {
  return Math.min(defaultBytes, Math.floor(heapCapacity() / 8));
}

/**
 * The heap of this process. Only a full garbage collection shows how much of it is in use. Between two collections, the
 * change is estimated from the size of the store.
 */
export class Heap implements MemoryMonitor {
  readonly #capacity: number;
  readonly #readUsedBytes: () => number;
  #isFull = false;
  #isExhausted = false;
  #liveBytes = 0;
  #store: Pick<Store, 'bytes'> = { bytes: 0 };
  /** The size of the store at the last few calls of `look`, the latest last. */
  #recentStoreSizes: number[] = [];
  /**
   * Bytes in use after the last full garbage collection, without the store. The first value is low: a node may run for
   * a minute before its first full collection, and with a higher value it could refuse changes that it accepted before
   * the restart.
   */
  #overheadBytes = MIN_OVERHEAD_BYTES;

  /** `room`: bytes that V8 allows. `used`: bytes in use now, including garbage that is not collected yet. */
  constructor(capacity = heapCapacity(), readUsedBytes = () => getHeapStatistics().used_heap_size) {
    this.#capacity = capacity;
    this.#readUsedBytes = readUsedBytes;
    const observer = new PerformanceObserver(list => {
      const collections = list.getEntries() as unknown as readonly {
        readonly detail: { readonly kind: number };
      }[];
      const isMajor = collections.some(({ detail }) => detail.kind === GC_KIND_MAJOR);
      // Keys that were removed a moment ago may still be in memory. They do not count as other memory.
      if (isMajor) {
        this.#overheadBytes = Math.max(
          MIN_OVERHEAD_BYTES,
          this.#readUsedBytes() - Math.max(this.#store.bytes, ...this.#recentStoreSizes),
        );
      }
    });
    observer.observe({ entryTypes: ['gc'] });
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

  get maxBytes(): number {
    return this.#capacity;
  }

  get others(): number {
    return this.#overheadBytes;
  }

  capLimit(defaultBytes: number): number {
    return boundedByHeap(defaultBytes);
  }

  sample(store: Pick<Store, 'bytes'>): void {
    this.#store = store;
    this.#recentStoreSizes.push(store.bytes);
    if (this.#recentStoreSizes.length > STORE_SIZE_SAMPLES) this.#recentStoreSizes.shift();
    this.#liveBytes = Math.min(this.#readUsedBytes(), this.#overheadBytes + store.bytes);
    this.#isFull = this.#liveBytes > this.#capacity * (this.#isFull ? RECOVERED_RATIO : FULL_RATIO);
    this.#isExhausted = this.#liveBytes > this.#capacity * EXHAUSTED_RATIO;
  }
}

/** `constants.NODE_PERFORMANCE_GC_MAJOR`, which the types leave out. */
const GC_KIND_MAJOR = 4;

/**
 * Turns off pretenuring in V8. If some requests are pending during a garbage collection, they survive it, and V8 may
 * then allocate all requests among the old objects for good. Only a full collection frees those, and a read takes twice
 * the time. Which nodes are affected is chance.
 */
export function disablePretenuring(): void {
  setFlagsFromString('--no-allocation-site-pretenuring');
}
