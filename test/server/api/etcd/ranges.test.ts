import { expect } from 'chai';
import { toKeyRange } from '../../../../server/api/etcd/ranges.ts';
import { checkRequest } from '../../../../src/wire/request.ts';

describe('etcd byte ranges as string ranges', () => {
  it('the range end of a prefix may split a UTF-8 character', () => {
    // etcd's clients add one to the last byte: п is D0 BF, and D0 C0 is not valid UTF-8.
    expect(toKeyRange(Buffer.from('п'), Buffer.of(0xd0, 0xc0))).to.deep.equal({
      key: 'п',
      to: '\udcd0\udcc0',
    });
  });

  it('a key of megabytes is decoded only as far as shows that it is too long', () => {
    for (const character of ['v', 'é', '€', '\u{1f600}']) {
      const { key } = toKeyRange(Buffer.from(`v${character.repeat(500_000)}`), Buffer.alloc(0));
      expect(key.length).to.be.at.most(1_028);
      expect(() => checkRequest({ op: 'range', key: 'a', to: key }, 8)).to.throw('longer than 1025 bytes');
    }
  });

  it('only a range end of 0x00 makes the range open-ended', () => {
    expect(toKeyRange(Buffer.from('a'), Buffer.of(0))).to.deep.equal({ key: 'a', to: '' });
    expect(toKeyRange(Buffer.from('a'), Buffer.of(0xff))).to.deep.equal({ key: 'a', to: '\udcff' });
  });
});
