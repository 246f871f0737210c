import { expect } from 'chai';
import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import { estimateReplyBytes } from '../../../server/state/reply-size.ts';
import { MAX_PAGE_BYTES } from '../../../src/kv/list.ts';
import type { Request } from '../../../src/wire/ops.ts';
import { fill, storeAfter, txn, write } from './stores.ts';

const RANGE = { op: 'range', key: '/', to: '0' };

/** Estimates a reply from keys of 100 bytes each, and counts the keys that this visits. */
function estimate(keys: number, request: object, maxBytes: number): { bytes: number; visits: number } {
  const store = fill(storeAfter(), keys, 'x'.repeat(30));
  const entriesInRange = store.entriesInRange.bind(store);
  let visits = 0;
  store.entriesInRange = function* (range, isReversed) {
    for (const pair of entriesInRange(range, isReversed)) {
      visits += 1;
      yield pair;
    }
  };
  return { bytes: estimateReplyBytes(store, request as Request, maxBytes), visits };
}

describe('the size of the reply about one lease', () => {
  it('grows with the names of its keys, up to the limit of the protocol', () => {
    const store = storeAfter({ op: 'grant', ttl: 60 });
    for (let index = 0; index < 2_000; index += 1) store.put(`/${index}`.padEnd(36, 'x'), '', 1);
    const bytesOf = (lease: number, maxBytes: number) =>
      estimateReplyBytes(store, { op: 'leases', lease }, maxBytes);
    expect([bytesOf(1, 1e9), bytesOf(1, 300), bytesOf(2, 1e9)]).to.eql([200_000, 300, 0]);
  });
});

describe('the size of a range at a past revision', () => {
  it('includes the keys that have been removed since, up to its limit', () => {
    const store = fill(storeAfter(), 1_000, '');
    const { rev } = store;
    write(store, { op: 'remove', prefix: '/' });
    const bytesOf = (fields: object) => estimateReplyBytes(store, { ...RANGE, ...fields } as Request, 1e9);
    expect(bytesOf({ rev })).to.be.above(1_000 * 64);
    expect([bytesOf({ rev, limit: 10 }), bytesOf({ rev: store.rev }), bytesOf({})]).to.eql([640, 0, 0]);
  });

  it('includes removed values, also for one key, with a limit and after a restart', () => {
    const store = fill(storeAfter(), 10, 'x'.repeat(100_000));
    const { rev } = store;
    write(store, { op: 'remove', prefix: '/' });
    const reader = new ImageReader();
    for (const record of serializeStore(store)) reader.addRecord(JSON.parse(JSON.stringify(record)));
    for (const each of [store, reader.finish()]) {
      const bytesOf = (fields: object) =>
        estimateReplyBytes(each, { ...RANGE, rev, ...fields } as Request, 1e9);
      expect({
        key: bytesOf({ to: undefined }),
        page: bytesOf({ limit: 2 }),
        keysOnly: bytesOf({ limit: 2, only: 'keys' }),
      }).to.eql({ key: 100_064, page: 200_128, keysOnly: 128 });
    }
  });
});

describe('the cost of estimating the size of a reply', () => {
  it('an estimate stops visiting keys once it reaches the limit of the protocol', () => {
    expect(estimate(10, RANGE, 300)).to.deep.equal({ bytes: 300, visits: 3 });
    expect(estimate(10, txn(RANGE, RANGE, RANGE), 1_300)).to.deep.equal({ bytes: 1_300, visits: 13 });
  });

  it('the operations of a transaction share the sample of 1,024 keys', () => {
    const request = txn(...Array(100).fill(RANGE));
    expect(estimate(20, request, MAX_PAGE_BYTES)).to.deep.equal({ bytes: 200_000, visits: 100 * 12 });
  });

  it('a range is estimated from its own keys, up to its limit', () => {
    const bytesFor = (limit: number) =>
      estimate(30, txn(...Array(128).fill({ ...RANGE, to: '/00020', limit })), 2 * MAX_PAGE_BYTES).bytes;
    expect([19, 29].map(bytesFor)).to.deep.equal([128 * 1_900, 128 * 2_000]);
  });
});
