import { PREFIX_LENGTH, writeChecksum } from './checksum.ts';

const NEWLINE = 0x0a;
const MAX_BYTES_PER_CODE_UNIT = 3;
/** A larger buffer, which only a long record needs, is not reused. */
const MAX_RETAINED_BYTES = 2_097_152;

/**
 * Collects records as bytes. Each is converted to UTF-8 once, whereas a string is converted again for each checksum and
 * each write.
 */
export class RecordBuffer {
  #buffer = Buffer.alloc(0);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The records with their newlines. They are valid until the next `add`. */
  get bytes(): Buffer {
    return this.#buffer.subarray(0, this.#size);
  }

  add(json: string): void {
    const start = this.#size;
    this.#growTo(start + PREFIX_LENGTH + json.length * MAX_BYTES_PER_CODE_UNIT + 1);
    const end = start + PREFIX_LENGTH + this.#buffer.write(json, start + PREFIX_LENGTH);
    writeChecksum(this.#buffer, start, end);
    this.#buffer[end] = NEWLINE;
    this.#size = end + 1;
  }

  #growTo(size: number): void {
    if (size <= this.#buffer.length) return;
    const larger = Buffer.allocUnsafeSlow(Math.max(size, 2 * this.#buffer.length));
    larger.set(this.bytes);
    this.#buffer = larger;
  }

  clear(): void {
    this.#size = 0;
    if (this.#buffer.length > MAX_RETAINED_BYTES) this.#buffer = Buffer.alloc(0);
  }
}
