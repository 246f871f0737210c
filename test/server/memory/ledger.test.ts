import { expect } from 'chai';
import { Ledger } from '../../../server/memory/ledger.ts';
import { UNLIMITED_HEAP } from '../../../server/ports/memory.ts';

const MEBIBYTE = 1_048_576;

describe('an account of the ledger', () => {
  it('grants reservations up to its limit, and again after a release', () => {
    const { requests } = new Ledger(UNLIMITED_HEAP, { requests: 100 }).accounts;
    expect([requests.reserve(60), requests.reserve(41), requests.reserve(40)]).to.eql([true, false, true]);
    requests.release(60);
    expect(requests.reserve(60)).to.equal(true);
  });

  it('takes a charge beyond its limit, and then grants no reservation', () => {
    const { peers } = new Ledger(UNLIMITED_HEAP, { peers: 100 }).accounts;
    peers.charge(150);
    expect(peers.reserve(1)).to.equal(false);
    expect(peers.bytes).to.equal(150);
  });

  it('has a lower limit on a small heap', () => {
    const limitOn = (capacityBytes: number) =>
      new Ledger({ ...UNLIMITED_HEAP, capacityBytes }).accounts.log.maxBytes;
    expect(limitOn(128 * MEBIBYTE)).to.equal(16 * MEBIBYTE);
    expect(limitOn(8_192 * MEBIBYTE)).to.equal(64 * MEBIBYTE);
  });
});
