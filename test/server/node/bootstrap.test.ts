import { expect } from 'chai';
import { type NodeAddress, parseAddress } from '../../../src/wire/address.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import type { TestNodeOptions } from '../../shared/test-node.ts';
import { allowWarnings } from '../../shared/warnings.ts';

/** A request waits four election timeouts for a leader, which is practically forever with this timing. */
const SLOW_ELECTIONS = { tick: 100, heartbeatTicks: 1, electionTicks: 6_000 };

describe(
  'bootstrapping a cluster with --nodes',
  simulated(() => {
    allowWarnings('refused');
    const cluster = TestCluster.forEachTest();
    let nodes: NodeAddress[];

    beforeEach(async () => {
      nodes = [];
      for (const id of ['n1', 'n2', 'n3']) nodes.push({ id, address: await freeAddress() });
    });

    const start = (id: string, options: TestNodeOptions = {}) =>
      cluster.start(id, { nodes, listen: listenOf(id), ...options });
    const listenOf = (id: string) => parseAddress(nodes.find(node => node.id === id)?.address ?? '');
    const addressesById = () => Object.fromEntries(nodes.map(({ id, address }) => [id, address]));
    const votersAt = async (id: string) =>
      (await cluster.status(id)).members.filter(({ role }: { role: string }) => role === 'voter').length;
    const waitForLeaderAt = (id: string) =>
      eventually(`${id} follows a leader`, async () => (await cluster.status(id)).leader !== null);

    long.it(
      'a new cluster bootstraps when all listed nodes have started, and status names the missing ones',
      async () => {
        await start('n3');
        await start('n1');
        await eventually('n1 names n2', async () =>
          /^n1 has no data, and waits for n2, .*: start it/.test((await cluster.status('n1')).notice),
        );
        expect(await cluster.status('n3')).to.include({ role: 'uninitialised', term: 0 });
        await start('n2');
        await Promise.all(['n1', 'n2', 'n3'].map(waitForLeaderAt));
        expect(await cluster.set('n2', '/a', '1')).to.include({ ok: true });
        expect((await cluster.status('n1')).notice).to.equal(undefined);
      },
    );

    slow.it('requests wait until the cluster has bootstrapped, and keep their order', async () => {
      await start('n1', { timing: SLOW_ELECTIONS });
      const client = await LineClient.connect(cluster.address('n1'));
      for (const value of ['1', '2']) client.send({ op: 'set', key: '/a', value, timeout: 60_000 });
      client.send({ id: 1, op: 'status' });
      expect(await client.readReply()).to.include({ id: 1, role: 'uninitialised' });
      client.send({ op: 'get', key: '/a', timeout: 60_000 });
      await start('n2');
      await start('n3');
      for (const rev of [1, 2]) expect(await client.readReply()).to.include({ ok: true, rev });
      expect(await client.readReply()).to.include({ value: '2' });
      await client.close();
    });

    it('requests waiting for bootstrap fail with SHUTTING_DOWN when their node stops', async () => {
      await start('n1', { timing: SLOW_ELECTIONS });
      const client = await LineClient.connect(cluster.address('n1'));
      client.send({ op: 'get', key: '/a', timeout: 60_000 });
      client.send({ id: 1, op: 'ping' });
      expect(await client.readReply()).to.include({ id: 1 });
      await cluster.stop('n1');
      expect((await client.readReply()).error).to.include({
        code: 'SHUTTING_DOWN',
        definite: true,
      });
      await client.close();
    });

    long.it(
      'a node left out of an already bootstrapped cluster rejects requests instead of queuing them',
      async () => {
        await Promise.all(['n1', 'n2', 'n3'].map(id => start(id)));
        await Promise.all(['n1', 'n2', 'n3'].map(waitForLeaderAt));
        const address = await freeAddress();
        const withN4 = [...nodes, { id: 'n4', address }];
        await cluster.start('n4', { nodes: withN4, listen: parseAddress(address), timing: SLOW_ELECTIONS });
        const { error } = await cluster.request('n4', { op: 'get', key: '/a', timeout: 60_000 });
        expect(error).to.include({ code: 'NOT_INITIALISED', definite: true, retry: true });
        expect(error?.message).to.contain('add it with raftline add-learner --node n4=');
      },
    );

    long.it('init --force bootstraps a cluster without a missing node, which can join later', async () => {
      await start('n1');
      await start('n2');
      const rejected = await cluster.request('n1', { op: 'init', nodes: addressesById() });
      expect(rejected.error).to.include({ code: 'NODE_UNREACHABLE', definite: true });
      const bootstrapped = await cluster.request('n1', { op: 'init', nodes: addressesById(), force: true });
      expect(bootstrapped.ok, JSON.stringify(bootstrapped)).to.equal(true);
      await Promise.all(['n1', 'n2'].map(waitForLeaderAt));
      expect(await cluster.set('n1', '/a', '1')).to.include({ ok: true });
      await start('n3');
      await waitForLeaderAt('n3');
      expect(await votersAt('n3')).to.equal(3);
      await cluster.waitForEqualState('n1', 'n2', 'n3');
    });

    long.it(
      'nodes that have lost their data one after the other do not bootstrap a new cluster on their own',
      async () => {
        await Promise.all(['n1', 'n2', 'n3'].map(id => start(id)));
        await Promise.all(['n1', 'n2', 'n3'].map(waitForLeaderAt));
        expect(await cluster.set('n1', '/a', '1')).to.include({ ok: true });
        for (const id of ['n1', 'n2', 'n3']) {
          await cluster.stop(id);
          cluster.node(id).wipe();
          await start(id);
          if (id !== 'n3')
            await eventually(
              `${id} reports that it lost its data`,
              async () => (await cluster.status(id)).lost === true,
            );
        }
        await eventually('n3 says why it waits', async () =>
          /since n1, n2 lost the data of an earlier one/.test((await cluster.status('n3')).notice),
        );
        const rejected = await cluster.request('n3', { op: 'init', nodes: addressesById() });
        expect(rejected.error).to.include({ code: 'CLUSTER_MISMATCH', definite: true });
        for (const id of ['n1', 'n2', 'n3'])
          expect(await cluster.status(id)).to.include({ role: 'uninitialised' });
        expect(
          (await cluster.request('n3', { op: 'init', nodes: addressesById(), force: true })).ok,
        ).to.equal(true);
        await Promise.all(['n1', 'n2', 'n3'].map(waitForLeaderAt));
      },
    );

    long.it('init is rejected if a majority lost its data but one node still has it', async () => {
      await Promise.all(['n1', 'n2', 'n3'].map(id => start(id)));
      await Promise.all(['n1', 'n2', 'n3'].map(waitForLeaderAt));
      await cluster.set('n1', '/a', '1');
      await cluster.waitForEqualState('n1', 'n2', 'n3');
      for (const id of ['n2', 'n3']) {
        await cluster.stop(id);
        cluster.node(id).wipe();
      }
      // Without --nodes, they wait for init.
      for (const id of ['n2', 'n3']) await cluster.start(id, { listen: listenOf(id) });
      const { error } = await cluster.request('n2', { op: 'init', nodes: addressesById(), force: true });
      expect(error).to.include({ code: 'ALREADY_INITIALISED', definite: true });
      expect(error?.message).to.match(/n1 .* has data of this cluster/);
      expect(await cluster.status('n3')).to.include({ role: 'uninitialised' });
    });
  }),
);
