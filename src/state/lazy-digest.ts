import { Digest, type Hash } from './digest.ts';

/** An item of a `LazyDigest`. The fields are for the digest alone. */
export interface LazyDigestItem {
  /** Computed when it is first read. */
  readonly hash: Hash;
  isCounted: boolean;
  isRemoved: boolean;
}

/** Items that wait at most. Until their hashes are computed, they may keep other objects in memory. */
const MAX_PENDING_ITEMS = 1_024;

/**
 * A digest of items that change often. It is read about once a second, or never on a node without others. Most items are gone
 * again by then, or have changed, and their hashes are never computed.
 */
export class LazyDigest {
  readonly #digest: Digest;
  /** Items that are not counted yet. One can be here several times, or be gone. */
  #pending: LazyDigestItem[] = [];

  /** With `from`, this is a copy. All items are counted then, so the copies can share them. */
  constructor(source?: LazyDigest) {
    this.#digest = new Digest(source?.value);
  }

  /** `isLarge`: the item takes much memory. So it is counted at once, since a waiting item stays in memory after its removal. */
  add(item: LazyDigestItem, isLarge = false): void {
    item.isCounted = isLarge;
    item.isRemoved = false;
    if (isLarge) this.#digest.toggle(item.hash);
    else if (this.#pending.push(item) === MAX_PENDING_ITEMS) this.#flush();
  }

  /** Removes an item. Before an item changes, it is removed, and then added again. */
  remove(item: LazyDigestItem): void {
    // A counted item may be shared with a copy, and stays as it is.
    if (item.isCounted) this.#digest.toggle(item.hash);
    else item.isRemoved = true;
  }

  /** The digest of all items. */
  get value(): Digest {
    this.#flush();
    return this.#digest;
  }

  #flush(): void {
    for (const item of this.#pending) {
      if (item.isCounted || item.isRemoved) continue;
      this.#digest.toggle(item.hash);
      item.isCounted = true;
    }
    this.#pending = [];
  }
}
