const EMPTY_BUFFER = Buffer.alloc(0);

/**
 * The received bytes of a message that is not complete. They are copied, since a slice would keep everything that came with
 * it. The memory for them doubles when it is full, so a message in a million pieces takes little more than one in a few.
 */
export class IncomingBytes {
  #buffer: Buffer = EMPTY_BUFFER;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The bytes that were kept, and these behind them. */
  append(bytes: Buffer): Buffer {
    if (this.#size === 0) return bytes;
    const size = this.#size + bytes.length;
    if (size > this.#buffer.length) {
      const larger = Buffer.allocUnsafe(2 * size);
      this.#buffer.copy(larger, 0, 0, this.#size);
      this.#buffer = larger;
    }
    bytes.copy(this.#buffer, this.#size);
    this.#size = size;
    return this.#buffer.subarray(0, size);
  }

  /** Keeps what `with` has returned, except the first `used` bytes. Messages may still refer to those. */
  keepRemainder(bytes: Buffer, consumed: number): void {
    if (consumed === 0 && this.#size > 0) return;
    this.#buffer = consumed === bytes.length ? EMPTY_BUFFER : Buffer.from(bytes.subarray(consumed));
    this.#size = this.#buffer.length;
  }
}
