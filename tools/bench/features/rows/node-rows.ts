/* What the rows of the line protocol and of the etcd API share. */
import { type Fixture, times } from '../fixture.ts';
import type { Interface, PreparedWork, Row, Work } from '../row.ts';
import type { Store } from '../store.ts';

/** Small requests are measured in batches of this size. */
export const BATCH = 200;
/** The range of the keys with the prefix `/app/`. */
export const APP_RANGE = { key: '/app/', to: '/app0' };

type SetUp = (store: Store, size: number, fixture: Fixture) => Promise<Work | PreparedWork>;

/** Returns a function that declares a row, whose set-up gets a running node. */
export function rowsOf(via: Interface, grows: Row['grows']) {
  return (feature: string, dimension: string, usualSize: number, setUp: SetUp): Row => ({
    ...{ feature, via, dimension, grows, usualSize },
    setUp: async (fixture, size) => setUp(await fixture.start({ hasEtcd: via === 'etcd' }), size, fixture),
  });
}

/** Writes one revision for each of `count` keys, and resolves with the revision before them. */
export async function writeHistory(store: Store, prefix: string, count: number): Promise<number> {
  const [ping] = await store.lines([
    { op: 'ping' },
    ...times(count, index => ({ op: 'set', key: `${prefix}${index % 100}`, value: String(index) })),
  ]);
  return Number(ping?.rev);
}

export async function grantLeases(store: Store, count: number): Promise<number[]> {
  const replies = await store.lines(times(count, () => ({ op: 'grant', ttl: 3_600 })));
  return replies.map(({ lease }) => lease);
}

/** Queues waiters for the lock `/lock`, each with its own lease and a random key. */
export async function queueWaiters(store: Store, count: number, fixture: Fixture): Promise<void> {
  const leases = await grantLeases(store, count);
  await store.lines(leases.map(lease => ({ op: 'set', key: `/lock/${fixture.text(12)}`, value: '', lease })));
}
