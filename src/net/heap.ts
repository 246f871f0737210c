import { PerformanceObserver } from 'node:perf_hooks';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { Worker } from 'node:worker_threads';
import type { Store } from '../state/store.ts';
import type { Memory } from '../ports/memory.ts';

const MEBIBYTE = 1_048_576;
/** The most bytes of the heap limit that a supported version of V8 has for young objects, unless a flag says more. */
const MOST_YOUNG = 192 * MEBIBYTE;
/** From this limit on, the part for young objects is too small to matter. */
const LARGE = 4_096 * MEBIBYTE;
/** Milliseconds that a measurement may take on a busy machine. */
const MEASURE_TIMEOUT = 10_000;
/** The least bytes that a node needs besides the store. */
const LEAST_OWN = 8_000_000;
/** How many calls of `look` it may take until the memory of removed keys is free. */
const LOOKS = 20;
/**
 * The memory counts as full from this fraction on, until less than `ROOMY` is used. V8 ends a process that uses nine
 * tenths of its heap for long. Requests, snapshots and garbage collection need some of the rest.
 */
const FULL = 0.65;
const ROOMY = 0.6;
/**
 * The memory counts as used up from this fraction on. This happens on a follower that has less memory than most
 * members, since the cluster goes on adding keys.
 */
const USED_UP = 0.8;

let room: number | undefined;

/**
 * Bytes of long-lived objects that V8 allows this process: `--max-old-space-size`, or what the container allows. This is
 * the heap limit without the part for young objects, which depends on the version of V8, the memory of the machine, and
 * flags.
 */
export function heapRoom(): number {
  if (room === undefined) {
    const { heap_size_limit: limit } = getHeapStatistics();
    room = limit >= LARGE ? limit : (measureRoom() ?? Math.max(limit - MOST_YOUNG, limit / 4));
  }
  return room;
}

/**
 * V8 does not tell how it divides its limit. So this starts a second heap with the same settings and the least part for
 * young objects, and reads the limit of that one. Returns undefined where a process may not start threads.
 */
function measureRoom(): number | undefined {
  const megabytes = new Int32Array(new SharedArrayBuffer(4));
  const script = `const { workerData } = require('node:worker_threads');
    workerData[0] = require('node:v8').getHeapStatistics().heap_size_limit / ${MEBIBYTE};
    Atomics.notify(workerData, 0);`;
  // V8 reads this flag only when it creates a heap. The heap of this thread keeps its size.
  setFlagsFromString('--max-semi-space-size=1');
  try {
    const worker = new Worker(script, { eval: true, workerData: megabytes, env: {}, execArgv: [] });
    worker.on('error', () => {}).unref();
    Atomics.wait(megabytes, 0, 0, MEASURE_TIMEOUT);
  } catch {
    return undefined;
  } finally {
    setFlagsFromString('--max-semi-space-size=0');
  }
  const [limit = 0] = megabytes;
  const young = 3; // V8 counts three semi-spaces.
  return limit === 0 ? undefined : (limit - young) * MEBIBYTE;
}

/** A memory limit in bytes: the usual one, but at most an eighth of the heap, so that all limits together fit. */
export function boundedByHeap(usual: number): number {
  return Math.min(usual, Math.floor(heapRoom() / 8));
}

/**
 * The heap of this process. Only a full garbage collection shows how much of it is in use. Between two collections, the
 * change is estimated from the size of the store.
 */
export class Heap implements Memory {
  readonly #room: number;
  readonly #used: () => number;
  #isFull = false;
  #isUsedUp = false;
  #taken = 0;
  #store: Pick<Store, 'bytes'> = { bytes: 0 };
  /** The size of the store at the last few calls of `look`, the latest last. */
  #latest: number[] = [];
  /**
   * Bytes in use after the last full garbage collection, without the store. The first value is low: a node may run for
   * a minute before its first full collection, and with a higher value it could refuse changes that it accepted before
   * the restart.
   */
  #others = LEAST_OWN;

  /** `room`: bytes that V8 allows. `used`: bytes in use now, including garbage that is not collected yet. */
  constructor(room = heapRoom(), used = () => getHeapStatistics().used_heap_size) {
    this.#room = room;
    this.#used = used;
    const observer = new PerformanceObserver(list => {
      const collections = list.getEntries() as unknown as readonly {
        readonly detail: { readonly kind: number };
      }[];
      const isMajor = collections.some(({ detail }) => detail.kind === MAJOR);
      // Keys that were removed a moment ago may still be in memory. They do not count as other memory.
      if (isMajor) {
        this.#others = Math.max(LEAST_OWN, this.#used() - Math.max(this.#store.bytes, ...this.#latest));
      }
    });
    observer.observe({ entryTypes: ['gc'] });
  }

  get isFull(): boolean {
    return this.#isFull;
  }

  get isUsedUp(): boolean {
    return this.#isUsedUp;
  }

  get used(): number {
    return this.#taken;
  }

  get most(): number {
    return this.#room;
  }

  get others(): number {
    return this.#others;
  }

  bounded(usual: number): number {
    return boundedByHeap(usual);
  }

  look(store: Pick<Store, 'bytes'>): void {
    this.#store = store;
    this.#latest.push(store.bytes);
    if (this.#latest.length > LOOKS) this.#latest.shift();
    this.#taken = Math.min(this.#used(), this.#others + store.bytes);
    this.#isFull = this.#taken > this.#room * (this.#isFull ? ROOMY : FULL);
    this.#isUsedUp = this.#taken > this.#room * USED_UP;
  }
}

/** `constants.NODE_PERFORMANCE_GC_MAJOR`, which the types leave out. */
const MAJOR = 4;

/**
 * Turns off pretenuring in V8. If some requests are pending during a garbage collection, they survive it, and V8 may
 * then allocate all requests among the old objects for good. Only a full collection frees those, and a read takes twice
 * the time. Which nodes are affected is chance.
 */
export function forbidPretenuring(): void {
  setFlagsFromString('--no-allocation-site-pretenuring');
}
