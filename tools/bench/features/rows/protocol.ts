import assert from 'node:assert/strict';
import { LineClient } from '../../../shared/line-client.ts';
import { times } from '../fixture.ts';
import type { Row, Work } from '../row.ts';
import type { Store } from '../store.ts';
import { APP_RANGE, BATCH, grantLeases, queueWaiters, rowsOf, writeHistory } from './node-rows.ts';

const input = rowsOf('lines', 'input');
const unrelated = rowsOf('lines', 'unrelated');

const SCHEMA = { type: 'object', additionalProperties: { type: 'string', maxLength: 100 } };

/** Work that sends the same requests in every run. */
function batchOf(store: Store, count: number, requestsOf: (index: number) => object | object[]): Work {
  const requests = times(count, requestsOf).flat();
  return () => store.lines(requests);
}

/** Work that follows `next` to the last page, and expects this many items in the reply's `field`. */
function pagesOf(store: Store, request: object, field: string, count: number, cursor = 'after'): Work {
  return async () => {
    let items = 0;
    for (let next: unknown; next !== null;) {
      const [page] = await store.lines([{ ...request, [cursor]: next }]);
      items += page?.[field].length;
      next = page?.next;
    }
    assert.equal(items, count);
  };
}

/** Every tenth policy has a schema, starting with that of `/team0/`. */
async function setPolicies(store: Store, count: number): Promise<void> {
  for (let index = 0; index < count; index += 1) {
    const settings = index % 10 === 0 ? { schema: SCHEMA } : { keepVersions: 5, sensitive: ['password'] };
    await store.lines([{ op: 'set-policy', prefix: `/team${index}/`, ...settings }]);
  }
}

/** Opens a connection with one watch for each prefix. */
async function watchAll(store: Store, prefixes: readonly string[]): Promise<LineClient> {
  const connection = await LineClient.connect(store.address);
  for (const prefix of prefixes) connection.send({ op: 'watch', prefix });
  for (const { ok } of await connection.readReplies(prefixes.length)) assert(ok);
  return connection;
}

const KEY_ROWS = [
  unrelated('get, set, add and remove', 'keys', 5_000, async (store, size, fixture) => {
    await store.fill(fixture.entries('/app/', size));
    const keys = times(BATCH, () => `/app/${fixture.text(6)}`);
    const ops = [
      { op: 'set', value: '1', if: { absent: true } },
      { op: 'add', by: 1 },
      { op: 'get' },
      { op: 'remove' },
    ];
    return batchOf(store, ops.length, index => keys.map(key => ({ ...ops[index], key })));
  }),
  input('set and get', 'value size', 50_000, async (store, size, fixture) => {
    const value = fixture.text(size);
    return batchOf(store, 5, index => [
      { op: 'set', key: `/app/${index}`, value },
      { op: 'get', key: `/app/${index}` },
    ]);
  }),
  input('txn', 'operations', 12, async (store, size, fixture) =>
    batchOf(store, 50, () => {
      const entries = fixture.entries('/app/', size);
      const then = entries.map(([key, value]) => ({ op: 'set', key, value }));
      return { op: 'txn', if: entries.map(([key]) => ({ key: `${key}/lock`, absent: true })), then };
    }),
  ),
  input('list by depth', 'depth', 10, async (store, size, fixture) => {
    await store.fill(times(1_000, index => [`/app/${index}/${'ab/'.repeat(size)}${fixture.text(3)}`, 'on']));
    return pagesOf(store, { op: 'list', prefix: '/app/', depth: size }, 'keys', 1_000);
  }),
  unrelated('list by depth', 'keys in its directories', 5_000, async (store, size, fixture) => {
    await store.fill(times(50, index => fixture.entries(`/app/${index}/`, size / 50)).flat());
    return batchOf(store, 50, index => ({ op: 'list', prefix: '/app/', depth: 1, limit: 50 + index }));
  }),
  unrelated('range with a limit', 'keys after the page', 5_000, async (store, size, fixture) => {
    await store.fill(fixture.entries('/app/', size));
    return batchOf(store, BATCH, () => ({ op: 'range', ...APP_RANGE, limit: 5 }));
  }),
  input('range sorted by value', 'keys', 2_000, async (store, size, fixture) => {
    await store.fill(fixture.entries('/app/', size));
    return batchOf(store, 3, index => ({ op: 'range', ...APP_RANGE, by: 'value', limit: 1_000 + index }));
  }),
];

const HISTORY_ROWS = [
  unrelated('range at a past revision', 'history', 900, async (store, size, fixture) => {
    await store.fill(fixture.entries('/app/', 20));
    const rev = await writeHistory(store, '/other/', size);
    return batchOf(store, 50, () => ({ op: 'range', ...APP_RANGE, rev }));
  }),
  input('changes', 'history', 900, async (store, size) => {
    await writeHistory(store, '/app/', size);
    return pagesOf(store, { op: 'changes', prefix: '/app/' }, 'changes', size);
  }),
  unrelated('changes', 'history', 900, async (store, size) => {
    await writeHistory(store, '/app/', 20);
    await writeHistory(store, '/other/', size);
    return batchOf(store, 50, () => ({ op: 'changes', prefix: '/app/' }));
  }),
  input('compact and purge', 'kept versions', 500, async (store, size) => {
    await store.lines([{ op: 'set-policy', prefix: '/app/', keepVersions: 100 }]);
    let rev = 0;
    return {
      async prepare() {
        rev = size + (await writeHistory(store, '/app/', size));
      },
      work: () =>
        store.lines([
          { op: 'compact', rev },
          { op: 'purge', prefix: '/app/' },
        ]),
    };
  }),
];

