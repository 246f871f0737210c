const MIN_EMPTY_SLOTS_TO_COMPACT = 4_096;

/**
 * A queue that doubles as a map for consecutive indexes that are deleted roughly in order. A `Map` would rehash
 * constantly, and its old tables would keep their items alive until a full garbage collection. That cost a third of a
 * busy leader's time, and a quarter of a busy client's.
 */
export class IndexedQueue<Item> {
  #items: (Item | undefined)[] = [];
  /** The slot of the first item, and the index of slot 0. */
  #head = 0;
  #baseIndex = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get first(): Item | undefined {
    return this.#items[this.#head];
  }

  get firstIndex(): number {
    return this.#baseIndex + this.#head;
  }

  get(index: number): Item | undefined {
    // V8 looks up a negative index as a property name, and then stays on a slow path for all others.
    const slot = index - this.#baseIndex;
    return slot >= 0 && slot < this.#items.length ? this.#items[slot] : undefined;
  }

  set(index: number, item: Item): void {
    if (this.#size === 0) this.#reset(index);
    const slot = index - this.#baseIndex;
    if (slot === this.#items.length) {
      this.#items.push(item);
      this.#size += 1;
    } else this.#insert(index, item);
  }

  #insert(index: number, item: Item): void {
    const slot = index - this.#baseIndex;
    if (slot < this.#head) {
      this.#items = [...new Array<undefined>(Math.max(0, -slot)), ...this.#items];
      this.#baseIndex = Math.min(this.#baseIndex, index);
      this.#head = index - this.#baseIndex;
    }
    while (this.#items.length < index - this.#baseIndex) this.#items.push(undefined);
    if (this.get(index) === undefined) this.#size += 1;
    this.#items[index - this.#baseIndex] = item;
  }

  /** Adds an item at the next index. */
  push(item: Item): void {
    this.#items.push(item);
    this.#size += 1;
  }

  delete(index: number): void {
    const items = this.#items;
    const slot = index - this.#baseIndex;
    if (items[slot] === undefined) return;
    items[slot] = undefined;
    this.#size -= 1;
    if (this.#size === 0) {
      this.#reset(index + 1);
      return;
    }
    while (items[this.#head] === undefined) this.#head += 1;
    // Compacting only when half is empty keeps deletion amortised O(1).
    if (this.#head < MIN_EMPTY_SLOTS_TO_COMPACT || this.#head * 2 < items.length) return;
    items.splice(0, this.#head);
    this.#baseIndex += this.#head;
    this.#head = 0;
  }

  shift(): Item | undefined {
    const item = this.first;
    this.delete(this.firstIndex);
    return item;
  }

  clear(): void {
    this.#size = 0;
    this.#reset(0);
  }

  /** Iterates in index order, skipping items that are deleted meanwhile. */
  *[Symbol.iterator](): Generator<[number, Item], void, void> {
    const end = this.#baseIndex + this.#items.length;
    for (let index = this.firstIndex; index < end; index += 1) {
      const item = this.get(index);
      if (item !== undefined) yield [index, item];
    }
  }

  *values(): Generator<Item, void, void> {
    for (const [, item] of this) yield item;
  }

  #reset(baseIndex: number): void {
    this.#items.length = 0;
    this.#head = 0;
    this.#baseIndex = baseIndex;
  }
}
