import { join } from 'node:path';
import { expect } from 'chai';
import { type Client, type ClientError, connect, type WatchUpdate } from '../../../client/client.ts';
import { restore } from '../../../server/disk/restore.ts';
import { snapshotPath } from '../../../server/disk/snapshot-files.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { closeAfterEach } from '../closing.ts';

/** Collects the updates of a watch as they arrive. */
function collectUpdates(client: Client): WatchUpdate[] {
  const updates: WatchUpdate[] = [];
  void (async () => {
    for await (const update of client.watch('/app/', { initial: true })) updates.push(update);
  })().catch(() => {});
  return updates;
}

const reasonOf = (signal: AbortSignal) => (signal.reason as ClientError | undefined)?.code;

/** Starts the stopped node as a new cluster at the same address. */
function startNewCluster(cluster: TestCluster): Promise<void> {
  cluster.node('n1').wipe();
  return cluster.node('n1').start();
}

async function expectOldStateIsLost(cluster: TestCluster, newClient: () => Client): Promise<void> {
  const client = newClient();
  await client.set('/app/db', 'old');
  const lock = await client.lock('job', { ttl: 600 });
  const lease = await client.lease(600);
  const cached = client.cached('/app/');
  const updates = collectUpdates(client);
  await cached.ready;
  await eventually('the watch has started', () => updates.length === 1);
  await cluster.stop('n1');
  const waiting = failureOf<ClientError>(client.set('/app/late', 'rests on the old cluster'));
  await startNewCluster(cluster);

  // Another client of the new cluster gets the same revisions, lease id and session id.
  const other = newClient();
  await other.set('/app/db', 'new');
  const otherLock = await other.lock('job', { ttl: 600 });
  expect(otherLock.fence).to.equal(lock.fence);

  expect(await waiting).to.include({ code: 'CLUSTER_MISMATCH', definite: true });
  expect([lock.isHeld, lease.isHeld]).to.deep.equal([false, false]);
  expect([reasonOf(lock.lost), reasonOf(lease.lost)]).to.deep.equal(['CLUSTER_MISMATCH', 'CLUSTER_MISMATCH']);
  const guardError = await failureOf<ClientError>(client.set('/app/db', 'both', { if: lock.guard }));
  expect(guardError.code).to.equal('CONFLICT');
  await Promise.all([lock.release(), lease.revoke()]);
  expect(otherLock.isHeld && (await other.renew(1)).ok, 'the lease of the same number is another').to.equal(
    true,
  );

  await eventually('the cache has the keys of the new cluster', () => cached.get('/app/db') === 'new');
  await eventually('the watch has reset', () => updates.length > 1);
  expect(updates.slice(0, 2).map(({ type }) => type)).to.deep.equal(['reset', 'reset']);
  const { mod } = await client.set('/app/on', 'done');
  expect(await client.get('/app/on')).to.include({ value: 'done', mod });
  await eventually('the watch receives the write', () => updates.at(-1)?.rev === mod);
}

long.describe('a gRPC client whose node now belongs to another cluster', () => {
  const closeLater = closeAfterEach();
  const cluster = TestCluster.forEachTest({ nodes: 1, transport: 'grpc' });

  it('locks, leases and caches of the old cluster are reported as lost', () =>
    expectOldStateIsLost(cluster, () =>
      closeLater(connect(`grpc://${cluster.address('n1')}`, { timeout: 60_000 })),
    ));
});

describe(
  'a client whose node now belongs to another cluster',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    slow.it('locks, leases and caches of the old cluster are reported as lost', () =>
      expectOldStateIsLost(cluster, () => cluster.client()),
    );

    long.it(
      'after a restore from a backup, a watch resets to the restored keys, and fencing tokens keep increasing',
      async () => {
        const client = cluster.client();
        await client.set('/app/db', 'kept');
        const { index, term } = await client.request('snapshot');
        const updates = collectUpdates(client);
        await eventually('the watch has started', () => updates.length === 1);
        const lock = await client.lock('job');
        for (let n = 0; n < 5; n += 1) await client.set('/app/lost', String(n));
        await eventually('the watch has received all events', () => updates.length === 6);
        await cluster.stop('n1');
        const position = { index: Number(index), term: Number(term) };
        const node = cluster.node('n1');
        const backup = snapshotPath(join(node.directory, 'snapshots'), position);
        node.wipe();
        await restore({
          backup,
          data: node.directory,
          id: 'n1',
          nodes: [{ id: 'n1', address: node.address }],
        });
        await node.start();

        await eventually('the lock is lost', () => lock.lost.aborted);
        const nextLock = await client.lock('job');
        expect(nextLock.fence).to.be.above(lock.fence);
        await eventually('the watch resets to the current keys', () => updates.length === 7);
        expect(updates.at(-1))
          .to.deep.include({ type: 'reset' })
          .and.have.nested.property('entries.length', 1);
        expect(updates.at(-1)?.rev).to.be.above(1_000_000_000_000);
      },
    );

    it('a transaction that has read from the old cluster is retried', async () => {
      const client = cluster.client();
      await client.set('/app/stock', '7');
      let runs = 0;
      await client.transaction(async tx => {
        runs += 1;
        const stock = Number(await tx.get('/app/stock'));
        if (runs === 1) {
          await cluster.stop('n1');
          await startNewCluster(cluster);
          const other = cluster.client();
          await other.set('/app/stock', '3');
        }
        tx.set('/app/stock', String(stock - 1));
      });
      expect((await client.get('/app/stock')).value).to.equal('2');
    });

    slow.it('locks, leases and watches survive a restart of the node', async () => {
      const client = cluster.client();
      const lease = await client.lease(60);
      const lock = await client.lock('job');
      const updates = collectUpdates(client);
      await eventually('the watch has started', () => updates.length === 1);
      await cluster.stop('n1');
      const waiting = client.set('/app/db', 'once');
      await cluster.node('n1').start();
      await waiting;
      expect([lease.isHeld, lock.isHeld]).to.deep.equal([true, true]);
      await eventually('the watch receives the write', () => updates.length === 2);
      expect(updates.map(({ type }) => type)).to.deep.equal(['reset', 'events']);
    });
  }),
);
