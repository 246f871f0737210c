import type { Tree } from '../kv/b-tree.ts';
import type { KeyOrder } from '../kv/key-order.ts';
import type { KeyRange } from '../kv/key-range.ts';

/** Counts the keys of a tree in a range, much faster than iterating over them. */
export function countKeys<Value>(tree: Tree<string, Value>, order: KeyOrder, { from, to }: KeyRange): number {
  const firstKey = order.toBound(from);
  const lastKey = to === undefined ? tree.maxKey() : order.toBound(to);
  if (lastKey === undefined || order.compare(firstKey, lastKey) > 0) return 0;
  return tree.forRange(firstKey, lastKey, to === undefined);
}
