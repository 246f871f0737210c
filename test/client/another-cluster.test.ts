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
  const closing = closeAfterEach();
  let directory: string;
  let address: string;
  let node: RunningNode;

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    address = await freeAddress();
    await begin('first');
  });
  afterEach(async () => {
    await node.close();
    rmSync(directory, { recursive: true });
  });

  /** Starts the only node of a cluster, whose data directory has this name. */
  async function begin(name: string): Promise<void> {
    const nodes = [{ id: 'n1', address }];
    const listen = parseAddress(address);
    node = await startNode(8, { nodes, listen, data: join(directory, name), transport: 'grpc' });
  }

  /** Collects the updates of a watch as they arrive. */
  function heardBy(user: Client): WatchUpdate[] {
    const heard: WatchUpdate[] = [];
    void (async () => {
      for await (const update of user.watch('/app/', { initial: true })) heard.push(update);
    })().catch(() => {});
    return heard;
  }

  const reasonOf = (signal: AbortSignal) => (signal.reason as ClientError | undefined)?.code;

  for (const scheme of ['', 'grpc://']) {
    it(`locks, leases and caches of the old cluster are reported as lost${scheme && ', over gRPC as well'}`, async () => {
      const user = closing(connect(`${scheme}${address}`));
      await user.set('/app/db', 'old');
      const lock = await user.lock('job');
      const lease = await user.lease(60);
      const cached = user.cached('/app/');
      const heard = heardBy(user);
      await cached.ready;
      await eventually('the watch has begun', () => heard.length === 1);
      await node.close();
      const waiting = failureOf<ClientError>(user.set('/app/late', 'rests on the old cluster'));
      await begin('second');

      // What another client does there has the very same revisions, lease and session.
      const other = closing(connect(`${scheme}${address}`));
      await other.set('/app/db', 'new');
      const theirs = await other.lock('job');
      expect(theirs.fence).to.equal(lock.fence);

      expect(await waiting).to.include({ code: 'CLUSTER_MISMATCH', definite: true });
      expect([lock.isHeld, lease.isHeld]).to.deep.equal([false, false]);
      expect([reasonOf(lock.lost), reasonOf(lease.lost)]).to.deep.equal([
        'CLUSTER_MISMATCH',
        'CLUSTER_MISMATCH',
      ]);
      const guarded = await failureOf<ClientError>(user.set('/app/db', 'both', { if: lock.guard }));
      expect(guarded.code).to.equal('CONFLICT');
      await Promise.all([lock.release(), lease.revoke()]);
      expect(theirs.isHeld && (await other.renew(1)).ok, 'the lease of the same number is another').to.equal(
        true,
      );

      await eventually('the cache is right', () => cached.get('/app/db') === 'new');
      await eventually('the watch has begun anew', () => heard.length > 1);
      expect(heard.slice(0, 2).map(({ type }) => type)).to.deep.equal(['reset', 'reset']);
      const { mod } = await user.set('/app/on', 'done');
      expect(await user.get('/app/on')).to.include({ value: 'done', mod });
      await eventually('it hears of that', () => heard.at(-1)?.rev === mod);
    });
  }

  long.it(
    'after a restore from a backup, a watch resets to the restored keys, and fencing tokens keep increasing',
    async () => {
      const user = closing(connect(address));
      await user.set('/app/db', 'kept');
      const { index, term } = await user.request('snapshot');
      const heard = heardBy(user);
      await eventually('the watch has begun', () => heard.length === 1);
      const lock = await user.lock('job');
      for (let n = 0; n < 5; n += 1) await user.set('/app/lost', String(n));
      await eventually('it has heard all', () => heard.length === 6);
      await node.close();
      const position = { index: Number(index), term: Number(term) };
      const backup = snapshotPath(join(directory, 'first', 'snapshots'), position);
      await restore({ backup, data: join(directory, 'restored'), id: 'n1', nodes: [{ id: 'n1', address }] });
      await begin('restored');

      await eventually('the lock is lost', () => lock.lost.aborted);
      const again = await user.lock('job');
      expect(again.fence).to.be.above(lock.fence);
      await eventually('what is there now is told', () => heard.length === 7);
      expect(heard.at(-1)).to.deep.include({ type: 'reset' }).and.have.nested.property('entries.length', 1);
      expect(heard.at(-1)?.rev).to.be.above(1_000_000_000_000);
    },
  );

  long.it('a transaction that has read from the old cluster runs again', async () => {
    const user = closing(connect(address));
    await user.set('/app/stock', '7');
    let runs = 0;
    await user.transaction(async tx => {
      runs += 1;
      const stock = Number(await tx.get('/app/stock'));
      if (runs === 1) {
        await node.close();
        await begin('second');
        const other = closing(connect(address));
        await other.set('/app/stock', '3');
      }
      tx.set('/app/stock', String(stock - 1));
    });
    expect((await user.get('/app/stock')).value).to.equal('2');
  });

  it('a restart of the node keeps locks, leases and watches', async () => {
    const user = closing(connect(address));
    const lease = await user.lease(60);
    const lock = await user.lock('job');
    const heard = heardBy(user);
    await eventually('it watches', () => heard.length === 1);
    await node.close();
    const waiting = user.set('/app/db', 'once');
    await begin('first');
    await waiting;
    expect([lease.isHeld, lock.isHeld]).to.deep.equal([true, true]);
    await eventually('it hears of that', () => heard.length === 2);
    expect(heard.map(({ type }) => type)).to.deep.equal(['reset', 'events']);
  });
});
