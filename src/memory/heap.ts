import { PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, type HeapSpaceInfo, setFlagsFromString } from 'node:v8';
import { measureMemory, runInNewContext } from 'node:vm';
import { Worker } from 'node:worker_threads';
import { hasFreeHeap, setRoomMaker } from '../document/heap-room.ts';
import { emitEvent } from '../ports/events.ts';
import type { Heap } from '../ports/memory.ts';
import {
  debuggerBytes,
  endOverrun,
  isOverrunTolerated,
  noticeOverrun,
  tolerateOverrun,
} from './heap-overrun.ts';

const MEBIBYTE = 1_048_576;
/** The largest default young generation among the supported V8 versions. */
const MAX_YOUNG_GENERATION_BYTES = 192 * MEBIBYTE;
/** With a heap limit of at least this size, the young generation is negligible. */
const LARGE_HEAP_BYTES = 4_096 * MEBIBYTE;
const HEAP_MEASUREMENT_TIMEOUT_MS = 10_000;
/** Blocking collections are at least this fraction of the heap apart, or they would take forever near the limit. */
const MIN_COLLECTION_INTERVAL_RATIO = 0.015;
/** Above this fraction of the heap, V8 compacts pages as far as it can. What then stays free in them may be lost. */
const COMPACTING_RATIO = 7 / 8;
/** About this much of the unused space in pages is in gaps that even small objects do not fill. */
const UNUSABLE_SLACK_BYTES = 1_000_000;
/** With less free heap than this, an incremental collection may end too late. */
const EARLY_COLLECTION_BYTES = 32_000_000;
/** V8 starts one when half of the free heap has been used, at the latest. */
const EARLY_COLLECTION_RATIO = 1 / 3;
/** With more free heap than this, no burst of work is expected to exceed the limit. */
const MAX_BURST_BYTES = 128 * MEBIBYTE;
/** V8 keeps machine code in an address range that does not grow with the heap, and aborts when that range is full. */
const MAX_CODE_BYTES = 64 * MEBIBYTE;
/** More code than a node has of its own is kept only below this fraction of the heap. Removals need the rest. */
const CODE_CACHE_RATIO = 0.75;
const OWN_CODE_BYTES = 8 * MEBIBYTE;

let capacity: number | undefined;
let collectGarbage: (() => void) | undefined;
let bytesAfterCollection = 0;
let objectBytesAfterCollection = 0;
let minLiveBytes = 0;
let isFullHeapAllowed = false;
let isMarkingIncremental = true;
let concurrentMeasurements = 0;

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

  observe(listener) {
    allowFullHeap();
    setRoomMaker(makeRoomFor, { allowOverrun, hasRoomForCode, freeHeapBytes });
    const observer = new PerformanceObserver(list => {
      const collections = list.getEntries() as unknown as { detail: { kind: number } }[];
      if (!collections.some(({ detail }) => detail.kind === GC_KIND_MAJOR)) return;
      const bytes = usedBytes();
      minLiveBytes = Math.min(minLiveBytes, bytes);
      adaptTo(bytes);
      listener(bytes);
    });
    observer.observe({ entryTypes: ['gc'] });
    return () => observer.disconnect();
  },

  measure(done) {
    if (isMarkingIncremental) measureConcurrently(done);
    else {
      // biome-ignore lint/style/noRestrictedGlobals: a simulated node has a simulated heap.
      setImmediate(() => {
        collectNow();
        done(objectBytesAfterCollection);
      });
    }
  },

  exceeds(bytes) {
    allowFullHeap();
    const minBytes = bytesAfterCollection + MIN_COLLECTION_INTERVAL_RATIO * heapCapacity();
    if (occupiedBytes() <= Math.max(bytes, minBytes)) return false;
    collectNow();
    return bytesAfterCollection > bytes;
  },

  exceedsNow,
  occupiedBytes,
  slackBytes,
  debuggerBytes,
};

