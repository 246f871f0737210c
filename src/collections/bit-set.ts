/** V8 stores integers of this many bits without allocating. */
const BITS_PER_WORD = 30;

/** A set of non-negative integers, which takes about one bit for each integer up to its largest. */
export class BitSet {
  readonly #words: number[] = [];

  has(item: number): boolean {
    const word = this.#words[Math.floor(item / BITS_PER_WORD)] ?? 0;
    return (word & (1 << (item % BITS_PER_WORD))) !== 0;
  }

  add(item: number): void {
    this.#addBits(Math.floor(item / BITS_PER_WORD), 1 << (item % BITS_PER_WORD));
  }

  addAll(other: BitSet): void {
    for (const [index, word] of other.#words.entries()) this.#addBits(index, word);
  }

  #addBits(index: number, bits: number): void {
    const words = this.#words;
    while (words.length <= index) words.push(0);
    words[index] = (words[index] as number) | bits;
  }
}
