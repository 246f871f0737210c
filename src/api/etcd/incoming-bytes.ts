export const EMPTY_BUFFER = Buffer.alloc(0);

/**
 * Buffers an incomplete message. The bytes are copied, since a slice would retain its whole chunk. The buffer
 * doubles, so the cost stays linear however fragmented the message is.
 */
export class IncomingBytes {
  #buffer: Buffer = EMPTY_BUFFER;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Returns the buffered bytes followed by `bytes`. */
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

  /** Buffers the unconsumed tail of `append`'s result. It is copied, as decoded messages may share the old buffer. */
  keepRemainder(bytes: Buffer, consumed: number): void {
    if (consumed === 0 && this.#size > 0) return;
    this.#buffer = consumed === bytes.length ? EMPTY_BUFFER : Buffer.from(bytes.subarray(consumed));
    this.#size = this.#buffer.length;
  }
}
