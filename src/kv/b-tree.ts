// biome-ignore lint/style/noRestrictedImports: this loads code, like an import, and reads no data
import { createRequire } from 'node:module';

/**
 * sorted-btree is CommonJS. `import` would first scan its 74 kB for export names, which adds about 15 ms to startup.
 */
export const {
  default: BTree,
  BNode: Leaf,
  BNodeInternal: Branch,
} = createRequire(import.meta.url)('sorted-btree') as typeof import('sorted-btree') & NodeTypes;

/** A sorted map with copy-on-write nodes, so cloning it is O(1). */
export type Tree<Key, Value> = InstanceType<typeof BTree<Key, Value>>;

/** The package exports its node classes without types. Only `TreeBuilder` uses them. */
interface NodeTypes {
  readonly BNode: new (keys: readonly unknown[], values: readonly unknown[]) => TreeNode;
  readonly BNodeInternal: new (children: readonly TreeNode[], size: number) => TreeNode;
}

export interface TreeNode {
  size(): number;
}
