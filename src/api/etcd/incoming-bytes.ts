const NOTHING = Buffer.alloc(0);

/**
 * The received bytes of a message that is not complete. They are copied, since a slice would keep everything that came with
 * it. The memory for them doubles when it is full, so a message in a million pieces takes little more than one in a few.
 */
export class IncomingBytes {
  #memory: Buffer = NOTHING;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The bytes that were kept, and these behind them. */
  with(bytes: Buffer): Buffer {
    if (this.#size === 0) return bytes;
    const size = this.#size + bytes.length;
    if (size > this.#memory.length) {
      const larger = Buffer.allocUnsafe(2 * size);
      this.#memory.copy(larger, 0, 0, this.#size);
      this.#memory = larger;
    }
    bytes.copy(this.#memory, this.#size);
    this.#size = size;
    return this.#memory.subarray(0, size);
  }

  /** Keeps what `with` has returned, except the first `used` bytes. Messages may still refer to those. */
  keep(bytes: Buffer, used: number): void {
    if (used === 0 && this.#size > 0) return;
    this.#memory = used === bytes.length ? NOTHING : Buffer.from(bytes.subarray(used));
    this.#size = this.#memory.length;
  }
}
