import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { connect } from '../../../client/client.ts';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { messageTypeOf, toMessage } from '../../../src/wire/grpc.ts';
import { BOOTSTRAP_DELAY_MS } from '../../../src/wire/limits.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually, startCluster } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';
import { IDS, ServedCluster } from './served-cluster.ts';

describe(
  'nodes with empty data directories',
  simulated(() => {
    allowWarnings('refused');
    const cluster = new ServedCluster();
    const runStatusCommand = (id: string) => runInProcess(['status', '--address', cluster.address(id)]);
    const start = (...ids: string[]) =>
      Promise.all(ids.map(id => cluster.serve(id, { nodes: cluster.members() })));

    beforeEach(async () => {
      await cluster.reserveAddresses();
      await start(...IDS);
      await cluster.set(await cluster.leader(), '/app/db', 'pg');
      await advance(1_000); // every node has the value, and has recorded that it is committed
    });
    afterEach(() => cluster.close());

    async function restart(...ids: string[]): Promise<void> {
      await cluster.stop(...ids);
      await start(...ids);
    }

    /** Kills a node, and gives it an empty data directory. */
    async function wipe(id: string): Promise<void> {
      await cluster.kill(id);
      cluster.node(id).wipe();
    }

    const waitUntilDataLossReported = (id: string) => cluster.waitUntilLost(id);

    slow.it('nodes that have lost their data cannot outvote the only node that still has data', async () => {
      await Promise.all(['n2', 'n3'].map(wipe));
      await start('n2', 'n3');
      await Promise.all(['n2', 'n3'].map(waitUntilDataLossReported));
      await cluster.kill('n1');
      await restart('n2', 'n3');
      expect(await cluster.status('n2')).to.include({ role: 'uninitialised', lost: true, cluster: null });
      expect((await cluster.request('n2', { op: 'get', key: '/app/db' })).error?.code).to.equal(
        'NOT_INITIALISED',
      );
      const { notices, notice } = await cluster.status('n2');
      expect(notices).to.deep.equal([{ code: 'lost-data', severity: 'error', message: notice }]);
      expect(toMessage(messageTypeOf('StatusReply'), { notices }), 'over gRPC').to.deep.include({ notices });
      expect((await runStatusCommand('n2')).status).to.equal(1);
      await start('n1');
      expect((await cluster.request('n1', { op: 'get', key: '/app/db', read: 'stale' })).value).to.equal(
        'pg',
      );
    });
  }),
);

// The end-to-end path of a rejoin, which `serve` starts.
long.describe('a node process with an empty data directory', () => {
  let data: string;
  let processes: Cluster;
  const statusOf = (id: string) => LineClient.request(processes.node(id).address, 'status');

  before(async () => {
    data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    // Only a node that is started with --nodes rejoins, so the leader cannot be pinned.
    processes = await startCluster({ nodes: 3, data, hasFailover: true, flags: ['--transport', 'grpc'] });
  });
  after(async () => {
    await processes.stop();
    rmSync(data, { recursive: true, force: true });
  });

  it('over gRPC, stale connections do not delay the rejoin of a removed node without data', async () => {
    const client = connect(processes.addresses.slice(0, 2), { timeout: 45_000 });
    try {
      await client.set('/app/db', 'pg');
      await eventually('n3 has the value', async () => (await statusOf('n3')).keys === 1);
      await processes.node('n3').kill();
      rmSync(join(data, 'n3'), { recursive: true });
      await processes.node('n3').start();
      await eventually('n3 reports that it lost its data', async () => (await statusOf('n3')).lost === true);
      await client.request('remove-node', { node: 'n3' });
      await eventually('n3 has the data', async () => (await statusOf('n3')).keys === 1);
    } finally {
      await client.close();
    }
  });
});

describe(
  'a node of stage 6 with an empty data directory',
  simulated(() => {
    allowWarnings('refused');
    const cluster = TestCluster.forEachTest({ stage: 6, bootstrapDelayMs: BOOTSTRAP_DELAY_MS });

    beforeEach(async () => {
      await cluster.set('n1', '/a', '1');
      await cluster.waitForEqualState(await cluster.leader(), ...cluster.ids);
    });

    async function wipe(...ids: string[]): Promise<void> {
      for (const id of ids) cluster.node(id).kill();
      for (const id of ids) cluster.node(id).wipe();
      await Promise.all(ids.map(name => cluster.node(name).start()));
    }

    long.it(
      'a wiped former leader recovers its data from a majority, and wiped nodes wait if no majority has data',
      async () => {
        const leader = await cluster.leader();
        await wipe(leader);
        await eventually(
          'the node has the data again',
          async () => (await cluster.status(leader)).keys === 1,
        );
        const [lost = '', other = '', last = ''] = cluster.ids;
        await wipe(lost, other);
        await eventually(
          'the node reports that it is waiting',
          async () => (await cluster.status(lost)).notice !== undefined,
        );
        expect(await cluster.status(lost)).to.include({ role: 'uninitialised' });
        expect((await cluster.status(last)).log.last).to.be.above(1);
      },
    );
  }),
);
