/** A write whose validation has made no step for this long was dropped. */
const WRITE_TIMEOUT_MS = 1_000;

/**
 * The validations that are paused between two time slices, each of which may hold a parsed value. Reads and writes each
 * limit their own number. They share one heap, so neither may start in the room that the other has taken. Whichever waits
 * first goes next, so that a stream of one kind cannot starve the other.
 */
export class PausedValidations {
  readonly #maxCount: () => number;
  #readCount = 0;
  /** No write may start meanwhile, or a stream of writes would take the room each time it becomes free. */
  #isReadWaiting = false;
  /** The writes that are paused or go next, with the time at which `expire` first saw their last step. */
  readonly #writes = new Map<object, number | undefined>();
  readonly #waiters = new Set<() => void>();

  constructor(maxCount: () => number) {
    this.#maxCount = maxCount;
  }

  get hasRoom(): boolean {
    return this.#readCount + this.#writes.size < this.#maxCount();
  }

  get mayStartRead(): boolean {
    return this.#writes.size === 0 || this.hasRoom;
  }

  mayStartWrite(write: object): boolean {
    if (this.#writes.has(write))
      return this.#readCount === 0 || this.#readCount + this.#writes.size <= this.#maxCount();
    return !this.#isReadWaiting && (this.#readCount === 0 || this.hasRoom);
  }

  /** Calls a function once, when the next validation ends. Keeps the room for the write, unless a read waits for it. */
  awaitRoomForWrite(write: object, waiter: () => void): void {
    if (!this.#isReadWaiting) this.pauseWrite(write);
    this.#waiters.add(waiter);
  }

  /** Calls a function once, when the next validation ends. Keeps the room for a read until the next `setReadCount`. */
  awaitRoomForRead(waiter: () => void): void {
    this.#isReadWaiting = true;
    this.#waiters.add(waiter);
  }

  setReadCount(count: number): void {
    const mayHaveRoom = count < this.#readCount || this.#isReadWaiting;
    this.#readCount = count;
    this.#isReadWaiting = false;
    if (mayHaveRoom) this.#wake();
  }

  pauseWrite(write: object): void {
    this.#writes.set(write, undefined);
  }

  endWrite(write: object): void {
    if (this.#writes.delete(write)) this.#wake();
  }

  expire(now: number): void {
    for (const [write, pausedAt] of this.#writes) {
      if (pausedAt === undefined) this.#writes.set(write, now);
      else if (now - pausedAt > WRITE_TIMEOUT_MS) this.endWrite(write);
    }
  }

  #wake(): void {
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    for (const waiter of waiters) waiter();
  }
}
