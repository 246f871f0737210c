// biome-ignore lint/style/noRestrictedImports: what it reads is code, as an import does
import { createRequire } from 'node:module';
import { compareLeases, type LeaseId } from '../wire/fields.ts';

/**
 * The package is CommonJS, and exports its class as `default`. It is loaded with `require`, because `import` would first
 * search its 74 kB for the names of its exports. That takes about 15 ms of a start.
 */
export const {
  default: BTree,
  BNode: Leaf,
  BNodeInternal: Branch,
} = createRequire(import.meta.url)('sorted-btree') as typeof import('sorted-btree') & NodeTypes;

/** Keys in order with their values. A clone is O(1), because clones share what neither has changed. */
export type Tree<Key, Value> = InstanceType<typeof BTree<Key, Value>>;

/** The nodes of a tree, which the package exports without their types. */
interface NodeTypes {
  readonly BNode: new (keys: readonly unknown[], values: readonly unknown[]) => TreeNode;
  readonly BNodeInternal: new (children: readonly TreeNode[], size: number) => TreeNode;
}

interface TreeNode {
  size(): number;
}

/** The most keys of a leaf, and the most children of a branch: the default of the package. */
const MAX_NODE_SIZE = 32;

/**
 * Builds a tree from keys that come in order. It makes whole leaves, which takes a tenth of the time of `set` for each
 * key.
 */
export class TreeBuilder<Key, Value> {
  readonly #compare: (a: Key, b: Key) => number;
  readonly #leaves: TreeNode[] = [];
  #keys: Key[] = [];
  #values: Value[] = [];
  #lastKey: Key | undefined;

  constructor(compare: (a: Key, b: Key) => number) {
    this.#compare = compare;
  }

  /** Adds the next key. Returns false, and ignores the key, if it does not come after the one before. */
  add(key: Key, value: Value): boolean {
    if (this.#lastKey !== undefined && this.#compare(this.#lastKey, key) >= 0) return false;
    this.#lastKey = key;
    this.#keys.push(key);
    this.#values.push(value);
    if (this.#keys.length === MAX_NODE_SIZE) this.#flushLeaf();
    return true;
  }

  #flushLeaf(): void {
    this.#leaves.push(new Leaf(this.#keys, this.#values));
    this.#keys = [];
    this.#values = [];
  }

  /** The tree with all keys. The builder must not be used afterwards. */
  finish(): Tree<Key, Value> {
    if (this.#keys.length > 0) this.#flushLeaf();
    let level = this.#leaves;
    while (level.length > 1) level = buildParentLevel(level);
    const tree = new BTree<Key, Value>(undefined, this.#compare, MAX_NODE_SIZE);
    const [root] = level;
    if (root !== undefined) Object.assign(tree, { _root: root });
    return tree;
  }
}

/** The nodes of the next level, each with about as many children. */
function buildParentLevel(nodes: readonly TreeNode[]): TreeNode[] {
  const count = Math.ceil(nodes.length / MAX_NODE_SIZE);
  return Array.from({ length: count }, (_, index) => {
    const [from, to] = [index, index + 1].map(boundary => Math.round((boundary * nodes.length) / count));
    const children = nodes.slice(from, to);
    return new Branch(
      children,
      children.reduce((sum, child) => sum + child.size(), 0),
    );
  });
}

/** A deadline, and the number of the lease or session that it belongs to. */
type DeadlineEntry<Id extends LeaseId> = readonly [deadline: number, id: Id];

function compareDeadlines(a: DeadlineEntry<LeaseId>, b: DeadlineEntry<LeaseId>): number {
  return a[0] - b[0] || compareLeases(a[1], b[1]);
}

/**
 * Milliseconds that a lease or a session lasts after its deadline. The clocks of two leaders may run at slightly different
 * speeds, and a lease must never end before the time that its holder was promised.
 */
export const EXPIRY_SLACK_MS = 250;

/** Whether a deadline has certainly passed. */
export function isDue(deadline: number, now: number): boolean {
  return deadline + EXPIRY_SLACK_MS <= now;
}

/** The numbers of leases or sessions in the order of their deadlines, in milliseconds of cluster time. */
export class Deadlines<Id extends LeaseId = number> {
  readonly #tree: Tree<DeadlineEntry<Id>, undefined>;

  /** Without `from`, this is empty. With it, this is a copy, made in O(1). */
  constructor(source?: Deadlines<Id>) {
    this.#tree =
      source === undefined
        ? new BTree<DeadlineEntry<Id>, undefined>(undefined, compareDeadlines)
        : source.#tree.clone();
  }

  /** The time when the first one is due, if there is any. */
  get next(): number | undefined {
    const first = this.#tree.minKey();
    return first === undefined ? undefined : first[0] + EXPIRY_SLACK_MS;
  }

  add(deadline: number, id: Id): void {
    this.#tree.set([deadline, id], undefined);
  }

  delete(deadline: number, id: Id): void {
    this.#tree.delete([deadline, id]);
  }

  /** The numbers whose deadline has passed, earliest first, at most `most` of them. */
  due(now: number, limit: number): DeadlineEntry<Id>[] {
    const due: DeadlineEntry<Id>[] = [];
    for (const entry of this.#tree.keys()) {
      if (!isDue(entry[0], now) || due.length === limit) break;
      due.push(entry);
    }
    return due;
  }
}
