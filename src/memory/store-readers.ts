import type { Heap } from '../ports/memory.ts';

/** A heap that has grown by less than this since the first reader started is not short because of the readers. */
const MIN_GROWTH_BYTES = 4_000_000;

/**
 * The backups and long reads in progress. Each has a copy of the store, which keeps alive whatever later entries replace.
 * No account sums that, and renewals and removals cannot be refused. So the readers give way when the heap runs out.
 */
export class StoreReaders {
  readonly #heap: Heap;
  readonly #usedBytes: () => number;
  readonly #cancellers = new Set<() => void>();
  #initialBytes = 0;

  /** `usedBytes` estimates the heap in use, without garbage. */
  constructor(heap: Heap, usedBytes: () => number) {
    this.#heap = heap;
    this.#usedBytes = usedBytes;
  }

  /** `cancel` must drop the copy, and fail the request. */
  add(cancel: () => void): void {
    if (this.#cancellers.size === 0) this.#initialBytes = this.#usedBytes();
    this.#cancellers.add(cancel);
  }

  delete(cancel: () => void): void {
    this.#cancellers.delete(cancel);
  }

  /** Cancels all readers if a collection leaves less than this free. It cannot tell which of them holds the memory. */
  cancelIfShort(minFreeBytes: number): void {
    if (this.#cancellers.size === 0) return;
    const maxBytes = Math.max(this.#heap.capacityBytes - minFreeBytes, this.#initialBytes + MIN_GROWTH_BYTES);
    if (this.#heap.exceeds?.(maxBytes) !== true) return;
    const cancellers = [...this.#cancellers];
    this.#cancellers.clear();
    for (const cancel of cancellers) cancel();
  }
}
