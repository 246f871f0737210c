import { copyOutsidePool } from '../../memory/buffer-pool.ts';

export const EMPTY_BUFFER = Buffer.alloc(0);

/**
 * Buffers an incomplete message. The bytes are copied, since a slice would keep the whole received chunk or Node's
 * buffer pool in memory. The buffer doubles when it is full, so the cost stays linear however fragmented the message
 * is.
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
      const larger = Buffer.allocUnsafeSlow(2 * size);
      this.#buffer.copy(larger, 0, 0, this.#size);
      this.#buffer = larger;
    }
    bytes.copy(this.#buffer, this.#size);
    this.#size = size;
    return this.#buffer.subarray(0, size);
  }

  /**
   * Keeps the unconsumed end of `append`'s result. The consumed part is never overwritten, since decoded messages may
   * point into it.
   */
  keepRemainder(bytes: Buffer, consumed: number): void {
    const size = bytes.length - consumed;
    if (size === 0) this.#buffer = EMPTY_BUFFER;
    // Keep the buffer while the remainder fills a quarter of it. Copying after every message would take quadratic time.
    else if (this.#size > 0 && (consumed === 0 || 4 * size >= bytes.buffer.byteLength))
      this.#buffer = this.#buffer.subarray(consumed);
    else this.#buffer = copyOutsidePool(bytes.subarray(consumed));
    this.#size = size;
  }
}
