import { IDS, type Numbers, RENAMINGS } from './equality.ts';

/** For each renaming, the position to which it moves each node. */
const POSITIONS = RENAMINGS.map(names => names.map(name => IDS.indexOf(name)));

/**
 * A set of states, in which the renamings of a state count as one. It is a hash table of rows of integers, with linear
 * probing. A `Set` of strings would take several times the memory, and holds at most 2^24 of them.
 */
export class StateSet {
  size = 0;
  readonly #width: number;
  /** A free slot starts with 0. */
  #slots: Int32Array;
  #row: Int32Array;
  #smallestRow: Int32Array;

  constructor(width: number) {
    this.#width = width;
    this.#slots = new Int32Array(1_024 * width);
    this.#row = new Int32Array(width);
    this.#smallestRow = new Int32Array(width);
  }

  /** Adds a state of `width` parts, the first of which are its nodes. Returns whether it is new. */
  add(parts: readonly { readonly numbers: Numbers }[]): boolean {
    for (let renaming = 0; renaming < POSITIONS.length; renaming += 1) {
      const positions = POSITIONS[renaming] ?? [];
      for (let at = 0; at < parts.length; at += 1)
        this.#row[at < IDS.length ? (positions[at] ?? 0) : at] = parts[at]?.numbers[renaming] ?? 0;
      if (renaming === 0 || compare(this.#row, this.#smallestRow, 0) < 0)
        [this.#row, this.#smallestRow] = [this.#smallestRow, this.#row];
    }
    if (!this.#insert(this.#smallestRow)) return false;
    this.size += 1;
    if (2 * this.size * this.#width > this.#slots.length) this.#grow();
    return true;
  }

  #insert(row: Int32Array): boolean {
    const slots = this.#slots;
    let hash = 0;
    for (let at = 0; at < row.length; at += 1)
      hash = Math.imul(hash ^ (hash >>> 15) ^ (row[at] ?? 0), 0x9e3779b1);
    let start = ((hash ^ (hash >>> 15)) & (slots.length / row.length - 1)) * row.length;
    for (; slots[start] !== 0; start = (start + row.length) % slots.length)
      if (compare(row, slots, start) === 0) return false;
    slots.set(row, start);
    return true;
  }

  #grow(): void {
    const old = this.#slots;
    this.#slots = new Int32Array(2 * old.length);
    for (let start = 0; start < old.length; start += this.#width)
      if (old[start] !== 0) this.#insert(old.subarray(start, start + this.#width));
  }
}

function compare(row: Int32Array, rows: Int32Array, start: number): number {
  for (let at = 0; at < row.length; at += 1) {
    const difference = (row[at] ?? 0) - (rows[start + at] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}
