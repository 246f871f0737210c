import { expect } from 'chai';
import { binaryOverhang, isWithinPrefix } from '../../../src/kv/key-range.ts';
import { Keyspace } from '../../../src/kv/keyspace.ts';

function keyspaceOf(...keys: string[]): Keyspace {
  const keyspace = new Keyspace();
  for (const key of keys) keyspace.put(key, 'x');
  keyspace.commit();
  return keyspace;
}

const namesOf = (pairs: Iterable<[string, unknown]>) => [...pairs].map(([key]) => key).join('');

describe('the key space', () => {
  const ranges: [from: string, to: string | undefined, keys: string][] = [
    ['b', 'd', 'bc'],
    ['b', undefined, 'bcd'],
    ['d', undefined, 'd'],
    ['e', undefined, ''],
    ['c', 'c', ''],
    ['d', 'b', ''],
  ];
  for (const [from, to, keys] of ranges) {
    it(`the range from ${from} to ${to ?? 'the end'} reads and deletes the keys "${keys}"`, () => {
      const keyspace = keyspaceOf(...'abcd');
      expect(namesOf(keyspace.entriesInRange({ from, to }))).to.equal(keys);
      expect(namesOf(keyspace.entriesInRange({ from, to }, true))).to.equal([...keys].reverse().join(''));
      expect(keyspace.deleteRange({ from, to })).to.equal(keys.length);
      expect(namesOf(keyspace.entries(''))).to.equal('abcd'.replace(keys, ''));
    });
  }

  it('a limited deletion removes the first keys of its range, and leaves a clone intact', () => {
    const keyspace = keyspaceOf(...'abcd');
    const clone = keyspace.clone();
    expect(keyspace.deleteRange({ from: 'b', to: undefined }, 2)).to.equal(2);
    expect([keyspace, clone].map(keys => namesOf(keys.entries('')))).to.deep.equal(['ad', 'abcd']);
    expect([clone.rev, clone.nextRev]).to.deep.equal([1, 2]);
  });

  it('a deletion from an empty key space removes nothing', () => {
    expect(new Keyspace().deleteRange({ from: '', to: undefined })).to.equal(0);
  });
});

describe('ranges and prefixes', () => {
  it('a range is within a prefix only if both of its ends are', () => {
    const ranges = [
      { from: '/a/', to: '/a0' },
      { from: '/a/x', to: '/a/y' },
      { from: '/a', to: '/a0' },
      { from: '/a/', to: '/a1' },
      { from: '/a/', to: undefined },
    ];
    expect(ranges.filter(range => isWithinPrefix(range, '/a/'))).to.deep.equal(ranges.slice(0, 2));
    expect(ranges.filter(range => isWithinPrefix(range, ''))).to.deep.equal(ranges);
  });

  it('a range has a binary overhang only if it starts in a text prefix and ends before the next text', () => {
    expect(binaryOverhang({ from: 'п', to: 'р' }, 'п')).to.deep.equal({ from: '\udcd0\udcc0', to: 'р' });
    for (const [from, to, prefix] of [
      ['о', 'р', 'п'],
      ['п', 'пa', 'п'],
      ['п', 'рa', 'п'],
      ['\udc80', '\udc82', '\udc80'],
      ['a', undefined, ''],
    ] as const)
      expect(binaryOverhang({ from, to }, prefix), `${from} to ${to}`).to.equal(undefined);
  });
});
