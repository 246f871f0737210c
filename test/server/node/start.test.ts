import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { long } from '../../shared/long.ts';
import { startNode } from '../../shared/nodes.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';
import type { TestNodeOptions } from '../../shared/test-node.ts';
import { allowWarnings } from '../../shared/warnings.ts';
import { sendHttp } from '../api/http/http-client.ts';

long.describe(
  'starting a node',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    const errorOf = async (options: TestNodeOptions, id = 'n1') =>
      (await failureOf(cluster.start(id, options))).message;
    const members = () => cluster.nodes.map(({ id, address }) => ({ id, address }));

    async function writeKeys(count: number): Promise<void> {
      for (let key = 0; key < count; key += 1) await cluster.set('n1', `/${key}`, 'x'.repeat(200));
      await advance(500);
    }

    it('a node needs a data directory, and must be in its --nodes', async () => {
      expect((await failureOf(startNode(8))).message).to.equal(
        'stage 8 needs a data directory: pass --data DIR',
      );
      const nodes = [{ id: 'n2', address: await freeAddress() }];
      expect(await errorOf({ nodes })).to.equal('n1 is not in --nodes n2');
    });

    it('a stage with a fixed leader rejects a directory that has held elections', async () => {
      await cluster.bootstrap({ nodes: 1, stage: 6 });
      await cluster.stop('n1');
      expect(await errorOf({ stage: 5, nodes: members() })).to.match(
        /has held elections .* run stage 6 or later on it$/,
      );
    });

    it('a stage with a fixed leader restarts only with the same leader', async () => {
      await cluster.bootstrap({ nodes: 2, stage: 5 });
      await cluster.set('n1', '/a', '1');
      await cluster.node('n1').restart();
      await cluster.stop('n1');
      expect(await errorOf({ stage: 5, nodes: members().toReversed() })).to.include(
        'fixed leader n1, not n2',
      );
    });

    it('the log is compacted from stage 7 on, and earlier stages reject a directory with a snapshot', async () => {
      const limits = { entries: 5 };
      await cluster.bootstrap({ nodes: 1, stage: 6, limits });
      await writeKeys(10);
      expect((await cluster.status('n1')).snapshot.index).to.equal(0);
      await cluster.stop('n1');
      await cluster.start('n1', { stage: 7, limits });
      await writeKeys(10);
      await cluster.node('n1').restart();
      await cluster.stop('n1');
      expect(await errorOf({ stage: 6 })).to.include('begins with a snapshot, which stage 6 cannot read');
    });

    it('a node rotates its log at the configured size, and measures its syncs', async () => {
      await cluster.bootstrap({ nodes: 1, segmentBytes: 1_024, http: ANY_PORT });
      await writeKeys(10);
      expect(readdirSync(join(cluster.node('n1').directory, 'log')).length).to.be.above(1);
      expect((await sendHttp(cluster.httpAddress('n1'), '/metrics')).text).to.match(/sync\w*_count\S* [1-9]/);
    });

    it('a node reports only the ports that it has opened, and frees them if another is in use', async () => {
      await cluster.start('n1');
      expect(cluster.node('n1').running).to.not.have.any.keys('grpcAddress', 'httpAddress', 'etcdAddress');
      const [httpAddress, etcdAddress] = [await freeAddress(), await freeAddress()];
      const ports = { http: parseAddress(httpAddress), etcd: parseAddress(etcdAddress) };
      expect(await errorOf({ ...ports, listen: parseAddress(cluster.address('n1')) }, 'n2')).to.include(
        'in use',
      );
      await cluster.start('n2', ports);
      expect(cluster.node('n2').running).to.include({ httpAddress, etcdAddress });
    });
  }),
);

long.describe(
  'the time that a node takes to stop',
  simulated(() => {
    allowWarnings();
    const cluster = TestCluster.forEachTest();

    async function timeToStop(id: string): Promise<number> {
      const startedAt = now();
      await cluster.stop(id);
      return now() - startedAt;
    }

    it('a leader stops as soon as its successor leads, and a follower or a leader without peers stops at once', async () => {
      await cluster.bootstrap();
      const [leader = '', ...others] = await cluster.idsFromLeader();
      cluster.delay(leader, 50);
      expect(await timeToStop(leader)).to.be.within(100, 300);
      const roles = others.map(id => cluster.node(id).running?.inspector?.view()?.role);
      expect(roles).to.have.members(['leader', 'follower']);
      for (const role of ['follower', 'leader']) {
        expect(await timeToStop(others[roles.indexOf(role as 'leader')] ?? ''), role).to.be.within(10, 30);
        await advance(200); // until the leader has seen both connections close
      }
    });

    for (const [electionTicks, waitMs] of [
      [4, 1_500],
      [20, 3_000],
    ] as const)
      it(`a leader with an election timeout of ${electionTicks} ticks waits ${waitMs} ms for a successor`, async () => {
        await cluster.bootstrap({ timing: { ...DEFAULT_TIMING, heartbeatTicks: 1, electionTicks } });
        const [leader = '', ...others] = await cluster.idsFromLeader();
        for (const id of others) cluster.node(id).pause();
        expect(await timeToStop(leader)).to.be.within(waitMs, waitMs + 50);
      });

    it('a leader answers the writes that were forwarded to it before it stops', async () => {
      await cluster.bootstrap();
      const [leader = '', follower = ''] = await cluster.idsFromLeader();
      cluster.delay(leader, 100);
      const written = cluster.set(follower, '/a', '1');
      await advance(110);
      await cluster.stop(leader);
      expect((await written).ok).to.equal(true);
    });
  }),
);
