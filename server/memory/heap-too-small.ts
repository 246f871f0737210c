/*
 * A node whose stored data does not fit in its heap says how much it needs, before V8 aborts it.
 * It takes both a measurement and an estimate to stop a node, since data that only just fits must still open.
 */

import { LIMIT_RATIO } from '../../src/ports/room.ts';
import { FULL_MEMORY_RATIO } from '../../src/wire/limits.ts';
import { emitEvent } from '../ports/events.ts';
import type { Heap } from '../ports/memory.ts';
import { MIN_RUNTIME_BYTES } from './headroom.ts';

const MEBIBYTE = 1_048_576;
/** Such a heap has 358 MiB left when it is full of data, which holds the most that one request takes. */
const RECOMMENDED_MEBIBYTES = 1_024;
const HEAP_STEP_MEBIBYTES = 64;
/**
 * V8 limits the pages of the heap, which are about 3 MiB larger than the objects in them even in a small heap. Once no
 * page can be added, it may collect garbage forever instead of aborting. So a node with less than this free is at risk.
 */
const MIN_FREE_BYTES = 7 * MEBIBYTE;
/** A tiny heap keeps only this fraction free, so that the data of a full node still opens. */
const MAX_FREE_RATIO = 0.15;

export class HeapTooSmallError extends Error {
  constructor(heap: Heap, stateBytes: number) {
    super(`the data of this node does not fit in ${describeShortage(heap, stateBytes)}`);
    this.name = 'HeapTooSmallError';
  }
}

/** `stateBytes`: an estimate for everything that the node has to hold. The advice leaves room for new writes. */
function describeShortage({ capacityBytes }: Heap, stateBytes: number): string {
  const neededMebibytes = Math.max(stateBytes, capacityBytes) / FULL_MEMORY_RATIO / MEBIBYTE;
  const advice = Math.ceil(neededMebibytes / HEAP_STEP_MEBIBYTES) * HEAP_STEP_MEBIBYTES;
  return (
    `its heap of ${Math.round(capacityBytes / MEBIBYTE)} MiB. Nothing is lost: it needs about ${advice} MiB, ` +
    `so start it with NODE_OPTIONS=--max-old-space-size=${advice}`
  );
}

/**
 * Whether only the margin of the heap is left. See `Heap.exceeds` for the cost. `isAdmissible`: a leader with this
 * heap would have admitted the state, so it grows no further than the peak that the leader planned for.
 */
export function isAboutToAbort(heap: Heap, isAdmissible = false): boolean {
  return heap.exceeds?.(heap.capacityBytes - marginBytesOf(heap, isAdmissible)) === true;
}

/** The most that is still free once `isAboutToAbort` holds. */
export function marginBytesOf({ capacityBytes }: Heap, isAdmissible = false): number {
  const minFreeBytes = isAdmissible ? 0 : Math.min(MIN_FREE_BYTES, MAX_FREE_RATIO * capacityBytes);
  return Math.max((1 - LIMIT_RATIO) * capacityBytes, minFreeBytes);
}

/**
 * For a snapshot that needs that margin too. Throws if its estimated size exceeds the heap. Otherwise the node tries.
 */
export function admitWithoutMargin(heap: Heap, stateBytes: number): void {
  if (stateBytes + MIN_RUNTIME_BYTES > heap.capacityBytes) throw new HeapTooSmallError(heap, stateBytes);
  warnOfTightHeap(heap, stateBytes);
}

/** Whether a state of this estimated size would leave less than the margin free. */
export function needsMargin(heap: Heap, stateBytes: number): boolean {
  return stateBytes + MIN_RUNTIME_BYTES > heap.capacityBytes - marginBytesOf(heap);
}

/** Warns, and returns true, if the data takes more than half of a heap that is smaller than recommended. */
export function warnIfHeapIsSmall({ capacityBytes }: Heap, stateBytes: number): boolean {
  const mebibytes = Math.round(capacityBytes / MEBIBYTE);
  if (mebibytes >= RECOMMENDED_MEBIBYTES || stateBytes <= capacityBytes / 2) return false;
  const message =
    `the data of this node takes more than half of its heap of ${mebibytes} MiB, so an extreme burst of requests ` +
    'could end the process. No acknowledged write would be lost. ' +
    `Raise --max-old-space-size in NODE_OPTIONS to the recommended ${RECOMMENDED_MEBIBYTES} or more`;
  emitEvent({ event: 'memory', level: 'warn', message });
  return true;
}

/** Gives the advice before the node goes on, since V8 may abort it. */
export function warnOfTightHeap(heap: Heap, stateBytes: number): void {
  const message = `the data of this node may not fit in ${describeShortage(heap, stateBytes)}`;
  emitEvent({ event: 'memory', level: 'warn', message });
}
