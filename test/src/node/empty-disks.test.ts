import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import type { NodeProcess } from '../../../lab/cluster/node-process.ts';
import { eventually, leaderOf, requesterFor, retryUntilFinal, startCluster } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { raftline } from '../../shared/program.ts';

describe('nodes with empty data directories', function () {
  this.timeout(120_000);
  let data: string;
  let cluster: Cluster;
  const extraNodes: NodeProcess[] = [];
  const request = requesterFor(() => cluster);
  const statusOf = (id: string) => request(id, { op: 'status' });
  const runStatusCommand = (id: string) => raftline(['status', '--address', cluster.node(id).address]);

  beforeEach(() => startNodes());

  async function startNodes(flags: readonly string[] = []): Promise<void> {
    data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    cluster = await startCluster({ nodes: 3, data, flags });
    await leaderOf(cluster.ids, request);
    await eventually('a value is stored', async () => {
      const { ok } = await request('n1', { op: 'set', key: '/app/db', value: 'pg' });
      return ok;
    });
    await eventually('every node has the value', async () => {
      const statuses = await Promise.all(cluster.ids.map(statusOf));
      return statuses.every(({ keys }) => keys === 1);
    });
  }

  afterEach(() => stopNodes());

  async function stopNodes(): Promise<void> {
    await Promise.all(extraNodes.splice(0).map(node => node.stop()));
    await cluster.stop();
    rmSync(data, { recursive: true, force: true });
  }

  /** Kills a node, and removes its data directory. */
  async function wipe(id: string): Promise<void> {
    if (cluster.node(id).pid !== undefined) await cluster.node(id).kill();
    rmSync(join(data, id), { recursive: true });
  }

  const waitUntilDataLossReported = (id: string) =>
    eventually(`${id} reports that it lost its data`, async () => (await statusOf(id)).lost === true);

  long.it('nodes that have lost their data cannot outvote the only node that still has data', async () => {
    await Promise.all(['n2', 'n3'].map(wipe));
    await Promise.all(['n2', 'n3'].map(id => cluster.node(id).start()));
    await Promise.all(['n2', 'n3'].map(waitUntilDataLossReported));
    await cluster.node('n1').kill();
    await Promise.all(['n2', 'n3'].map(id => cluster.node(id).restart()));
    expect(await statusOf('n2')).to.include({ role: 'uninitialised', lost: true, cluster: null });
    expect((await request('n2', { op: 'get', key: '/app/db' })).error?.code).to.equal('NOT_INITIALISED');
    expect((await runStatusCommand('n2')).status).to.equal(1);
    await cluster.node('n1').start();
    expect((await request('n1', { op: 'get', key: '/app/db', read: 'stale' })).value).to.equal('pg');
  });

  long.it(
    'wiped nodes do not bootstrap while a member is down, and rejoin after that member is recovered',
    async () => {
      await cluster.node('n1').kill();
      await Promise.all(['n2', 'n3'].map(wipe));
      await Promise.all(['n2', 'n3'].map(id => cluster.node(id).start()));
      await eventually('n2 reports that it waits for n1', async () =>
        /waits for n1/.test((await statusOf('n2')).notice),
      );
      expect(await statusOf('n3')).to.include({ role: 'uninitialised' });
      await cluster.node('n1').start();
      await Promise.all(['n2', 'n3'].map(waitUntilDataLossReported));
      const { status, out } = await runStatusCommand('n1');
      expect(status).to.equal(1);
      expect(out).to.match(/recover --data DIR --survivor/);

      await cluster.node('n1').stop();
      const recovered = await raftline(['recover', '--data', join(data, 'n1'), '--survivor', '--yes']);
      expect(recovered.status, recovered.err).to.equal(0);
      await cluster.node('n1').start();
      await eventually('all vote again, and have the data', async () => {
        const statuses = await Promise.all(cluster.ids.map(statusOf));
        return statuses.every(({ keys, members }) => keys === 1 && members.length === 3);
      });
      await Promise.all(cluster.nodes.map(node => node.restart()));
      await eventually('the value is readable', async () => {
        return (await request('n2', { op: 'get', key: '/app/db' })).value === 'pg';
      });
    },
  );

  long.it('a node that has lost its data joins again after remove-node, without a restart', async () => {
    await wipe('n3');
    await cluster.node('n3').start();
    await waitUntilDataLossReported('n3');
    await leaderOf(['n1', 'n2'], request); // n3 may have been the leader
    const { status, err } = await raftline(['remove-node', 'n3', '--address', cluster.node('n1').address]);
    expect(status, err).to.equal(0);
    await eventually('n3 votes again', async () => {
      const { members, keys } = await statusOf('n3');
      return keys === 1 && members.every(({ role }: { role: string }) => role === 'voter');
    });
    await cluster.node('n3').restart();
    await eventually('n3 is a member', async () => (await statusOf('n3')).leader !== null);
  });

  long.it('over gRPC, stale connections do not delay the rejoin of a removed node without data', async () => {
    await stopNodes();
    await startNodes(['--transport', 'grpc']);
    const leader = await leaderOf(cluster.ids, request);
    const lost = cluster.ids.find(id => id !== leader) ?? '';
    await wipe(lost);
    await cluster.node(lost).start();
    await waitUntilDataLossReported(lost);
    expect(await retryUntilFinal(request, leader, { op: 'remove-node', node: lost })).to.include({
      ok: true,
    });
    await eventually(`${lost} has the data`, async () => (await statusOf(lost)).keys === 1);
  });
});

describe('a node of stage 6 with an empty data directory', function () {
  this.timeout(120_000);
  let data: string;
  let cluster: Cluster;
  const request = requesterFor(() => cluster);
  const statusOf = (id: string) => request(id, { op: 'status' });

  beforeEach(async () => {
    data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    cluster = await startCluster({ stage: 6, nodes: 3, data });
    await leaderOf(cluster.ids, request);
    await eventually(
      'a value is stored',
      async () => (await request('n1', { op: 'set', key: '/a', value: '1' })).ok,
    );
    await eventually('every node has the value', async () => {
      return (await Promise.all(cluster.ids.map(statusOf))).every(({ keys }) => keys === 1);
    });
  });
  afterEach(async () => {
    await cluster.stop();
    rmSync(data, { recursive: true, force: true });
  });

  async function wipe(...ids: string[]): Promise<void> {
    await Promise.all(ids.map(id => cluster.node(id).kill()));
    for (const id of ids) rmSync(join(data, id), { recursive: true });
    await Promise.all(ids.map(id => cluster.node(id).start()));
  }

  long.it(
    'a wiped former leader recovers its data from a majority, and wiped nodes wait if no majority has data',
    async () => {
      const leader = await leaderOf(cluster.ids, request);
      await wipe(leader);
      await eventually('the node has the data again', async () => (await statusOf(leader)).keys === 1);
      const [lost = '', other = '', last = ''] = cluster.ids;
      await wipe(lost, other);
      await eventually(
        'the node reports that it is waiting',
        async () => (await statusOf(lost)).notice !== undefined,
      );
      expect(await statusOf(lost)).to.include({ role: 'uninitialised' });
      expect((await statusOf(last)).log.last).to.be.above(1);
    },
  );
});
