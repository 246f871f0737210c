import { expect } from 'chai';
import { toKeyRange } from '../../../../src/api/etcd/ranges.ts';

describe('etcd byte ranges as string ranges', () => {
  it('the range end of a prefix may split a UTF-8 character', () => {
    // etcd's clients add one to the last byte: п is D0 BF, and D0 C0 is not valid UTF-8.
    expect(toKeyRange(Buffer.from('п'), Buffer.of(0xd0, 0xc0))).to.deep.equal({
      key: 'п',
      to: '\udcd0\udcc0',
    });
  });

  it('only a range end of 0x00 makes the range open-ended', () => {
    expect(toKeyRange(Buffer.from('a'), Buffer.of(0))).to.deep.equal({ key: 'a', to: '' });
    expect(toKeyRange(Buffer.from('a'), Buffer.of(0xff))).to.deep.equal({ key: 'a', to: '\udcff' });
  });
});
