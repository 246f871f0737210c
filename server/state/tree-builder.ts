import { Branch, BTree, Leaf, type Tree, type TreeNode } from '../../src/kv/b-tree.ts';

/** The default node size of sorted-btree. */
const MAX_NODE_SIZE = 32;

/**
 * Builds a tree bottom-up from sorted keys, which loads a snapshot faster than `set`. It assigns sorted-btree's private
 * `_root`; docs/design/dependencies.md has the measurement that justifies this.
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

  /** Returns false, and ignores the key, if it is not greater than the previous one. */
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

  /** The builder must not be used afterwards. */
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

/** Distributes the nodes evenly among as few parents as possible. */
function buildParentLevel(nodes: readonly TreeNode[]): TreeNode[] {
  const count = Math.ceil(nodes.length / MAX_NODE_SIZE);
  return Array.from({ length: count }, (_, index) => {
    const [from, to] = [index, index + 1].map(boundary => Math.round((boundary * nodes.length) / count));
    const children = nodes.slice(from, to);
    const size = children.reduce((sum, child) => sum + child.size(), 0);
    return new Branch(children, size);
  });
}
