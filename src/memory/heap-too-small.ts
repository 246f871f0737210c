/* A node whose stored data does not fit in its heap stops before V8 aborts it, and says how much it needs. */
import type { Heap } from '../ports/memory.ts';
import { FULL_MEMORY_RATIO } from '../wire/limits.ts';
import { LIMIT_RATIO } from './headroom.ts';

const MEBIBYTE = 1_048_576;
const HEAP_STEP_MEBIBYTES = 64;
/**
 * V8 limits the pages of the heap, which are about 3 MiB larger than the objects in them even in a small heap. Once no
 * page can be added, it may collect garbage forever instead of aborting. So at least this much must stay free.
 */
const MIN_FREE_BYTES = 7 * MEBIBYTE;
/** A tiny heap keeps only this fraction free, so that the data of a full node still opens. */
const MAX_FREE_RATIO = 0.15;

export class HeapTooSmallError extends Error {
  /** `stateBytes`: an estimate for everything that the node has to hold. The advice leaves room for new writes. */
  constructor({ capacityBytes }: Heap, stateBytes: number) {
    const neededMebibytes = Math.max(stateBytes, capacityBytes) / FULL_MEMORY_RATIO / MEBIBYTE;
    const advice = Math.ceil(neededMebibytes / HEAP_STEP_MEBIBYTES) * HEAP_STEP_MEBIBYTES;
    super(
      `the data of this node does not fit in its heap of ${Math.round(capacityBytes / MEBIBYTE)} MiB. Nothing is ` +
        `lost: it needs about ${advice} MiB, so start it with NODE_OPTIONS=--max-old-space-size=${advice}`,
    );
    this.name = 'HeapTooSmallError';
  }
}

/**
 * Whether the heap has no room for further state. See `Heap.exceeds` for the cost. `isAdmissible`: a leader with this
 * heap would have admitted the state, so it grows no further than the peak that the leader planned for.
 */
export function isAboutToAbort(heap: Heap, isAdmissible = false): boolean {
  const { capacityBytes } = heap;
  const minFreeBytes = isAdmissible ? 0 : Math.min(MIN_FREE_BYTES, MAX_FREE_RATIO * capacityBytes);
  return heap.exceeds?.(Math.min(LIMIT_RATIO * capacityBytes, capacityBytes - minFreeBytes)) === true;
}
