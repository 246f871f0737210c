/** A write whose validation has made no step for this long was dropped. */
const WRITE_TIMEOUT_MS = 1_000;

/**
 * The validations that are paused between two time slices, each of which may hold a parsed value. Reads and writes each
 * limit their own number. They share one heap, so neither may start in the room that the other has taken.
 */
export class PausedValidations {
  readonly #maxCount: () => number;
  #readCount = 0;
  /** No write may start meanwhile, or a stream of writes would take the room each time it becomes free. */
  #isReadWaiting = false;
  /** When `expire` first saw the last step of each write. */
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

  get mayStartWrite(): boolean {
    return !this.#isReadWaiting && (this.#readCount === 0 || this.hasRoom);
  }

  /** Calls a function once, when the next validation ends. */
  onceEnded(waiter: () => void): void {
    this.#waiters.add(waiter);
  }

  /** Like `onceEnded`, and keeps the room for a read until the next `setReadCount`. */
  awaitRoomForRead(waiter: () => void): void {
    this.#isReadWaiting = true;
    this.onceEnded(waiter);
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
