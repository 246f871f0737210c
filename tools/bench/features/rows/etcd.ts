import assert from 'node:assert/strict';
import { connectEtcd, type EtcdClient } from '../etcd-client.ts';
import { times } from '../fixture.ts';
import type { Row } from '../row.ts';
import type { Entries } from '../store.ts';
import { grantLeases, queueWaiters, rowsOf, writeHistory } from './node-rows.ts';

const input = rowsOf('etcd', 'input');
const unrelated = rowsOf('etcd', 'unrelated');

/** A gRPC call costs the client much more than a line does, so fewer are sent. */
const CALLS = 40;

const bytes = (text: string) => Buffer.from(text);
const directory = (name: string) => ({ key: bytes(`${name}/`), rangeEnd: bytes(`${name}0`) });
const APP = directory('/app');

function inParallel<Result>(count: number, run: (index: number) => Promise<Result>): Promise<Result[]> {
  return Promise.all(times(count, run));
}

/** Directories with one key and one outline each. */
function outlined(prefix: string, count: number): Entries {
  return times(count, index => `${prefix}${index}/`).flatMap(path => [
    [`${path}port`, '80'],
    [`${path}.raftline-outline`, '{"port":"number"}'],
  ]);
}

/** Opens a stream with these watches. The returned function resolves when a number of events have arrived. */
async function watchAll(etcd: EtcdClient, watches: readonly object[]) {
  const { send, replies } = etcd.stream('Watch');
  for (const createRequest of watches) send({ createRequest });
  for (const _ of watches) assert((await replies.next()).value.created);
  return async (count: number) => {
    let received = 0;
    while (received < count) received += (await replies.next()).value.events.length;
    assert.equal(received, count);
  };
}

const KV_ROWS = [
  unrelated('Put, Range, Txn and DeleteRange', 'keys', 5_000, async (store, size, fixture) => {
    await store.fill(fixture.entries('/app/', size));
    const { call } = await connectEtcd(store);
    return () =>
      inParallel(CALLS, async () => {
        const key = bytes(`/app/${fixture.text(6)}`);
        await call('Put', { key, value: key });
        const compare = [
          { key, target: 'MOD', modRevision: (await call('Range', { key })).kvs[0].modRevision },
        ];
        assert((await call('Txn', { compare, success: [{ requestPut: { key } }] })).succeeded);
        await call('DeleteRange', { key });
      });
  }),
  input('Put and Range', 'value size', 50_000, async (store, size, fixture) => {
    const { call } = await connectEtcd(store);
    const [key, value] = [bytes('/app/db'), bytes(fixture.text(size))];
    return () => inParallel(5, () => call('Put', { key, value }).then(() => call('Range', { key })));
  }),
  input('Range', 'keys with hidden outlines', 1_000, async (store, size) => {
    await store.fill(outlined('/app/', size));
    const { call } = await connectEtcd(store);
    return {
      prepare: () => writeHistory(store, '/other/', 1),
      work: async () => assert.equal((await call('Range', APP)).kvs.length, size),
    };
  }),
  unrelated('Range with a limit', 'keys and outlines after the page', 2_500, async (store, size) => {
    await store.fill(outlined('/app/', size));
    const { call } = await connectEtcd(store);
    return () =>
      inParallel(CALLS, async () => assert.equal((await call('Range', { ...APP, limit: 5 })).count, size));
  }),
  input('DeleteRange with previous values', 'keys', 1_000, async (store, size, fixture) => {
    const entries = fixture.entries('/app/', size);
    const { call } = await connectEtcd(store);
    return {
      prepare: () => store.fill(entries),
      work: async () => assert.equal((await call('DeleteRange', { ...APP, prevKv: true })).deleted, size),
    };
  }),
];

const WATCH_ROWS = [
  input('Watch', 'watchers', 50, async (store, size) => {
    const receive = await watchAll(await connectEtcd(store), Array(size).fill(APP));
    return () => Promise.all([writeHistory(store, '/app/', 10), receive(10 * size)]);
  }),
  unrelated('Watch', 'watchers of other ranges', 500, async (store, size) => {
    const others = times(size, index => ({
      key: bytes(`/app${index}/a`),
      rangeEnd: bytes(`/app${index}/m`),
    }));
    const receive = await watchAll(await connectEtcd(store), [...others, APP]);
    return () => Promise.all([writeHistory(store, '/app/', 200), receive(200)]);
  }),
  input('Watch', 'keys with hidden outlines', 300, async (store, size) => {
    const receive = await watchAll(await connectEtcd(store), [APP]);
    const entries = outlined('/app/', size);
    return () => Promise.all([store.fill(entries), receive(size)]);
  }),
  input('Watch from a past revision', 'history', 500, async (store, size) => {
    const startRevision = 1 + (await writeHistory(store, '/app/', size));
    const etcd = await connectEtcd(store);
    return async () => (await watchAll(etcd, [{ ...APP, startRevision }]))(size);
  }),
];

