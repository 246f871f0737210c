/* Locks, elections, leases and service discovery. */
import assert from 'node:assert/strict';
import { input, rowsOf, unrelated } from '../dimensions.ts';
import { times } from '../fixture.ts';
import type { Row } from '../row.ts';
import type { Store } from '../store.ts';

/** No renewal falls into a trial. */
const TTL_SECONDS = 3_600;
const KEEP = { ttl: TTL_SECONDS };

/** Registers instances, each in its own revision. Resolves with their lease. */
async function addInstances(store: Store, service: string, ids: readonly string[]): Promise<number> {
  const { lease } = await store.client.grant(TTL_SECONDS);
  const value = '{"address":"10.0.0.1:80","meta":{"zone":"a"}}';
  await store.lines(ids.map(id => ({ op: 'set', key: `/services/${service}/${id}`, value, lease })));
  return lease;
}

function holdLocks({ client }: Store, count: number): Promise<unknown> {
  return Promise.all(times(count, index => client.lock(`other${index}`, KEEP)));
}

export const COORDINATION_ROWS: readonly Row[] = [
  ...rowsOf(
    'library',
    'withLock',
    { waiters: input(20), otherLocks: unrelated(100) },
    async (fixture, { waiters, otherLocks }) => {
      const store = await fixture.start();
      await holdLocks(store, otherLocks);
      return () => Promise.all(times(waiters, () => store.client.withLock('report', () => {}, KEEP)));
    },
  ),

  ...rowsOf('library', 'elect', { candidates: input(20) }, async (fixture, { candidates }) => {
    const { client } = await fixture.start();
    const campaign = async (index: number) => {
      const leadership = await client.elect('scheduler', String(index), KEEP);
      assert.equal((await client.leader('scheduler'))?.value, String(index));
      await leadership.resign();
    };
    return () => Promise.all(times(candidates, campaign));
  }),

  ...rowsOf('library', 'once', { callers: input(20) }, async (fixture, { callers }) => {
    const { client } = await fixture.start();
    return async run => {
      const results = await Promise.all(times(callers, () => client.once('report', `2027-${run}`, () => {})));
      assert.equal(results.filter(Boolean).length, 1);
    };
  }),

  ...rowsOf(
    'cli',
    'lock, elect and --once',
    { otherLocks: unrelated(100) },
    async (fixture, { otherLocks }) => {
      const store = await fixture.start();
      await holdLocks(store, otherLocks);
      return async run => {
        await store.run(['lock', 'report', '--once', `2027-${run}`, '--', 'true']);
        await store.run(['elect', 'scheduler', 'me', '--', 'true']);
      };
    },
  ),

  ...rowsOf(
    'library',
    'lease',
    { leases: input(100), otherLeases: unrelated(500) },
    async (fixture, { leases, otherLeases }) => {
      const { client } = await fixture.start();
      await Promise.all(times(otherLeases, () => client.lease(TTL_SECONDS)));
      const use = async (index: number) => {
        const lease = await client.lease(TTL_SECONDS);
        await client.set(`/presence/${index}`, '', { lease: lease.id });
        await lease.revoke();
      };
      return () => Promise.all(times(leases, use));
    },
  ),

  ...rowsOf('cli', 'lease list', { leases: input(1_000) }, async (fixture, { leases }) => {
    const store = await fixture.start();
    await store.lines(times(leases, () => ({ op: 'grant', ttl: TTL_SECONDS })));
    return async () => assert((await store.run(['lease', 'list'])).stdout.split('\n').length > leases);
  }),

  ...rowsOf(
    'library',
    'register',
    { instances: input(50), otherInstances: unrelated(200) },
    async (fixture, { instances, otherInstances }) => {
      const { client } = await fixture.start();
      const register = (id: string) => client.register('web', { id, address: '10.0.0.1:80' }, KEEP);
      await Promise.all(times(otherInstances, index => register(`other${index}`)));
      return () => Promise.all(times(instances, async index => (await register(`web${index}`)).withdraw()));
    },
  ),

  ...rowsOf('cli', 'register', { otherInstances: unrelated(500) }, async (fixture, { otherInstances }) => {
    const store = await fixture.start();
    await addInstances(store, 'web', times(otherInstances, String));
    return () => store.run(['register', 'web', 'new', '10.0.0.2:80', '--', 'true']);
  }),

  ...rowsOf('library', 'services', { instances: input(200) }, async (fixture, { instances }) => {
    const store = await fixture.start();
    const services = store.client.services('web');
    let listed = 0;
    services.onChange(({ length }) => {
      listed = length;
    });
    await services.ready;
    const ids = times(instances, index => fixture.text(6) + index);
    return async () => {
      const lease = await addInstances(store, 'web', ids);
      await store.client.sync();
      assert.equal(listed, instances);
      await store.client.revoke(lease);
      await store.client.sync();
    };
  }),

  ...rowsOf(
    'cli',
    'services --watch',
    { instances: input(200), otherInstances: unrelated(200) },
    async (fixture, { instances, otherInstances }) => {
      const store = await fixture.start();
      await addInstances(store, 'web', [...times(otherInstances, String), '~first']);
      const command = store.spawn(['services', 'web', '--watch']);
      await command.waitFor('up\t~first');
      const ids = [...times(instances, index => fixture.text(6) + index), '~last'];
      return async () => {
        const lease = await addInstances(store, 'web', ids);
        await command.waitFor('up\t~last');
        await Promise.all([store.client.revoke(lease), command.waitFor('down\t~last')]);
      };
    },
  ),
];
