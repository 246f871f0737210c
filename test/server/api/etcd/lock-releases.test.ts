import { expect } from 'chai';
import { admitLockRelease } from '../../../../server/api/etcd/lock-releases.ts';
import type { Request } from '../../../../src/wire/ops.ts';
import { set, write } from '../../state/stores.ts';
import { ANN, storeWithLeases } from './scripted-node.ts';

const GET = { op: 'get', key: 'k' };
const REMOVE = { op: 'remove', key: 'k' };

describe('the release of an etcd lock above the rate limit', () => {
  it('a user may delete each version of a key of their own lease once', () => {
    const store = storeWithLeases();
    const admits = (key: string) => admitLockRelease(store, ANN, { op: 'remove', key });
    expect(['other', 'absent', 'k', 'k'].map(admits)).to.deep.equal([false, false, true, false]);
    write(store, set('k', 'x', { lease: 1, by: ANN }));
    expect(admits('k')).to.equal(true);
  });

  it('a request counts as the deletion of a key only if it touches nothing else', () => {
    const admits = (request: object) => admitLockRelease(storeWithLeases(), ANN, request as Request);
    const range = { ...REMOVE, to: 'l' };
    const compare = { key: 'k', mod: 1 };
    expect(admits({ op: 'txn', if: [compare], then: [REMOVE] })).to.equal(true);
    for (const request of [
      GET,
      range,
      { op: 'txn', then: [GET] },
      { op: 'txn', then: [range] },
      { op: 'txn', then: [REMOVE], else: [GET] },
      { op: 'txn', if: [compare, { ...compare, key: 'b' }], then: [REMOVE] },
      { op: 'txn', if: [{ ...compare, to: 'l' }], then: [REMOVE] },
    ])
      expect(admits(request), JSON.stringify(request)).to.equal(false);
  });
});
