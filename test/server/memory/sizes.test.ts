import { expect } from 'chai';
import { stringBytes } from '../../../server/memory/sizes.ts';

describe('the size of a string', () => {
  it('doubles with one character above U+00FF', () => {
    expect(stringBytes('é'.repeat(1_000))).to.equal(1_016);
    expect(stringBytes(`${'é'.repeat(999)}€`)).to.equal(2_016);
  });

  it('is half a page if a page cannot hold three of them', () => {
    expect(stringBytes('€'.repeat(43_200))).to.equal(131_072);
  });

  it('is close to its length if it has a page of its own', () => {
    expect(stringBytes('x'.repeat(1_000_000))).to.be.within(1_000_000, 1_010_000);
  });
});
