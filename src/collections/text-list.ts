import { IntTable } from './int-table.ts';

const TEXT = { end: 0 } as const;

/** A list of strings outside V8's heap. They are stored as UTF-16, which preserves unpaired surrogates. */
export class TextList {
  readonly #texts = new IntTable(TEXT);
  #bytes = Buffer.alloc(0);

  /** Appends a string, and returns its index. */
  push(text: string): number {
    const index = this.#texts.addRow();
    const start = this.#startOf(index);
    const end = start + 2 * text.length;
    if (end > this.#bytes.length) this.#bytes = Buffer.concat([this.#bytes], 2 * end);
    this.#bytes.write(text, start, 'utf16le');
    this.#texts.set(index, TEXT.end, end);
    return index;
  }

  /** A string, cut off after `maxLength` characters. */
  at(index: number, maxLength = Number.POSITIVE_INFINITY): string {
    const start = this.#startOf(index);
    const end = Math.min(this.#texts.get(index, TEXT.end), start + 2 * maxLength);
    return this.#bytes.toString('utf16le', start, end);
  }

  #startOf(index: number): number {
    return index === 0 ? 0 : this.#texts.get(index - 1, TEXT.end);
  }
}
