import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { type Client, type ClientError, connect, type WatchUpdate } from '../../client/client.ts';
import { restore } from '../../src/disk/restore.ts';
import { snapshotPath } from '../../src/disk/snapshot-files.ts';
import type { RunningNode } from '../../src/node/options.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { freeAddress } from '../../tools/shared/free-ports.ts';
import { eventually } from '../shared/cluster.ts';
import { long } from '../shared/long.ts';
import { startNode } from '../shared/nodes.ts';
import { failureOf } from '../shared/scripted-server.ts';
import { closeAfterEach } from './recipes/closing.ts';

describe('a client whose node now belongs to another cluster', function () {
  this.timeout(30_000);
  const closeLater = closeAfterEach();
  let directory: string;
  let address: string;
  let node: RunningNode;

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    address = await freeAddress();
    await startCluster('first');
  });
  afterEach(async () => {
    await node.close();
    rmSync(directory, { recursive: true });
  });

  /** Starts a single-node cluster in the data directory `name`. */
  async function startCluster(name: string): Promise<void> {
    const nodes = [{ id: 'n1', address }];
    const listen = parseAddress(address);
    node = await startNode(8, { nodes, listen, data: join(directory, name), transport: 'grpc' });
  }

  /** Collects the updates of a watch as they arrive. */
  function collectUpdates(client: Client): WatchUpdate[] {
    const updates: WatchUpdate[] = [];
    void (async () => {
      for await (const update of client.watch('/app/', { initial: true })) updates.push(update);
    })().catch(() => {});
    return updates;
  }

  const reasonOf = (signal: AbortSignal) => (signal.reason as ClientError | undefined)?.code;

  for (const scheme of ['', 'grpc://']) {
    long.it(
      `locks, leases and caches of the old cluster are reported as lost${scheme && ', over gRPC as well'}`,
      async () => {
        const client = closeLater(connect(`${scheme}${address}`));
        await client.set('/app/db', 'old');
        const lock = await client.lock('job');
        const lease = await client.lease(60);
        const cached = client.cached('/app/');
        const updates = collectUpdates(client);
        await cached.ready;
        await eventually('the watch has started', () => updates.length === 1);
        await node.close();
        const waiting = failureOf<ClientError>(client.set('/app/late', 'rests on the old cluster'));
        await startCluster('second');

        // Another client of the new cluster gets the same revisions, lease id and session id.
        const other = closeLater(connect(`${scheme}${address}`));
        await other.set('/app/db', 'new');
        const otherLock = await other.lock('job');
        expect(otherLock.fence).to.equal(lock.fence);

        expect(await waiting).to.include({ code: 'CLUSTER_MISMATCH', definite: true });
        expect([lock.isHeld, lease.isHeld]).to.deep.equal([false, false]);
        expect([reasonOf(lock.lost), reasonOf(lease.lost)]).to.deep.equal([
          'CLUSTER_MISMATCH',
          'CLUSTER_MISMATCH',
        ]);
        const guardError = await failureOf<ClientError>(client.set('/app/db', 'both', { if: lock.guard }));
        expect(guardError.code).to.equal('CONFLICT');
        await Promise.all([lock.release(), lease.revoke()]);
        expect(
          otherLock.isHeld && (await other.renew(1)).ok,
          'the lease of the same number is another',
        ).to.equal(true);

        await eventually('the cache has the keys of the new cluster', () => cached.get('/app/db') === 'new');
        await eventually('the watch has reset', () => updates.length > 1);
        expect(updates.slice(0, 2).map(({ type }) => type)).to.deep.equal(['reset', 'reset']);
        const { mod } = await client.set('/app/on', 'done');
        expect(await client.get('/app/on')).to.include({ value: 'done', mod });
        await eventually('the watch receives the write', () => updates.at(-1)?.rev === mod);
      },
    );
  }

  long.it(
    'after a restore from a backup, a watch resets to the restored keys, and fencing tokens keep increasing',
    async () => {
      const client = closeLater(connect(address));
      await client.set('/app/db', 'kept');
      const { index, term } = await client.request('snapshot');
      const updates = collectUpdates(client);
      await eventually('the watch has started', () => updates.length === 1);
      const lock = await client.lock('job');
      for (let n = 0; n < 5; n += 1) await client.set('/app/lost', String(n));
      await eventually('the watch has received all events', () => updates.length === 6);
      await node.close();
      const position = { index: Number(index), term: Number(term) };
      const backup = snapshotPath(join(directory, 'first', 'snapshots'), position);
      await restore({ backup, data: join(directory, 'restored'), id: 'n1', nodes: [{ id: 'n1', address }] });
      await startCluster('restored');

      await eventually('the lock is lost', () => lock.lost.aborted);
      const nextLock = await client.lock('job');
      expect(nextLock.fence).to.be.above(lock.fence);
      await eventually('the watch resets to the current keys', () => updates.length === 7);
      expect(updates.at(-1)).to.deep.include({ type: 'reset' }).and.have.nested.property('entries.length', 1);
      expect(updates.at(-1)?.rev).to.be.above(1_000_000_000_000);
    },
  );

  long.it('a transaction that has read from the old cluster is retried', async () => {
    const client = closeLater(connect(address));
    await client.set('/app/stock', '7');
    let runs = 0;
    await client.transaction(async tx => {
      runs += 1;
      const stock = Number(await tx.get('/app/stock'));
      if (runs === 1) {
        await node.close();
        await startCluster('second');
        const other = closeLater(connect(address));
        await other.set('/app/stock', '3');
      }
      tx.set('/app/stock', String(stock - 1));
    });
    expect((await client.get('/app/stock')).value).to.equal('2');
  });

  it('locks, leases and watches survive a restart of the node', async () => {
    const client = closeLater(connect(address));
    const lease = await client.lease(60);
    const lock = await client.lock('job');
    const updates = collectUpdates(client);
    await eventually('the watch has started', () => updates.length === 1);
    await node.close();
    const waiting = client.set('/app/db', 'once');
    await startCluster('first');
    await waiting;
    expect([lease.isHeld, lock.isHeld]).to.deep.equal([true, true]);
    await eventually('the watch receives the write', () => updates.length === 2);
    expect(updates.map(({ type }) => type)).to.deep.equal(['reset', 'events']);
  });
});
