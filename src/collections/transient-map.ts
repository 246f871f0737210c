/**
 * A map for short-lived items, such as pending requests, that may be deleted in any order.
 *
 * When a `Map` rehashes, its old table still refers to the items and to the new table. Once one table has reached V8's
 * old generation, all later tables and their items follow it there, and only a full garbage collection frees them. Here
 * the tables refer to slots, which `delete` empties.
 */
export class TransientMap<Item> {
  readonly #slots = new Map<number, { item: Item | undefined }>();
  #lastId = 0;

  get size(): number {
    return this.#slots.size;
  }

  get(id: number): Item | undefined {
    return this.#slots.get(id)?.item;
  }

  set(id: number, item: Item): void {
    this.#slots.set(id, { item });
  }

  /** For a caller without ids of its own: adds an item under a new id, and returns that. */
  add(item: Item): number {
    this.#lastId += 1;
    this.set(this.#lastId, item);
    return this.#lastId;
  }

  delete(id: number): void {
    const slot = this.#slots.get(id);
    if (slot === undefined) return;
    slot.item = undefined;
    this.#slots.delete(id);
  }

  clear(): void {
    this.#slots.clear();
  }

  /** Iterates in insertion order, skipping items that are deleted meanwhile. */
  *[Symbol.iterator](): Generator<[number, Item], void, void> {
    for (const [id, { item }] of this.#slots) yield [id, item as Item];
  }

  *values(): Generator<Item, void, void> {
    for (const { item } of this.#slots.values()) yield item as Item;
  }
}
