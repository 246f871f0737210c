/** A set that usually has one item, and then takes a fifth of the memory of a `Set`. */
export class SmallSet<Item extends object> implements Iterable<Item> {
  #only: Item | undefined;
  /** Takes over from `#only` for good when a second item is added. */
  #items: Set<Item> | undefined;

  get size(): number {
    return this.#items?.size ?? (this.#only === undefined ? 0 : 1);
  }

  add(item: Item): void {
    if (this.#items !== undefined) this.#items.add(item);
    else if (this.#only === undefined) this.#only = item;
    else {
      this.#items = new Set([this.#only, item]);
      this.#only = undefined;
    }
  }

  delete(item: Item): void {
    this.#items?.delete(item);
    if (this.#only === item) this.#only = undefined;
  }

  /** Unlike that of a `Set`, an iteration may miss the items that are added during it. */
  [Symbol.iterator](): Iterator<Item> {
    return this.#items?.values() ?? (this.#only === undefined ? [] : [this.#only]).values();
  }
}
