import { expect } from 'chai';
import { TreeBuilder } from '../../../server/state/tree-builder.ts';

describe('building a tree from sorted keys', () => {
  for (const [count, height] of [
    [0, 0],
    [1, 0],
    [32, 0],
    [33, 1],
    [1_024, 1],
    [1_025, 2],
    [2_100, 2],
  ] as const) {
    it(`${count} keys give a valid tree with ${height} levels above its leaves`, () => {
      const builder = new TreeBuilder<number, number>((a, b) => a - b);
      const pairs = Array.from({ length: count }, (_, key) => [key, 2 * key] as const);
      for (const [key, value] of pairs) builder.add(key, value);
      const tree = builder.finish();
      tree.checkValid();
      expect([tree.size, tree.height, tree.toArray().join()]).to.deep.equal([count, height, pairs.join()]);
    });
  }

  it('a key that is not greater than the previous one is refused', () => {
    const builder = new TreeBuilder<number, number>((a, b) => a - b);
    expect([2, 2, 1, 3].map(key => builder.add(key, key))).to.deep.equal([true, false, false, true]);
    expect(builder.finish().keysArray()).to.deep.equal([2, 3]);
  });
});
