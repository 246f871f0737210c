/*
 * V8 aborts a process that exhausts its heap. Node's default heap fits any file within the size limit, but a
 * container's may not.
 */
import { getHeapStatistics } from 'node:v8';
import { heapCapacity } from '../../server/memory/heap.ts';
import { SettingsError } from './tree.ts';

/** The rest of the heap is for the program, and for the data that it derives from the file. */
const USABLE_HEAP_RATIO = 0.7;
/** This share of V8's limit is always available. The exact capacity needs a worker thread to measure. */
const CERTAIN_HEAP_RATIO = 0.125;

export function surelyFitsInHeap(bytes: number): boolean {
  return bytes <= getHeapStatistics().heap_size_limit * CERTAIN_HEAP_RATIO;
}

/** Throws a `SettingsError` if reading a file would take more bytes than the heap has. */
export function checkHeapLimit(bytes: number): void {
  if (surelyFitsInHeap(bytes) || bytes <= heapCapacity() * USABLE_HEAP_RATIO) return;
  // With a margin, since a later step of reading may need a little more.
  const [limit, needed] = [heapCapacity(), 2 * bytes].map(size => Math.ceil(size / 2 ** 20));
  throw new SettingsError(
    `it has too many values for the heap limit of ${limit} MiB; set NODE_OPTIONS=--max-old-space-size=${needed}, or split it`,
  );
}
