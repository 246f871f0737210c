/**
 * The key-value core that every stage shares: keys in byte order, and a revision that counts the writes.
 *
 * A write is any number of `put` and `deleteRange` calls followed by one `commit`, so all keys that it touches get the
 * same revision. Nothing here reads a clock or does I/O: two copies that apply the same writes stay equal.
 */
import type { LeaseId } from '../wire/fields.ts';
import { BTree, type Tree } from './b-tree.ts';
import { KeyOrder } from './key-order.ts';
import type { KeyRange } from './key-range.ts';

export interface Entry {
  readonly value: string;
  /** The revision that created the key. */
  readonly create: number;
  /** The revision that last wrote the key. */
  readonly mod: number;
  /** The number of writes since the key was created, starting at 1. */
  readonly version: number;
  /** From stage 6 on, a key can be attached to a lease, and is deleted when the lease expires. */
  readonly lease?: LeaseId;
}

/** The field order must never change: client sessions hash replies that contain entries. */
export function newEntry(
  value: string,
  create: number,
  mod: number,
  version: number,
  lease?: LeaseId,
): Entry {
  if (lease === undefined) return { value, create, mod, version };
  return { value, create, mod, version, lease };
}

/** What reads and conditions need. Both `Keyspace` and the state machine's `Store` provide it. */
export type KeyReader = Pick<Keyspace, 'rev' | 'nextRev' | 'get' | 'entries'>;

/** What the tree holds for a key. The state machine extends it with the entry's hash and owner. */
interface Slot {
  readonly entry: Entry;
}

const DELETE = { delete: true };
const DELETE_AND_STOP = { delete: true, break: true };

export class Keyspace<S extends Slot = Slot> {
  /** The revision of the last committed write; 0 before the first. */
  rev = 0;
  readonly order: KeyOrder;
  /** A B-tree, because `list` needs the keys in order. The state machine also edits it, to roll back and to restore. */
  tree: Tree<string, S>;

  constructor(order = new KeyOrder()) {
    this.order = order;
    this.tree = new BTree<string, S>(undefined, order.compare);
  }

  /** The revision that the write in progress will get. */
  get nextRev(): number {
    return this.rev + 1;
  }

  get size(): number {
    return this.tree.size;
  }

  get(key: string): Entry | undefined {
    return this.tree.get(key)?.entry;
  }

  /** Iterates in key order, starting at `from`. */
  *entries(from: string): Generator<[string, Entry]> {
    for (const [key, { entry }] of this.tree.entries(this.order.toBound(from))) yield [key, entry];
  }

  /** Converts the ends of a range to bounds that the tree's comparator orders correctly (see `KeyOrder.toBound`). */
  boundsOf({ from, to }: KeyRange): KeyRange {
    return { from: this.order.toBound(from), to: to === undefined ? to : this.order.toBound(to) };
  }

  *entriesInRange(range: KeyRange, isReversed = false): Generator<[string, Entry]> {
    const { from, to } = this.boundsOf(range);
    const { compare } = this.order;
    const iterator = isReversed ? this.tree.entriesReversed(to, undefined, true) : this.tree.entries(from);
    for (const [key, { entry }] of iterator) {
      if (isReversed ? compare(key, from) < 0 : to !== undefined && compare(key, to) >= 0) return;
      yield [key, entry];
    }
  }

  /** Creates or overwrites a key. A caller that extends `Slot` passes `toSlot`, which also sees the replaced slot. */
  put(
    key: string,
    value: string,
    lease?: LeaseId,
    toSlot: (entry: Entry, replaced?: S) => S = entry => ({ entry }) as S,
  ): Entry {
    const rev = this.nextRev;
    let entry: Entry | undefined;
    // Most writes overwrite a key, and `editRange` finds and replaces it in a single descent.
    this.tree.editRange(key, key, true, (_key, replaced) => {
      entry = newEntry(value, replaced.entry.create, rev, replaced.entry.version + 1, lease);
      return { value: toSlot(entry, replaced) };
    });
    if (entry === undefined) {
      entry = newEntry(value, rev, rev, 1, lease);
      this.order.registerKey(key);
      this.tree.set(key, toSlot(entry));
    }
    return entry;
  }

  /** Deletes up to `limit` keys from the start of a range, and returns their number. */
  deleteRange(
    range: KeyRange,
    limit = Number.POSITIVE_INFINITY,
    onDelete?: (key: string, slot: S) => void,
  ): number {
    const { from, to } = this.boundsOf(range);
    const lastKey = to ?? this.tree.maxKey();
    if (lastKey === undefined || this.order.compare(from, lastKey) > 0) return 0;
    let count = 0;
    this.tree.editRange(from, lastKey, to === undefined, (key, slot) => {
      onDelete?.(key, slot);
      count += 1;
      return count === limit ? DELETE_AND_STOP : DELETE;
    });
    return count;
  }

  /** Completes a write by advancing the revision. Callers skip this if the write changed nothing. */
  commit(): void {
    this.rev += 1;
  }

  /** An independent copy in O(1): the trees share their nodes until one of them is written. */
  clone(): Keyspace<S> {
    const copy = new Keyspace<S>(this.order);
    copy.tree = this.tree.clone();
    copy.rev = this.rev;
    return copy;
  }
}
