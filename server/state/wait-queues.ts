import { BTree, type Tree } from '../../src/kv/b-tree.ts';
import type { KeyOrder } from '../../src/kv/key-order.ts';
import type { KeyRange } from '../../src/kv/key-range.ts';
import { prefixEnd } from '../../src/wire/key-order.ts';
import { countBefore } from './count-keys.ts';

/** A key in the order of the index. With an empty `key`, it is a bound that precedes all keys of its revision. */
interface Position {
  readonly directory: string;
  readonly create: number;
  readonly key: string;
}

/** The keys to read from a queue: those created in these revisions, which are inclusive. */
export interface AgeSelection {
  readonly minCreate?: number | undefined;
  readonly maxCreate?: number | undefined;
  readonly desc?: boolean | undefined;
}

/**
 * An index of the keys that have a granted lease, by directory and create revision. The waiters for a lock or an
 * election are such keys, and each asks for the oldest one or for its own predecessor. Without the index, each of these
 * reads would scan the whole queue.
 */
export class WaitQueues {
  readonly #tree: Tree<Position, undefined>;

  constructor(order: KeyOrder, source?: WaitQueues) {
    const compare = (a: Position, b: Position) => {
      // Any order of the directories will do, since no read spans two.
      if (a.directory !== b.directory) return a.directory < b.directory ? -1 : 1;
      return a.create === b.create ? order.compare(a.key, b.key) : a.create - b.create;
    };
    this.#tree = source === undefined ? new BTree(undefined, compare) : source.#tree.clone();
  }

  get size(): number {
    return this.#tree.size;
  }

  add(key: string, create: number): void {
    this.#tree.set(positionOf(key, create), undefined);
  }

  /** Ignores a key that is not in the index. */
  delete(key: string, create: number): void {
    this.#tree.delete(positionOf(key, create));
  }

  /** The number of indexed keys directly in the directory that a range covers; 0 for any other range. */
  count({ from: directory, to }: KeyRange): number {
    if (!directory.endsWith('/') || to !== prefixEnd(directory)) return 0;
    const countOlder = (create: number) => countBefore(this.#tree, { directory, create, key: '' });
    return countOlder(Number.POSITIVE_INFINITY) - countOlder(0);
  }

  /** Iterates by create revision. In both directions, the keys of one revision are in key order, as after a stable sort. */
  *keysByAge(directory: string, selection: AgeSelection): Generator<string> {
    const { minCreate = 0, maxCreate = Number.POSITIVE_INFINITY, desc = false } = selection;
    if (!desc) return yield* this.#oldestFirst(directory, minCreate, maxCreate);
    const newestBefore = (create: number) => this.#tree.nextLowerKey({ directory, create, key: '' });
    let newest = newestBefore(maxCreate + 1);
    for (
      ;
      newest?.directory === directory && newest.create >= minCreate;
      newest = newestBefore(newest.create)
    )
      yield* this.#oldestFirst(directory, newest.create, newest.create);
  }

  *#oldestFirst(directory: string, minCreate: number, maxCreate: number): Generator<string> {
    for (const position of this.#tree.keys({ directory, create: minCreate, key: '' })) {
      if (position.directory !== directory || position.create > maxCreate) return;
      yield position.key;
    }
  }
}

function positionOf(key: string, create: number): Position {
  return { directory: key.slice(0, key.lastIndexOf('/') + 1), create, key };
}