/**
 * Unlike `gc()`, `measureMemory` marks concurrently, so a heap of gigabytes does not pause the node for seconds. Without
 * incremental marking it only completes a collection that has begun, and may then never report.
 */
function measureConcurrently(done: (usedBytes: number) => void): void {
  // The first call warns that the function is experimental, which is no concern of an operator.
  const { emitWarning } = process;
  process.emitWarning = () => {};
  concurrentMeasurements += 1;
  void measureMemory({ execution: 'eager' }).then(({ total }) => {
    const [, bytes] = total.jsMemoryRange;
    concurrentMeasurements -= 1;
    chooseMarking(bytes);
    done(bytes);
  });
  process.emitWarning = emitWarning;
}

/**
 * Collects garbage if the heap has no room for twice this many bytes. V8 would collect concurrently, which keeps all that
 * is allocated meanwhile, and abort if that exceeds the limit. A few large values that are parsed in a row are enough.
 * Returns whether there is room now.
 */
function makeRoomFor(bytes: number, isRequired: boolean, isSmall = false): boolean {
  const maxUsedBytes = heapCapacity() - 2 * bytes;
  if (isSmall) return makeRoomForObjects(maxUsedBytes - UNUSABLE_SLACK_BYTES, isRequired);
  if (isEarlyCollectionDue(currentObjectBytes())) collectNow();
  if (isRequired) return !exceedsNow(maxUsedBytes);
  PROCESS_HEAP.exceeds?.(maxUsedBytes);
  return occupiedBytes() <= maxUsedBytes;
}

function freeHeapBytes(): number {
  return heapCapacity() - occupiedBytes();
}

function hasRoomForCode(): boolean {
  const codeBytes = usedBytes(oldSpaces().filter(({ space_name }) => space_name.startsWith('code_')));
  if (codeBytes > MAX_CODE_BYTES) return false;
  return codeBytes <= OWN_CODE_BYTES || hasFreeHeap((1 - CODE_CACHE_RATIO) * heapCapacity());
}

function allowOverrun(bytes: number): boolean {
  if (occupiedBytes() + bytes + usualSlackBytes() > heapCapacity()) tolerateOverrun();
  return isOverrunTolerated();
}

function makeRoomForObjects(maxBytes: number, isRequired: boolean): boolean {
  const bytes = currentObjectBytes();
  if (!isEarlyCollectionDue(bytes)) {
    if (bytes <= maxBytes) return true;
    if (!isRequired && bytes <= objectBytesAfterCollection + MIN_COLLECTION_INTERVAL_RATIO * heapCapacity())
      return false;
  }
  collectNow();
  return objectBytesAfterCollection <= maxBytes;
}

/**
 * An incremental collection keeps whatever is allocated while it marks, and V8 aborts if the pages then exceed the limit.
 * A burst of requests can fill the last megabytes in that time, so the node collects before V8 would.
 */
function isEarlyCollectionDue(objectBytes: number): boolean {
  const capacityBytes = heapCapacity();
  const growthBytes = Math.max(
    EARLY_COLLECTION_RATIO * (capacityBytes - minLiveBytes),
    MIN_COLLECTION_INTERVAL_RATIO * capacityBytes,
  );
  const maxBytes = Math.max(nearLimitBytes(), minLiveBytes + growthBytes);
  // The first test is cheaper, but counts the garbage in the young generation.
  return objectBytes > maxBytes && usedBytes() > maxBytes;
}

function currentObjectBytes(): number {
  return getHeapStatistics().used_heap_size;
}

function exceedsNow(bytes: number): boolean {
  if (occupiedBytes() <= bytes) return false;
  collectNow();
  return bytesAfterCollection > bytes;
}

function collectNow(): void {
  collectGarbage ??= exposeGc();
  collectGarbage();
  bytesAfterCollection = occupiedBytes();
  objectBytesAfterCollection = currentObjectBytes();
  minLiveBytes = objectBytesAfterCollection;
  adaptTo(minLiveBytes);
}

