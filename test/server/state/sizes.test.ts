import { expect } from 'chai';
import { readLocally } from '../../../server/state/queries.ts';
import { estimateReplyBytes } from '../../../server/state/reply-size.ts';
import { Store } from '../../../server/state/store.ts';
import { MAX_PAGE_BYTES } from '../../../src/kv/list.ts';
import type { Request } from '../../../src/wire/ops.ts';
import { reload } from './reload.ts';
import { fill, read, set, storeAfter, txn, write } from './stores.ts';

const ALL = { key: '/', to: '0' };
const GRANT = { op: 'grant', ttl: 1, at: 0 };

describe('the estimated size of a reply', () => {
  const estimate = (store: Store, request: object, maxBytes?: number) =>
    estimateReplyBytes(store, request as Request, maxBytes);
  // An entry counts 64 bytes besides its key and value: 166, 266 and 466 for these three.
  const cases: [request: object, bytes: number][] = [
    // While all values are small, a `get` is estimated at the size of the longest value.
    [{ op: 'get', key: '/b' }, 400],
    [set('/b'), 0],
    [set('/b', 'x', { prev: true }), 200],
    [{ op: 'remove', prefix: '/' }, 0],
    [{ op: 'remove', prefix: '/', prev: true }, 898],
    [{ op: 'list', prefix: '/' }, 198],
    [{ op: 'list', prefix: '/c', values: true }, 466],
    [{ op: 'list', prefix: '/', after: '/aa', values: true }, 732],
    [{ op: 'range', ...ALL, limit: 1 }, 166],
    [{ op: 'range', ...ALL, limit: 1, desc: true }, 466],
    [{ op: 'range', ...ALL, only: 'keys' }, 198],
    [{ op: 'range', ...ALL, only: 'count' }, 0],
    [txn({ op: 'get', key: '/a' }, txn({ op: 'range', ...ALL })), 1_298],
    [{ op: 'changes' }, MAX_PAGE_BYTES],
    [{ op: 'users' }, 65_536],
    [GRANT, 0],
  ];
  for (const [request, bytes] of cases) {
    it(`${JSON.stringify(request)} is estimated at ${bytes} bytes`, () => {
      const store = storeAfter(
        set('/a', 'x'.repeat(100)),
        set('/b', 'x'.repeat(200)),
        set('/c', 'x'.repeat(400)),
      );
      expect(estimate(store, request)).to.equal(bytes);
    });
  }

  it('once the store holds a large value, a get is estimated from the requested key’s value', () => {
    const store = storeAfter(set('/a', 'x'.repeat(100)), set('/b', 'x'.repeat(4_096)));
    expect(estimate(store, { op: 'get', key: '/a' })).to.equal(100);
  });

  it('an estimate never exceeds the limit of the protocol', () => {
    expect(estimate(fill(storeAfter(), 10), { op: 'list' }, 500)).to.equal(500);
  });

  it('the size of a large range is extrapolated from its first 1,024 keys', () => {
    const store = write(fill(storeAfter(), 1_024, 'x'.repeat(30)), set('/large', 'x'.repeat(9_000)));
    const range = { op: 'range', ...ALL };
    const requests = [range, { ...range, limit: 10_000 }, { ...range, limit: 10_001 }, txn(range, range)];
    expect(requests.map(request => estimate(store, request))).to.deep.equal([
      102_500, 102_500, 102_500, 205_000,
    ]);
  });

  it('the keys outside a range do not add to its estimate', () => {
    const store = fill(storeAfter(), 1_500, 'x'.repeat(30));
    expect(estimate(store, { op: 'range', key: '/', to: '/01200' })).to.equal(120_000);
  });
});

