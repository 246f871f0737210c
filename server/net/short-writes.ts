import type { Socket } from 'node:net';

/** The heap that a queued write takes is small beside this many bytes. */
const MIN_LONG_WRITE_BYTES = 2_048;
const MAX_QUEUED_SHORT_WRITES = 8;

/**
 * Limits the short writes that queue up in the socket of a slow client. Each takes 200 bytes of heap, several times the
 * size of a watch event, and flow control counts only the bytes.
 */
export class ShortWrites {
  readonly #socket: Socket;
  readonly #onReady: () => void;
  /** The short writes that have been requested since the socket was last idle. */
  #requestCount = 0;
  #isWaiting = false;

  constructor(socket: Socket, onReady: () => void) {
    this.#socket = socket;
    this.#onReady = onReady;
  }

  /** Returns false if the caller should collect more output first. It then gets `onReady` once the socket catches up. */
  admit(size: number): boolean {
    if (size === 0 || size >= MIN_LONG_WRITE_BYTES || !this.#socket.writable) return true;
    this.#requestCount = this.#socket.writableLength === 0 ? 0 : this.#requestCount + 1;
    if (this.#requestCount <= MAX_QUEUED_SHORT_WRITES) return true;
    if (!this.#isWaiting) this.#waitForSocket();
    return false;
  }

  #waitForSocket(): void {
    this.#isWaiting = true;
    this.#socket.write('', () => {
      this.#isWaiting = false;
      this.#requestCount = 0;
      this.#onReady();
    });
  }
}
