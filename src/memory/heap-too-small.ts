/* A node whose stored data does not fit in its heap stops before V8 aborts it, and says how much it needs. */
import type { Heap } from '../ports/memory.ts';
import { FULL_MEMORY_RATIO } from '../wire/limits.ts';
import { LIMIT_RATIO, maxLoadedBytesOf } from './headroom.ts';

const MEBIBYTE = 1_048_576;
const HEAP_STEP_MEBIBYTES = 64;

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
  return (
    heap.exceeds?.(isAdmissible ? LIMIT_RATIO * capacityBytes : maxLoadedBytesOf(capacityBytes)) === true
  );
}
