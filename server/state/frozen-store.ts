import { serializeStore } from './image.ts';
import { type Pin, Store } from './store.ts';

/** A copy of the store for a snapshot or a backup. Until its release, it keeps overwritten data in memory. */
export class FrozenStore implements Pin {
  readonly copy: Store;
  sharedKeyBytes: number;
  readonly #pins: Set<Pin>;

  constructor(store: Store) {
    this.copy = new Store(store);
    this.copy.history.dropExtension();
    this.copy.history.setWatchProgress(Number.POSITIVE_INFINITY);
    this.sharedKeyBytes = store.memory.keys;
    this.#pins = store.pins;
    this.#pins.add(this);
  }

  /** Also true once the store has been cleared for a snapshot from the leader. */
  get isReleased(): boolean {
    return !this.#pins.has(this);
  }

  release(): void {
    this.#pins.delete(this);
  }

  /** The records of `serializeStore`. Each revision is dropped once it has been read. */
  *records(includeAuditLog?: boolean): Generator<unknown> {
    for (const record of serializeStore(this.copy, includeAuditLog)) {
      const { revision } = record as { readonly revision?: number };
      if (revision !== undefined) this.copy.history.compactThrough(revision - 1);
      yield record;
    }
  }
}

/** The memory that only `FrozenStore` copies keep alive. They share most of it, so only the largest copy is counted. */
export function pinnedBytes(store: Store): number {
  let bytes = 0;
  for (const { copy, sharedKeyBytes } of store.pins) {
    const { keys, versions, history } = copy.memory;
    const sharedBytes =
      sharedKeyBytes +
      Math.min(versions, store.versions.bytes) +
      copy.history.bytesAfter(store.history.compacted);
    bytes = Math.max(bytes, keys + versions + history - sharedBytes);
  }
  return bytes;
}
