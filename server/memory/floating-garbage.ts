import type { Heap } from '../ports/memory.ts';

/** A heap is near its limit if less than this fraction of it is free, and less than `MAX_MARGIN_BYTES`. */
const MARGIN_RATIO = 0.25;
const MAX_MARGIN_BYTES = 128 * 1_048_576;

/**
 * Called after much memory has become garbage at once. An incremental collection keeps whatever is allocated while it
 * marks, and V8 aborts if the heap is full at its end, although the next one would free that. So near the limit this
 * blocks for a full collection.
 */
export function collectIfNearLimit(heap: Heap): void {
  const { capacityBytes } = heap;
  heap.exceeds?.(capacityBytes - Math.min(MARGIN_RATIO * capacityBytes, MAX_MARGIN_BYTES));
}
