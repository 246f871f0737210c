import { expect } from 'chai';
import { KeyTree } from '../../../cli/console/key-tree.ts';
import { byCodePoint } from '../../../src/wire/key-order.ts';

const treeOf = (...keys: string[]) => new KeyTree(keys.sort(byCodePoint));

function outline(tree: KeyTree, roots = [''], isExpanded = (_: string) => true): string[] {
  return tree.rows(roots, isExpanded).map(({ path, nameStart, level, isPrefix, count }) => {
    return `${' '.repeat(level - 1)}${path.slice(nameStart)}${isPrefix ? ` (${count})` : ''}`;
  });
}

describe('the key tree of the console', () => {
  it('a collapsed prefix is one row with the number of its keys', () => {
    const tree = treeOf('/a/1', '/a/b/2', '/a0', '/c/3');
    const rows = outline(tree, [''], prefix => prefix !== '/a/');
    expect(rows).to.deep.equal(['/ (4)', ' a/ (2)', ' a0', ' c/ (1)', '  3']);
  });

  it('every key has a row, also one that ends in a slash, has an empty name or has no slash', () => {
    const keys = ['/', '//', '/a', '/a/', '/a//b', 'plain', '/\uff5e/x', '/😀/x'];
    const leaves = treeOf(...keys)
      .rows([''], () => true)
      .filter(row => !row.isPrefix);
    expect(leaves.map(row => row.path)).to.have.members(keys);
  });

  it('a root may be empty, or end in the middle of a name', () => {
    const rows = outline(treeOf('/app/db', '/app/db/host', '/app/db2'), ['/app/db', '/web/']);
    expect(rows).to.deep.equal(['/app/db (3)', ' db', ' db/ (1)', '  host', ' db2', '/web/ (0)']);
  });

  it('every combination of additions and removals gives the keys in order', () => {
    const names = ['a', 'b', '\uff5e', '😀'];
    const subset = (bits: number) => names.filter((_, index) => bits & (1 << index));
    for (let before = 0; before < 16; before += 1) {
      for (let after = 0; after < 16; after += 1) {
        const changes = names.map(name => [name, subset(after).includes(name)] as const).reverse();
        expect(outline(treeOf(...subset(before)).withChanges(changes))).to.deep.equal(subset(after));
      }
    }
  });

  it('writes to existing keys keep the same tree, so that it is not redrawn', () => {
    const tree = treeOf('/a');
    expect(tree.withChanges([['/a', true]])).to.equal(tree);
  });

  it('a search finds the keys with all its words, in any case and order', () => {
    const tree = treeOf('/production/pageSize', '/staging/pageSize', '/production/a.b', '/production/axb');
    expect(tree.search(' SIZE prod').map(row => row.path)).to.deep.equal(['/production/pageSize']);
    expect(tree.search('a.b').map(row => row.path)).to.deep.equal(['/production/a.b']);
  });
});