/** Called after each full collection. */
function adaptTo(liveBytes: number): void {
  chooseMarking(liveBytes);
  const capacityBytes = heapCapacity();
  const freeBytes = capacityBytes - liveBytes;
  // biome-ignore lint/style/noRestrictedGlobals: a simulated node has a simulated heap.
  if (noticeOverrun()) setImmediate(recoverFromOverrun);
  if (freeBytes > usualSlackBytes()) endOverrun();
  if (freeBytes < Math.min(capacityBytes / 2, MAX_BURST_BYTES)) tolerateOverrun();
}

/** Under its raised limit, V8 would let the garbage grow for a long time. */
function recoverFromOverrun(): void {
  const message =
    `a burst of work has exceeded the heap of ${Math.round(heapCapacity() / MEBIBYTE)} MiB; ` +
    'if this happens again, raise it with NODE_OPTIONS=--max-old-space-size=MEGABYTES';
  emitEvent({ event: 'memory', level: 'warn', message });
  collectNow();
}

/**
 * Once the live objects come near the limit, V8's own collections block too, and so keep no garbage. This also protects
 * code that never asks for room. In Node.js 20, V8's memory reducer ignores the flag, so early collections remain necessary.
 * An operator's choice stays, since V8 sets up its heap by the flag's first value.
 */
function chooseMarking(liveBytes: number): void {
  const isIncremental = liveBytes <= nearLimitBytes();
  if (isIncremental === isMarkingIncremental || concurrentMeasurements > 0) return;
  if (process.execArgv.some(flag => /^--?(no.?)?incremental.marking$/.test(flag))) return;
  isMarkingIncremental = isIncremental;
  setFlagsFromString(isIncremental ? '--incremental-marking' : '--no-incremental-marking');
}

function nearLimitBytes(): number {
  return heapCapacity() - EARLY_COLLECTION_BYTES - usualSlackBytes();
}

/** The flag affects only new contexts. */
function exposeGc(): () => void {
  setFlagsFromString('--expose-gc');
  return runInNewContext('gc');
}

/** By default V8 aborts when a few collections in a row leave 80% in use, as they may during a large removal. */
function allowFullHeap(): void {
  if (!isFullHeapAllowed) setFlagsFromString('--no-detect-ineffective-gcs-near-heap-limit');
  isFullHeapAllowed = true;
}

/** The heap in use. It excludes the young generation, which refills with garbage before a collection is reported. */
function usedBytes(spaces: readonly HeapSpaceInfo[] = oldSpaces()): number {
  return spaces.reduce((sum, { space_used_size }) => sum + space_used_size, 0);
}

function slackBytes(): number {
  const unusedBytes = oldSpaces().reduce((sum, space) => sum + space.space_size - space.space_used_size, 0);
  return Math.max(0, unusedBytes - usualSlackBytes());
}

/** The pages of any heap are this much larger than their objects, and the margins of a node allow for that. */
function usualSlackBytes(): number {
  return 3 * MEBIBYTE + 0.02 * heapCapacity();
}

function oldSpaces(): HeapSpaceInfo[] {
  return getHeapSpaceStatistics().filter(({ space_name }) => !space_name.startsWith('new_'));
}

/**
 * The size of all objects, garbage included. V8 limits the pages, however, and a string of 130 kB leaves half of its
 * page unused. So near the limit, the slack in the pages counts too.
 */
function occupiedBytes(): number {
  const { used_heap_size: objectBytes, total_heap_size: allPagesBytes } = getHeapStatistics();
  const compactingBytes = COMPACTING_RATIO * heapCapacity();
  if (allPagesBytes <= compactingBytes) return objectBytes;
  const bytes = objectBytes + slackBytes();
  return bytes + usualSlackBytes() > compactingBytes ? bytes : objectBytes;
}
