import type { Heap } from '../ports/memory.ts';

/** A heap that has grown by less than this since the first reader started is not short because of the readers. */
const MIN_GROWTH_BYTES = 4_000_000;

/**
 * The snapshot, backups and long reads in progress. Each has a copy of the store, which keeps alive whatever later entries
 * replace. No account sums that, and renewals and removals cannot be refused. So the readers act when the heap runs out.
 * A node that loads a snapshot is a reader too, since its roles and watches keep parts of the old state alive.
 */
export class StoreReaders {
  readonly #heap: Heap;
  readonly #usedBytes: () => number;
  readonly #listeners = new Set<() => void>();
  #initialBytes = 0;

  /** `usedBytes` estimates the heap in use, without garbage and without the copies of earlier readers. */
  constructor(heap: Heap, usedBytes: () => number) {
    this.#heap = heap;
    this.#usedBytes = usedBytes;
  }

  /** `onShortHeap` is called at most once. It must drop the reader's copy, or keep it from growing. */
  add(onShortHeap: () => void): void {
    if (this.#listeners.size === 0) this.#initialBytes = this.#usedBytes();
    this.#listeners.add(onShortHeap);
  }

  delete(onShortHeap: () => void): void {
    this.#listeners.delete(onShortHeap);
  }

  /** Notifies all readers if a collection leaves less than this free. It cannot tell which of them holds the memory. */
  notifyIfShort(minFreeBytes: number): void {
    if (this.#listeners.size === 0) return;
    const maxBytes = Math.max(this.#heap.capacityBytes - minFreeBytes, this.#initialBytes + MIN_GROWTH_BYTES);
    if (this.#heap.exceeds?.(maxBytes)) this.#notify();
  }

  /** Tells all readers that the heap has no room for their copies. The error of one may start the next of its pipeline. */
  notifyAll(): void {
    while (this.#listeners.size > 0) this.#notify();
  }

  #notify(): void {
    const listeners = [...this.#listeners];
    this.#listeners.clear();
    for (const listener of listeners) listener();
  }
}
