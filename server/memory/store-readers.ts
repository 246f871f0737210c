import { hasRoom } from '../../src/ports/room.ts';

/** No account charges the objects of a reader, so beyond this many a further one needs room. */
const ALWAYS_FITTING_READERS = 16;

/**
 * The snapshot, backups and long reads in progress. Each has a copy of the store, which keeps alive whatever later entries
 * replace. No account sums that, and renewals and removals cannot be refused. So the readers act when the heap runs out.
 * A node that loads a snapshot is a reader too, since its roles and watches keep parts of the old state alive.
 */
export class StoreReaders {
  readonly #listeners = new Set<() => void>();

  get hasRoomForAnother(): boolean {
    return this.#listeners.size < ALWAYS_FITTING_READERS || hasRoom();
  }

  /** `onShortHeap` is called at most once. It must drop the reader's copy, or keep it from growing. */
  add(onShortHeap: () => void): void {
    this.#listeners.add(onShortHeap);
  }

  delete(onShortHeap: () => void): void {
    this.#listeners.delete(onShortHeap);
  }

  /** Notifies all readers unless the heap has room for `bytes` more. It cannot tell which of them holds the memory. */
  notifyIfShort(bytes = 0): void {
    if (this.#listeners.size > 0 && !hasRoom(bytes)) this.#notify();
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