const LEASE_ROWS = [
  unrelated('LeaseGrant, KeepAlive, TimeToLive and Revoke', 'leases', 1_000, async (store, size) => {
    await grantLeases(store, size);
    const { call, stream } = await connectEtcd(store);
    const { send, replies } = stream('LeaseKeepAlive');
    return async () => {
      const leases = await inParallel(CALLS, () => call('LeaseGrant', { TTL: 60 }));
      for (const { ID } of leases) send({ ID });
      for (const _ of leases) assert.equal((await replies.next()).value.TTL, 60);
      for (const method of ['LeaseTimeToLive', 'LeaseRevoke'])
        await Promise.all(leases.map(({ ID }) => call(method, { ID })));
    };
  }),
  input('LeaseLeases', 'leases', 1_500, async (store, size) => {
    await grantLeases(store, size);
    const { call } = await connectEtcd(store);
    return async () => assert.equal((await call('LeaseLeases', {})).leases.length, size);
  }),
  // The requests of `Mutex.Lock` in etcd's concurrency package, up to its watch.
  unrelated('100 more waiters for a mutex', 'waiters', 1_000, async (store, size, fixture) => {
    await queueWaiters(store, size, fixture);
    const leases = await grantLeases(store, 100);
    const { call } = await connectEtcd(store);
    const oldest = { ...directory('/lock'), sortTarget: 'CREATE', sortOrder: 'ASCEND', limit: 1 };
    const enqueue = async (lease: number) => {
      const key = bytes(`/lock/${lease}`);
      const success = [{ requestPut: { key, lease } }, { requestRange: oldest }];
      const { header } = await call('Txn', {
        compare: [{ key, target: 'CREATE', createRevision: 0 }],
        success,
      });
      const predecessor = { ...oldest, sortOrder: 'DESCEND', maxCreateRevision: header.revision - 1 };
      assert.equal((await call('Range', predecessor)).kvs.length, 1);
    };
    return {
      prepare: () => store.lines(leases.map(lease => ({ op: 'remove', key: `/lock/${lease}` }))),
      work: () => Promise.all(leases.map(enqueue)),
    };
  }),
  // Each call waits behind the queue until its key is removed.
  unrelated('100 more calls of Lock and Campaign', 'waiters', 1_000, async (store, size, fixture) => {
    await queueWaiters(store, size, fixture);
    const leases = await grantLeases(store, 100);
    const etcd = await connectEtcd(store);
    const name = bytes('/lock');
    const receive = await watchAll(etcd, [{ ...directory('/lock'), filters: ['NODELETE'] }]);
    return async () => {
      const waits = leases.map(lease =>
        assert.rejects(etcd.call(lease % 2 ? 'Lock' : 'Campaign', { name, lease }), /expired|not leader/),
      );
      await receive(leases.length);
      await etcd.call('Leader', { name });
      await store.lines(leases.map(lease => ({ op: 'remove', key: `/lock/${lease.toString(16)}` })));
      await Promise.all(waits);
    };
  }),
];

const ADMINISTRATION_ROWS = [
  unrelated('users and roles', 'users and roles', 90, async (store, size) => {
    await store.lines(
      times(size, index => [
        { op: 'set-role', role: `role${index}`, read: [`/team${index}/`] },
        ...times(10, user => ({ op: 'set-user', user: `user${index}-${user}`, roles: [`role${index}`] })),
      ]).flat(),
    );
    const { call } = await connectEtcd(store);
    return () =>
      inParallel(5, async index => {
        const name = `app${index}`;
        await call('RoleAdd', { name });
        await call('RoleGrantPermission', { name, perm: { permType: 'READ', ...APP } });
        await call('UserAdd', { name, options: { noPassword: true } });
        await call('UserGrantRole', { user: name, role: name });
        assert.deepEqual((await call('UserGet', { name })).roles, [name]);
        await call('RoleGet', { role: name });
        await call('UserDelete', { name });
        await call('RoleDelete', { role: name });
      });
  }),
  unrelated('Status, MemberList and Alarm', 'keys', 5_000, async (store, size, fixture) => {
    await store.fill(fixture.entries('/app/', size));
    const { call } = await connectEtcd(store);
    const methods = ['Status', 'MemberList', 'Alarm'];
    return () => inParallel(CALLS, () => Promise.all(methods.map(method => call(method, {}))));
  }),
];

export const ETCD_ROWS: readonly Row[] = [...KV_ROWS, ...WATCH_ROWS, ...LEASE_ROWS, ...ADMINISTRATION_ROWS];