const WATCH_ROWS = [
  input('watch', 'watchers', 100, async (store, size) => {
    const watchers = await watchAll(store, Array(size).fill('/app/'));
    const write = batchOf(store, 20, index => ({ op: 'set', key: `/app/${index}`, value: 'on' }));
    return run => Promise.all([write(run), watchers.readReplies(20 * size)]);
  }),
  unrelated('watch, set, progress and unwatch', 'watchers', 900, async (store, size, fixture) => {
    await watchAll(
      store,
      times(size, index => `/app/${fixture.text(1 + (index % 20))}/`),
    );
    const connection = await LineClient.connect(store.address);
    return async () => {
      for (let round = 0; round < 20; round += 1) {
        const { watch } = await connection.request({ op: 'watch', key: '/app/db' });
        await store.lines([{ op: 'set', key: '/app/db', value: 'pg' }]);
        assert((await connection.readReply()).events);
        assert((await connection.request({ op: 'progress' })).ok);
        assert((await connection.request({ op: 'unwatch', watch })).ok);
      }
    };
  }),
];

const LEASE_ROWS = [
  unrelated('100 more waiters for a lock', 'waiters', 1_000, async (store, size, fixture) => {
    await queueWaiters(store, size, fixture);
    const [lease] = await grantLeases(store, 1);
    const keys = times(100, () => `/lock/${fixture.text(12)}`);
    const queue = { op: 'list', prefix: '/lock/', depth: 1, values: true, limit: 2 };
    return {
      prepare: () => store.lines(keys.map(key => ({ op: 'remove', key }))),
      async work() {
        const joined = await store.lines(keys.map(key => ({ op: 'set', key, value: '', lease })));
        const neighbours = await store.lines(joined.map(({ mod }) => ({ ...queue, before: mod + 1 })));
        assert.equal(neighbours.at(-1)?.entries[1].key, keys.at(-2));
        await store.lines(keys.map(() => ({ ...queue, since: 0 })));
      },
    };
  }),
  unrelated('grant, renew and revoke', 'leases', 1_000, async (store, size, fixture) => {
    await queueWaiters(store, size, fixture);
    return async () => {
      const leases = await grantLeases(store, BATCH);
      await store.lines(leases.map(lease => ({ op: 'set', key: `/app/${lease}`, value: '', lease })));
      for (const op of ['renew', 'leases', 'revoke']) await store.lines(leases.map(lease => ({ op, lease })));
    };
  }),
  input('revoke', 'keys', 1_000, async (store, size, fixture) => {
    const sets = fixture.entries('/app/', size).map(([key, value]) => ({ op: 'set', key, value, lease: 1 }));
    return {
      prepare: () =>
        store.lines([
          { op: 'grant', ttl: 3_600, lease: 1 },
          ...times(size / 100, index => ({ op: 'txn', then: sets.slice(100 * index, 100 * (index + 1)) })),
        ]),
      work: () => store.lines([{ op: 'revoke', lease: 1 }]),
    };
  }),
  unrelated('set in a session', 'sessions', 1_000, async (store, size) => {
    const sessions = (await store.lines(times(size, () => ({ op: 'session' })))).slice(0, BATCH);
    const set = { op: 'set', key: '/app/db', value: 'pg' };
    return run =>
      store.lines(
        sessions.map(({ session }) => ({ ...set, session, seq: run + 1, ...(run > 0 && { answered: run }) })),
      );
  }),
];

const POLICY_ROWS = [
  unrelated('set under a schema', 'policies', 90, async (store, size) => {
    await setPolicies(store, size);
    return batchOf(store, 50, index => ({ op: 'set', key: `/team0/${index}`, value: 'on' }));
  }),
  input('set under a schema', 'keys of the document', 200, async (store, size, fixture) => {
    await store.fill(fixture.entries('/team0/', size));
    await setPolicies(store, 1);
    return batchOf(store, 5, index => ({ op: 'set', key: `/team0/${index}`, value: 'on' }));
  }),
  input('validate', 'keys', 500, async (store, size, fixture) => {
    await store.fill(fixture.entries('/team0/', size));
    await setPolicies(store, 1);
    return batchOf(store, 1, () => ({ op: 'validate', prefix: '/team0/' }));
  }),
  unrelated('set-policy and remove-policy', 'policies', 90, async (store, size) => {
    await setPolicies(store, size);
    return batchOf(store, 20, () => [
      { op: 'set-policy', prefix: '/app/', keepVersions: 5 },
      { op: 'remove-policy', prefix: '/app/' },
    ]);
  }),
  unrelated('policies of a prefix', 'policies', 90, async (store, size) => {
    await setPolicies(store, size);
    return batchOf(store, BATCH, () => ({ op: 'policies', prefix: '/team0/' }));
  }),
];

const NODE_ROWS = [
  unrelated('status, members and hash', 'keys and leases', 1_000, async (store, size, fixture) => {
    await queueWaiters(store, size, fixture);
    return batchOf(store, 50, () => ['hello', 'status', 'members', 'hash'].map(op => ({ op })));
  }),
  input('clients', 'connections', 50, async (store, size) => {
    await Promise.all(times(size, () => watchAll(store, ['/app/'])));
    return batchOf(store, 20, () => ({ op: 'clients' }));
  }),
  input('snapshot', 'keys', 3_000, async (store, size, fixture) => {
    await store.fill(fixture.entries('/app/', size));
    return {
      prepare: () => writeHistory(store, '/other/', 1),
      work: () => store.lines([{ op: 'snapshot' }]),
    };
  }),
];

export const PROTOCOL_ROWS: readonly Row[] = [
  ...KEY_ROWS,
  ...HISTORY_ROWS,
  ...WATCH_ROWS,
  ...LEASE_ROWS,
  ...POLICY_ROWS,
  ...NODE_ROWS,
];
