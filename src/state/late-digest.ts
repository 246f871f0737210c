import { Digest, type Hash } from './digest.ts';

/** An item of a `LateDigest`. The fields are for the digest alone. */
export interface LateItem {
  /** Computed when it is first read. */
  readonly hash: Hash;
  isCounted: boolean;
  isGone: boolean;
}

/** Items that wait at most. Until their hashes are computed, they may keep other objects in memory. */
const MOST_WAITING = 1_024;

/**
 * A digest of items that change often. It is read about once a second, or never on a node without others. Most items are gone
 * again by then, or have changed, and their hashes are never computed.
 */
export class LateDigest {
  readonly #counted: Digest;
  /** Items that are not counted yet. One can be here several times, or be gone. */
  #waiting: LateItem[] = [];

  /** With `from`, this is a copy. All items are counted then, so the copies can share them. */
  constructor(from?: LateDigest) {
    this.#counted = new Digest(from?.whole);
  }

  /** `isLarge`: the item takes much memory. So it is counted at once, since a waiting item stays in memory after its removal. */
  add(item: LateItem, isLarge = false): void {
    item.isCounted = isLarge;
    item.isGone = false;
    if (isLarge) this.#counted.toggle(item.hash);
    else if (this.#waiting.push(item) === MOST_WAITING) this.#count();
  }

  /** Removes an item. Before an item changes, it is removed, and then added again. */
  remove(item: LateItem): void {
    // A counted item may be shared with a copy, and stays as it is.
    if (item.isCounted) this.#counted.toggle(item.hash);
    else item.isGone = true;
  }

  /** The digest of all items. */
  get whole(): Digest {
    this.#count();
    return this.#counted;
  }

  #count(): void {
    for (const item of this.#waiting) {
      if (item.isCounted || item.isGone) continue;
      this.#counted.toggle(item.hash);
      item.isCounted = true;
    }
    this.#waiting = [];
  }
}
