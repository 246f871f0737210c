import { hasOutlineName } from '../../config/document/listing.ts';
import { BTree, type Tree } from '../../src/kv/b-tree.ts';
import type { KeyOrder } from '../../src/kv/key-order.ts';
import type { KeyRange } from '../../src/kv/key-range.ts';
import { countKeys } from './count-keys.ts';

/** An index of the keys that have the name of an outline, so that a range can leave them out of its count without a scan. */
export class OutlineKeys {
  readonly #order: KeyOrder;
  readonly #tree: Tree<string, undefined>;

  constructor(order: KeyOrder, source?: OutlineKeys) {
    this.#order = order;
    this.#tree =
      source === undefined ? new BTree<string, undefined>(undefined, order.compare) : source.#tree.clone();
  }

  get size(): number {
    return this.#tree.size;
  }

  /** Called for every key that is added to the store, or removed from it. */
  update(key: string, exists: boolean): void {
    if (!hasOutlineName(key)) return;
    if (exists) this.#tree.set(key, undefined);
    else this.#tree.delete(key);
  }

  /** A copy in O(1), on which `add` and `removeRange` can follow a write that the store has not applied. */
  clone(): OutlineKeys {
    return new OutlineKeys(this.#order, this);
  }

  add(key: string): void {
    this.#order.registerKey(key);
    this.update(key, true);
  }

  removeRange(range: KeyRange): void {
    const last = this.#tree.maxKey();
    if (last === undefined || this.count(range) === 0) return;
    const end = range.to === undefined ? last : this.#order.toBound(range.to);
    this.#tree.deleteRange(this.#order.toBound(range.from), end, range.to === undefined);
  }

  count(range: KeyRange): number {
    return countKeys(this.#tree, this.#order, range);
  }
}
