import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import type { Store } from '../../../server/state/store.ts';
import { rangesIn } from '../../../server/state/transaction.ts';
import { MAX_PAGE_BYTES } from '../../../src/kv/list.ts';
import type { TxnBranches } from '../../../src/wire/key-ops.ts';
import { fill, read, set, storeAfter, txn } from './stores.ts';

const GET = { op: 'get', key: '/00000' };

function errorOf(store: Store, command: object): object | undefined {
  const outcome = apply(store, command as Command);
  return outcome.ok ? undefined : outcome.error;
}

describe('the size of the results of a transaction', () => {
  /** A store in which the `get` result of each key takes this many bytes, including the separating comma. */
  function storeWithResultsOf(bytes: number, keys = 1): Store {
    const overhead = JSON.stringify({ key: GET.key, value: '', create: 1, mod: 1, version: 1 }).length + 1;
    return fill(storeAfter(), keys, 'x'.repeat(bytes - overhead));
  }

  it('the results of a transaction may fill a page exactly, but not exceed it', () => {
    const getOps = txn(...Array(64).fill(GET));
    expect(errorOf(storeWithResultsOf(MAX_PAGE_BYTES / 64), getOps)).to.equal(undefined);
    expect(errorOf(storeWithResultsOf(MAX_PAGE_BYTES / 64 + 1), getOps)).to.include({
      code: 'TOO_LARGE',
      index: 63,
    });
  });

  it('a range or removal whose result overflows the page fails the transaction without effect', () => {
    for (const op of [
      { op: 'range', key: '/', to: '0' },
      { op: 'remove', prefix: '/', prev: true },
    ]) {
      const store = storeWithResultsOf(MAX_PAGE_BYTES / 64, 2);
      const { hash } = store;
      const error = errorOf(store, txn(...Array(63).fill(GET), op));
      expect(error).to.include({ code: 'TOO_LARGE', index: 63, limit: MAX_PAGE_BYTES / 64 });
      expect(store.hash).to.equal(hash);
    }
  });

  it('rangesIn returns only the reads and conditions of a transaction that have a range end', () => {
    const request = {
      ...txn(
        { op: 'range', key: '/a', to: '/b' },
        { op: 'range', key: '/single' },
        { op: 'remove', key: '/x', to: '/y' },
        { ...txn(), if: [{ key: '/c', to: '/d' }] },
        set('/z', 'x', { if: [{ key: '/z' }] }),
      ),
      if: [{ key: '/single' }, { key: '/e', to: '/f' }],
    };
    expect(rangesIn(request as TxnBranches).map(({ from }) => from)).to.have.members(['/a', '/c', '/e']);
  });
});

describe('range boundaries', () => {
  it('a range without an end includes the last key, even if the range starts at that key', () => {
    const store = storeAfter(set('/a'), set('/b'));
    expect(read(store, { op: 'range', key: '/b', to: '', only: 'count' }).count).to.equal(1);
    expect(apply(store, { op: 'remove', key: '/b', to: '' })).to.include({ removed: 1 });
  });

  it('the current revision can be read although the history is compacted up to it', () => {
    const store = storeAfter(set('/a'), set('/a', 'y'), { op: 'compact', rev: 2 });
    const replies = [1, 2, 3].map(rev => read(store, { op: 'range', key: '/a', rev }));
    expect(replies.map(({ error, entries }) => error?.code ?? entries[0].value)).to.deep.equal([
      'COMPACTED',
      'y',
      'FUTURE_REV',
    ]);
  });

  it('a lease is removed with all its keys, however many other keys lie between them', () => {
    const leased = ['/', '/00010a', '/00090a', '/z'].map(key => set(key, 'x', { lease: 1 }));
    const store = fill(storeAfter({ op: 'grant', ttl: 1, at: 0 }, ...leased), 100);
    expect(store.leases.keysOf(1, 2)).to.deep.equal(['/', '/00010a']);
    expect(() => store.leases.delete(1)).to.throw('ends before its 4 keys');
    expect(apply(store, { op: 'revoke', lease: 1 })).to.include({ removed: 4 });
    expect(store.size).to.equal(100);
  });

  it('a failed transaction revokes the leases that it granted, but not existing leases whose ids it skipped', () => {
    const store = storeAfter(
      { op: 'grant', lease: 1, ttl: 9, at: 0 },
      { op: 'grant', lease: 3, ttl: 9, at: 0 },
    );
    const addOps = ['/a', '/b'].map(key => ({ op: 'add', key, by: 1, ttl: 5 }));
    const { hash } = store;
    expect(errorOf(store, txn(...addOps, set('/c', 'x', { lease: 99 })))).to.include({
      code: 'LEASE_NOT_FOUND',
    });
    expect([...store.leases.entries(0)].map(({ id }) => id)).to.deep.equal([1, 3]);
    expect(store.hash).to.equal(hash);
  });
});
