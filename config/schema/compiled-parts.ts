import { hasRoom } from '../../src/ports/room.ts';

/** The heap is checked each time that the parts have grown by this much. */
const CHECK_INTERVAL_BYTES = 2_000_000;

let growthCount = 0;

/** Changes whenever the parts of any schema grow. */
export function compiledPartsVersion(): number {
  return growthCount;
}

/**
 * Accounts for the memory of what a schema compiles lazily: assertions, patterns and shapes. These can be thousands of
 * times larger than their text, so one validation could fill the heap before the node evicts the schema. When the heap
 * is short, all parts are dropped, and recompiled on demand.
 */
export class CompiledParts {
  #bytes = 0;
  #checkedBytes = 0;
  #drops: (() => void)[] = [];

  get bytes(): number {
    return this.#bytes;
  }

  /** Counts a new part, which `drop` frees. This may first drop all earlier parts. */
  add(bytes: number, drop: () => void): void {
    if (this.#bytes + bytes - this.#checkedBytes >= CHECK_INTERVAL_BYTES) {
      if (!hasRoom(CHECK_INTERVAL_BYTES)) this.#dropAll();
      this.#checkedBytes = this.#bytes;
    }
    this.#bytes += bytes;
    this.#drops.push(drop);
    growthCount += 1;
  }

  #dropAll(): void {
    for (const drop of this.#drops) drop();
    this.#drops = [];
    this.#bytes = 0;
  }
}
