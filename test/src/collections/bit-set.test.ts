import { expect } from 'chai';
import { BitSet } from '../../../src/collections/bit-set.ts';

describe('a set of bits', () => {
  it('has exactly the integers that were added to it or to a merged set', () => {
    const [set, other] = [new BitSet(), new BitSet()];
    for (const item of [30, 0]) set.add(item);
    for (const item of [29, 31, 95]) other.add(item);
    set.addAll(other);
    expect(Array.from({ length: 200 }, (_, n) => n).filter(n => set.has(n))).to.eql([0, 29, 30, 31, 95]);
  });
});
