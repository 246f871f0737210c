import { IntTable } from './int-table.ts';

/** What an entry of a `Map` takes besides its key, in characters. */
const ENTRY_CHARACTERS = 24;
/** The first 96 bits of a SHA-256 identify a string. `next` is the next row of the same bucket, plus one. */
const ROW = { first: 0, second: 1, third: 2, value: 3, next: 4 } as const;
const INITIAL_BUCKETS = 1_024;

type Digest = readonly [number, number, number];

/**
 * A map from strings to 32-bit integers that takes a bounded part of V8's heap. The first strings are kept in a `Map`,
 * which is fast. Of the others it keeps only a digest, outside the heap, so the strings cannot be listed.
 */
export class TextIndex {
  readonly #onHeap = new Map<string, number>();
  #freeCharacters: number;
  #digests: DigestTable | undefined;

  constructor(maxHeapCharacters: number) {
    this.#freeCharacters = maxHeapCharacters;
  }

  get(text: string): number | undefined {
    return this.#onHeap.get(text) ?? this.#digests?.get(text);
  }

  set(text: string, value: number): void {
    if (!this.#onHeap.has(text)) {
      this.#freeCharacters -= ENTRY_CHARACTERS + text.length;
      if (this.#freeCharacters < 0) {
        this.#digests ??= new DigestTable();
        this.#digests.set(text, value);
        return;
      }
    }
    this.#onHeap.set(text, value);
  }

  /** Uses the map as a set. Returns false if it already had the string. */
  add(text: string): boolean {
    if (this.has(text)) return false;
    this.set(text, 0);
    return true;
  }

  has(text: string): boolean {
    return this.get(text) !== undefined;
  }
}

/** A hash table with chaining. */
class DigestTable {
  readonly #rows = new IntTable(ROW);
  /** The first row of each bucket, plus one. The length is a power of two. */
  #buckets = new Int32Array(INITIAL_BUCKETS);
  /** A `set` usually follows a `get` of the same string. */
  #last: { readonly text: string; readonly digest: Digest } | undefined;

  get(text: string): number | undefined {
    const row = this.#find(this.#digestOf(text));
    return row === undefined ? undefined : this.#rows.get(row, ROW.value);
  }

  set(text: string, value: number): void {
    const digest = this.#digestOf(text);
    this.#rows.set(this.#find(digest) ?? this.#insert(digest), ROW.value, value);
  }

  #digestOf(text: string): Digest {
    if (this.#last?.text !== text) {
      // Loaded on demand, to keep the start of the CLI fast. UTF-8 would make all unpaired surrogates equal.
      const bytes = process
        .getBuiltinModule('node:crypto')
        .hash('sha256', Buffer.from(text, 'utf16le'), 'binary');
      this.#last = { text, digest: [wordAt(bytes, 0), wordAt(bytes, 4), wordAt(bytes, 8)] };
    }
    return this.#last.digest;
  }

  #find([first, second, third]: Digest): number | undefined {
    const rows = this.#rows;
    const head = this.#buckets[first & (this.#buckets.length - 1)] as number;
    for (let row = head - 1; row >= 0; row = rows.get(row, ROW.next) - 1)
      if (
        rows.get(row, ROW.first) === first &&
        rows.get(row, ROW.second) === second &&
        rows.get(row, ROW.third) === third
      )
        return row;
    return undefined;
  }

  #insert([first, second, third]: Digest): number {
    const rows = this.#rows;
    if (rows.size === this.#buckets.length) {
      this.#buckets = new Int32Array(2 * rows.size);
      for (let row = 0; row < rows.size; row += 1) this.#link(row);
    }
    const row = rows.addRow();
    rows.set(row, ROW.first, first);
    rows.set(row, ROW.second, second);
    rows.set(row, ROW.third, third);
    this.#link(row);
    return row;
  }

  #link(row: number): void {
    const bucket = this.#rows.get(row, ROW.first) & (this.#buckets.length - 1);
    this.#rows.set(row, ROW.next, this.#buckets[bucket] as number);
    this.#buckets[bucket] = row + 1;
  }
}

/** Reads four bytes of a binary string. */
function wordAt(bytes: string, offset: number): number {
  let word = 0;
  for (let index = offset; index < offset + 4; index += 1) word = (word << 8) | bytes.charCodeAt(index);
  return word;
}
