import type { Tree, TreeNode } from '../../src/kv/b-tree.ts';
import type { KeyOrder } from '../../src/kv/key-order.ts';
import type { KeyRange } from '../../src/kv/key-range.ts';

/** Counts the keys of a tree in a range, in O(log n). */
export function countKeys<Value>(tree: Tree<string, Value>, order: KeyOrder, { from, to }: KeyRange): number {
  const end = to === undefined ? tree.size : countBefore(tree, order.toBound(to));
  return Math.max(0, end - countBefore(tree, order.toBound(from)));
}

/** A node of sorted-btree. The keys of a branch are the last keys of its children. */
interface SizedNode<Key> extends TreeNode {
  readonly children?: readonly SizedNode<Key>[];
  /** The number of this node's keys that precede `key`. */
  indexOf(key: Key, failXor: 0, compare: (a: Key, b: Key) => number): number;
}

/**
 * The number of keys that precede `key`. Each node of sorted-btree knows its size, but the public `forRange` visits
 * every leaf to count. So this reads the private `_root`.
 */
export function countBefore<Key, Value>(tree: Tree<Key, Value>, key: Key): number {
  let count = 0;
  let node = (tree as unknown as { _root: SizedNode<Key> | undefined })._root;
  while (node !== undefined) {
    const index = node.indexOf(key, 0, tree._compare);
    const { children } = node;
    if (children === undefined) return count + index;
    for (let child = 0; child < index; child += 1) count += (children[child] as TreeNode).size();
    node = children[index];
  }
  return count;
}
