import { PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, type HeapSpaceInfo, setFlagsFromString } from 'node:v8';
import { measureMemory, runInNewContext } from 'node:vm';
import { Worker } from 'node:worker_threads';
import { LIMIT_RATIO, setRoom } from '../../src/ports/room.ts';
import type { Heap } from '../ports/memory.ts';

const MEBIBYTE = 1_048_576;
/** The largest default young generation among the supported V8 versions. */
const MAX_YOUNG_GENERATION_BYTES = 192 * MEBIBYTE;
/** With a heap limit of at least this size, the young generation is negligible. */
const LARGE_HEAP_BYTES = 4_096 * MEBIBYTE;
const HEAP_MEASUREMENT_TIMEOUT_MS = 10_000;
/**
 * After a forced garbage collection, the heap must grow by this fraction of its capacity before the next one. Otherwise
 * a nearly full node would do nothing but collect garbage.
 */
const MIN_COLLECTION_INTERVAL_RATIO = 0.015;
/**
 * Once the heap is this full, V8 compacts its pages as far as it can. Space that is still free inside the pages may
 * then be unusable, so it counts as occupied.
 */
const COMPACTING_RATIO = 7 / 8;
/**
 * After a collection has found too little room, `hasRoom` refuses for this long without collecting again. Otherwise
 * each rejected request would cause a collection.
 */
const SHORTAGE_MS = 500;

let capacity: number | undefined;
let collectGarbage: (() => void) | undefined;
let bytesAfterCollection = 0;
let shortUntil = 0;

/**
 * The size of V8's old space, set by `--max-old-space-size` or the container limit. It is the heap limit minus the
 * young generation, whose size depends on the V8 version, the machine and flags.
 *
 * The first call also sets V8's flags. That is early enough, because a node calls this before it opens its data or a
 * port.
 */
export function heapCapacity(): number {
  if (capacity === undefined) {
    const { heap_size_limit: limit } = getHeapStatistics();
    capacity =
      limit >= LARGE_HEAP_BYTES
        ? limit
        : (measureCapacity() ?? Math.max(limit - MAX_YOUNG_GENERATION_BYTES, limit / 4));
    setStartupFlags();
  }
  return capacity;
}

/** Node.js warns that changing a flag under running code may crash the process or lose data, so none is set later. */
function setStartupFlags(): void {
  // Only `gc()` can tell synchronously whether a heap is full of garbage or of live objects. The flag defines that
  // function only in contexts that are created later (see `collect`).
  setFlagsFromString('--expose-gc');
  // By default V8 aborts when several collections in a row free little memory. With a heap of 64 MiB, that happens when
  // it is 95% full. This flag lets the heap fill completely.
  setFlagsFromString('--no-detect-ineffective-gcs-near-heap-limit');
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
  // V8 reads these flags only when it creates a heap, so they affect the worker and not this thread. V8 aborts if the
  // sizes of the whole heap, the old space and the young generation are all set. So if the user has set the size of the
  // old space, clear the size of the whole heap.
  if (/--max[-_]old[-_]space[-_]size/.test([process.env.NODE_OPTIONS, ...process.execArgv].join(' ')))
    setFlagsFromString('--max-heap-size=0');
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
export const PROCESS_HEAP: Heap = {
  get capacityBytes() {
    return heapCapacity();
  },

  // Data that a node admits beyond its usual share of the heap. Version 0.8.0 admitted this much more, which is 5% of
  // the keys in a heap of 64 MiB, and the data that it stored must still fit in the same heap.
  extraStateBytes: 2_000_000,

  observe(listener) {
    setRoom({ has: hasRoom, freeBytes: () => heapCapacity() - occupiedBytes(), codeBytes });
    const observer = new PerformanceObserver(list => {
      const collections = list.getEntries() as unknown as { detail: { kind: number } }[];
      if (collections.some(({ detail }) => detail.kind === GC_KIND_MAJOR)) listener(usedBytes());
    });
    observer.observe({ entryTypes: ['gc'] });
    return () => observer.disconnect();
  },

  /** Unlike `gc()`, `measureMemory` marks concurrently, so a heap of gigabytes does not pause the node for seconds. */
  measure(done) {
    // The first call warns that the function is experimental, which is no concern of an operator.
    const { emitWarning } = process;
    process.emitWarning = () => {};
    void measureMemory({ execution: 'eager' }).then(({ total }) => done(total.jsMemoryRange[1]));
    process.emitWarning = emitWarning;
  },

  exceeds(bytes) {
    if (occupiedBytes() <= Math.max(bytes, nextCollectionBytes())) return false;
    collect();
    return bytesAfterCollection > bytes;
  },

  collect,
  slackBytes,
};

function hasRoom(bytes: number): boolean {
  const maxBytes = LIMIT_RATIO * heapCapacity() - bytes;
  const currentBytes = occupiedBytes();
  if (currentBytes <= maxBytes) return true;
  if (currentBytes <= nextCollectionBytes()) {
    if (bytesAfterCollection <= maxBytes) return true;
    if (now() < shortUntil) return false;
  }
  collect();
  if (bytesAfterCollection <= maxBytes) return true;
  shortUntil = now() + SHORTAGE_MS;
  return false;
}

function now(): number {
  // biome-ignore lint/style/noRestrictedGlobals: a simulated node has a simulated heap.
  return performance.now();
}

function nextCollectionBytes(): number {
  return bytesAfterCollection + MIN_COLLECTION_INTERVAL_RATIO * heapCapacity();
}

function collect(): void {
  collectGarbage ??= runInNewContext('gc') as () => void;
  collectGarbage();
  bytesAfterCollection = occupiedBytes();
}

function codeBytes(): number {
  return usedBytes(oldSpaces().filter(({ space_name }) => space_name.startsWith('code_')));
}

/** The heap in use. It excludes the young generation, which refills with garbage before a collection is reported. */
function usedBytes(spaces: readonly HeapSpaceInfo[] = oldSpaces()): number {
  return spaces.reduce((sum, { space_used_size }) => sum + space_used_size, 0);
}

function slackBytes(): number {
  const unusedBytes = oldSpaces().reduce((sum, space) => sum + space.space_size - space.space_used_size, 0);
  return Math.max(0, unusedBytes - usualSlackBytes());
}

/** The unused space that is normal in the pages of a heap. A node's memory margins already allow for it. */
function usualSlackBytes(): number {
  return 3 * MEBIBYTE + 0.02 * heapCapacity();
}

function oldSpaces(): HeapSpaceInfo[] {
  return getHeapSpaceStatistics().filter(({ space_name }) => !space_name.startsWith('new_'));
}

/**
 * The size of all objects, garbage included. Near the heap limit, it also includes the unused space in V8's pages,
 * since the limit applies to whole pages. That space can be large: a string of 130 kB leaves half of its page unused.
 */
function occupiedBytes(): number {
  const { used_heap_size: objectBytes, total_heap_size: allPagesBytes } = getHeapStatistics();
  const compactingBytes = COMPACTING_RATIO * heapCapacity();
  if (allPagesBytes <= compactingBytes) return objectBytes;
  const bytes = objectBytes + slackBytes();
  return bytes + usualSlackBytes() > compactingBytes ? bytes : objectBytes;
}
