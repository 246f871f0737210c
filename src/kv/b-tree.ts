// biome-ignore lint/style/noRestrictedImports: what it reads is code, as an import does
import { createRequire } from 'node:module';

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

export interface TreeNode {
  size(): number;
}
