import { expect } from 'chai';
import { MAX_PAGE_BYTES } from '../../../src/kv/list.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';
import { ANN, fill, read, set, storeAfter, storeWithAnn, write } from './stores.ts';

const GRANT = { op: 'grant', ttl: 5, at: 0 };

describe('reading leases', () => {
  it('the remaining time of a lease is rounded up, and never negative', () => {
    const store = storeAfter(GRANT);
    const leftAt = (at: number) =>
      read(write(store, set('/a', 'x', { at })), { op: 'leases' }).leases[0].left;
    expect([0, 999, 1_000, 4_999, 7_000].map(leftAt)).to.deep.equal([5, 5, 4, 1, 0]);
  });

  long.unless(IS_MUTATION_RUN)('a page of leases fits on a line, whatever its limit', () => {
    const store = storeAfter();
    for (let count = 0; count < 8_100; count += 1) store.leases.grant(5, 0);
    const { leases, next } = read(store, { op: 'leases', limit: 10_000 });
    expect([leases.length, next]).to.deep.equal([MAX_PAGE_BYTES / 128 + 1, MAX_PAGE_BYTES / 128 + 2]);
  });

  it('a lease lists all its keys if the reply has no size limit', () => {
    const store = fill(storeAfter(GRANT), 2, 'x', 1);
    const { keys } = read(store, { op: 'leases', lease: 1 }, undefined, Number.POSITIVE_INFINITY);
    expect(keys).to.deep.equal(['/00000', '/00001']);
  });

  it('a user who may read all keys sees the leases of other users', () => {
    const countFor = (prefix: string) =>
      read(storeWithAnn({ read: [prefix] }, { ...GRANT, by: 2 }), { op: 'leases', lease: 1 }, ANN).leases
        .length;
    expect(['', '/'].map(countFor)).to.deep.equal([1, 0]);
  });
});

describe('reading users and roles', () => {
  it('users are listed page by page without their hashes, and with their usage on request', () => {
    const store = storeWithAnn({}, set('/a', 'x', { by: ANN }));
    const page = (query: object) => read(store, { op: 'users', limit: 1, ...query }, 0);
    const ann = { user: 'ann', roles: ['app'], all: false, password: false };
    expect(page({ usage: false })).to.deep.include({ users: [ann], next: 'ann' });
    expect(page({ usage: true }).users).to.deep.equal([
      { ...ann, keys: 1, bytes: 3, leases: 0, sessions: 0 },
    ]);
    expect(page({ after: 'ann' })).to.deep.include({
      users: [{ user: 'root', roles: [], all: true, password: true }],
      next: null,
    });
  });

  it('a page of roles is filled exactly to the size of a line, but has at least one role', () => {
    const nextWith = (bytes: number) => {
      const store = storeAfter();
      const role = { read: [''], write: [], cluster: false, all: false };
      role.read[0] = 'x'.repeat(bytes - JSON.stringify({ role: 'a', ...role }).length - 1);
      store.access.roles = () => ['a', 'b'].map(name => [name, role]);
      return read(store, { op: 'roles' }).next;
    };
    const half = MAX_PAGE_BYTES / 2;
    expect([half, half + 1, MAX_PAGE_BYTES + 1].map(nextWith)).to.deep.equal([null, 'a', 'a']);
  });
});

describe('the permission for a range at a past revision', () => {
  it('a range that one prefix permits is read, although it overhangs another', () => {
    const store = storeWithAnn({ read: ['п', ''] }, set('\udcd0\udcc0'));
    expect(read(store, { op: 'range', key: 'п', to: 'р', rev: 4 }, ANN)).to.include({ count: 1 });
  });

  it('a range outside the permitted prefixes is denied before its revision is looked at', () => {
    const store = storeWithAnn({ read: ['/a'] });
    for (const rev of [1, 99])
      expect(read(store, { op: 'range', key: '/b', rev }, ANN).error.code).to.equal('DENIED');
  });
});