describe('the size of a page', () => {
  it('a page of key names stops at its byte limit, but has at least one name', () => {
    const store = fill(storeAfter(GRANT), 3, 'x', 1);
    // A name takes 9 bytes, with its quotes and a comma.
    const sizes = (query: object) =>
      [1, 17, 18].map(bytes => read(store, query, undefined, bytes).keys?.length);
    expect(sizes({ op: 'list' })).to.deep.equal([1, 1, 2]);
    expect(sizes({ op: 'leases', lease: 1 })).to.deep.equal([undefined, 1, 2]);
  });

  it('a list page with values counts each value at its JSON-encoded size', () => {
    const store = fill(storeAfter(), 3, '\n'.repeat(5_000));
    const sizes = [20_000, 21_000].map(
      bytes => read(store, { op: 'list', values: true }, undefined, bytes).entries.length,
    );
    expect(sizes).to.deep.equal([1, 2]);
  });

  it('a page of a range is filled exactly to its byte limit, in any sort order', () => {
    const store = fill(storeAfter(), 30);
    const entryBytes = JSON.stringify(read(store, { op: 'range', ...ALL }).entries[0]).length + 1;
    for (const query of [{}, { minMod: 1 }, { by: 'mod' }]) {
      const pages = [1, 9 * entryBytes - 1, 9 * entryBytes].map(bytes =>
        read(store, { op: 'range', ...ALL, ...query }, undefined, bytes),
      );
      expect(pages.map(({ entries, more }) => [entries.length, more])).to.deep.equal([
        [1, true],
        [8, true],
        [9, true],
      ]);
    }
  });

  it('a page of roles stays within the maximum line length', () => {
    const prefixes = Array.from({ length: 40 }, (_, index) => `/${index}`.padEnd(1_000, 'x'));
    const store = storeAfter(
      ...Array.from({ length: 30 }, (_, index) => ({
        op: 'set-role',
        role: `r${index + 10}`,
        read: prefixes,
      })),
    );
    const { roles, next } = read(store, { op: 'roles' });
    expect([roles.length, next]).to.deep.equal([25, 'r34']);
  });

  it('a read before stage 5 is marked as local, and cannot be linearizable', () => {
    const store = storeAfter();
    expect(readLocally(store, { op: 'get', key: '/a' })).to.include({ ok: true, local: true });
    expect(readLocally(store, { op: 'get', key: '/a', read: 'linearizable' })).to.nested.include({
      'error.code': 'WRONG_STAGE',
    });
    expect(readLocally(store, { op: 'range', key: '/a', rev: 1 })).to.have.all.keys('ok', 'error');
  });
});

describe('memory accounting of a store', () => {
  it('memory accounting covers keys, leases, sessions and history, also in copies and snapshots', () => {
    const store = storeAfter(
      GRANT,
      GRANT,
      { op: 'session', at: 0 },
      set('/gone', 'xxx'),
      set('/a', 'xx', { session: 1, seq: 1 }),
      set('/a', 'xxxxx', { session: 1, seq: 2, answered: 1 }),
      { op: 'remove', key: '/gone' },
    );
    const retained = store.sessions.get(1)?.characters ?? 0;
    expect(retained).to.be.within(20, 100);
    const memory = {
      keys: 80 + 24 + 56,
      history: 4 * (40 + 56) + 2 * (24 + 56),
      leases: 400,
      versions: 0,
      sessions: 400 + 220 + retained,
    };
    const replaced = new Store();
    replaced.replaceWith(new Store(store));
    for (const copy of [store, replaced, reload(store)]) expect(copy.memory).to.deep.equal(memory);
    expect(store.bytes).to.equal(Object.values(memory).reduce((sum, bytes) => sum + bytes));
    write(store, { op: 'time', at: 10_000_000 });
    expect(store.memory).to.include({ leases: 0, sessions: 0 });
  });
});

describe('the bound on the length of values', () => {
  it('maxValueLength grows when a long value overwrites a short one, and a copy of the store keeps it', () => {
    const store = new Store();
    for (const value of ['short', 'x'.repeat(100_000)]) write(store, { op: 'set', key: '/a', value });
    expect([store.maxValueLength, new Store(store).maxValueLength]).to.deep.equal([100_000, 100_000]);
  });
});
