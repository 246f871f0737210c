import { Digest, type Hash } from './digest.ts';

/** Only the digest may modify `isInDigest` and `isRemoved`. */
export interface LazyDigestItem {
  /** Computed when it is first read. */
  readonly hash: Hash;
  isInDigest: boolean;
  isRemoved: boolean;
}

/** Limits memory use: a pending item keeps the objects that it references alive until it is hashed. */
const MAX_PENDING_ITEMS = 1_024;

/**
 * A digest that defers hashing until its value is read, which happens about once a second, or never in a single-node
 * cluster. By then most items have been removed or modified, so their hashes are never computed.
 */
export class LazyDigest {
  readonly #digest: Digest;
  /** Items that are not hashed yet. May contain duplicates and removed items. */
  #pending: LazyDigestItem[] = [];

  /** Copying flushes `source`, so that both copies can share its items. */
  constructor(source?: LazyDigest) {
    this.#digest = new Digest(source?.value);
  }

  /** A large item is hashed at once, since a pending item stays in memory even after its removal. */
  add(item: LazyDigestItem, isLarge = false): void {
    item.isInDigest = isLarge;
    item.isRemoved = false;
    if (isLarge) this.#digest.toggle(item.hash);
    else if (this.#pending.push(item) === MAX_PENDING_ITEMS) this.#flush();
  }

  /** To modify an item, remove it first and add it again afterwards. */
  remove(item: LazyDigestItem): void {
    // Once an item is in the digest, a copy of the digest may share it, so its flags must not change.
    if (item.isInDigest) this.#digest.toggle(item.hash);
    else item.isRemoved = true;
  }

  get value(): Digest {
    this.#flush();
    return this.#digest;
  }

  #flush(): void {
    for (const item of this.#pending) {
      if (item.isInDigest || item.isRemoved) continue;
      this.#digest.toggle(item.hash);
      item.isInDigest = true;
    }
    this.#pending = [];
  }
}
