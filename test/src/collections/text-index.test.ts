import { expect } from 'chai';
import { TextIndex } from '../../../src/collections/text-index.ts';
import { slow } from '../../shared/long.ts';

describe('an index of texts', () => {
  slow.it('finds the latest value of each text, on the heap and beyond it', () => {
    const index = new TextIndex(1_000);
    const numbers = Array.from({ length: 3_000 }, (_, n) => n);
    for (const n of numbers) index.set(`text ${n}`, n);
    for (const n of numbers) index.set(`text ${n}`, -1 - (index.get(`text ${n}`) as number));
    expect(numbers.map(n => index.get(`text ${n}`))).to.eql(numbers.map(n => -1 - n));
    expect(index.get('text 3000')).to.equal(undefined);
  });

  it('distinguishes unpaired surrogates, which stand for the bytes of binary keys', () => {
    const index = new TextIndex(0);
    expect(['\udc80', '\udc81', '\udc80'].filter(text => index.add(text))).to.eql(['\udc80', '\udc81']);
  });
});
