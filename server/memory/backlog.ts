import { CLIENT_STALLED_AFTER_MS, MAX_UNREAD_BYTES, MIN_PROGRESS_BYTES } from '../../src/wire/limits.ts';

/** The time for which the node has been running. It stands still while the process is paused or blocked. */
export interface RunTime {
  readonly elapsedMs: number;
}

/** Tracks the output that a client has not read yet, on a connection or on one call, to detect a stalled client. */
export class Backlog {
  readonly #time: RunTime;
  #unreadBytes = 0;
  #readAt = 0;
  #progressAt = 0;
  #bytesSinceProgress = 0;

  constructor(time: RunTime) {
    this.#time = time;
  }

  get unreadBytes(): number {
    return this.#unreadBytes;
  }

  get isFull(): boolean {
    return this.#unreadBytes >= MAX_UNREAD_BYTES;
  }

  /** How long output has been waiting since the client last read `MIN_PROGRESS_BYTES`, or all of its output. */
  get msWithoutProgress(): number {
    return this.#unreadBytes === 0 ? 0 : this.#time.elapsedMs - this.#progressAt;
  }

  /** Whether the client has stopped reading altogether. A client that only reads slowly is not stalled. */
  get isStalled(): boolean {
    return this.#unreadBytes > 0 && this.#time.elapsedMs - this.#readAt > CLIENT_STALLED_AFTER_MS;
  }

  /** Adds unread output; `bytes` is negative when the client has read. Returns true if `msWithoutProgress` resets. */
  protected count(bytes: number): boolean {
    const wasEmpty = this.#unreadBytes === 0;
    this.#unreadBytes += bytes;
    if (bytes < 0 || wasEmpty) this.#readAt = this.#time.elapsedMs;
    if (bytes < 0) this.#bytesSinceProgress -= bytes;
    if (!wasEmpty && this.#unreadBytes > 0 && this.#bytesSinceProgress < MIN_PROGRESS_BYTES) return false;
    this.#progressAt = this.#time.elapsedMs;
    this.#bytesSinceProgress = 0;
    return true;
  }
}
