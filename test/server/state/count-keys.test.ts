import { expect } from 'chai';
import { countKeys } from '../../../server/state/count-keys.ts';
import { TreeBuilder } from '../../../server/state/tree-builder.ts';
import { BTree, type Tree } from '../../../src/kv/b-tree.ts';
import { KeyOrder } from '../../../src/kv/key-order.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { slow } from '../../shared/long.ts';

const order = new KeyOrder();
const keyOf = (index: number) => String(index).padStart(5, '0');

function treeOf(size: number, compare = order.compare): Tree<string, number> {
  const builder = new TreeBuilder<string, number>(compare);
  for (let index = 0; index < size; index += 1) builder.add(keyOf(index), index);
  return builder.finish();
}

describe('counting the keys of a range', () => {
  it('compares only the keys on the paths to its two ends', () => {
    let comparisons = 0;
    const tree = treeOf(5_000, (a, b) => {
      comparisons += 1;
      return order.compare(a, b);
    });
    comparisons = 0;
    expect(countKeys(tree, order, { from: keyOf(10), to: keyOf(4_010) })).to.equal(4_000);
    expect(comparisons).to.be.below(40);
  });

  slow.it('agrees with an iteration, while the nodes of a tree and its copies split and merge', () =>
    withSeed(random => {
      const trees = [treeOf(3_000), new BTree<string, number>(undefined, order.compare, 4)];
      for (let step = 0; step < 1_500; step += 1) {
        const tree = random.pick(trees);
        const start = random.below(4_000);
        const end = start + random.below(random.pick([3, 100, 400]));
        if (random.chance(0.4)) tree.deleteRange(keyOf(start), keyOf(end), true);
        else for (let index = start; index < end; index += 1) tree.set(keyOf(index), index);
        if (random.chance(0.01)) trees.push(tree.clone());
        const from = keyOf(random.below(4_500));
        const to = random.chance(0.1) ? undefined : keyOf(random.below(4_500));
        expect(countKeys(tree, order, { from, to })).to.equal(tree.getRange(from, to ?? '~').length);
      }
    }),
  );
});
