import { expect } from 'chai';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { slow } from '../../shared/long.ts';
import { rejection, startScriptedServer } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';

describe(
  'nodes that wait for a cluster',
  simulated(() => {
    allowWarnings('refused');
    const cluster = TestCluster.forEachTest();

    async function startUninitialisedNode(id: string): Promise<string> {
      await cluster.start(id, { stage: 6 });
      return cluster.address(id);
    }

    it('a node without a cluster serves only node-local requests', async () => {
      const address = await startUninitialisedNode('a');
      expect(await LineClient.request(address, { op: 'status' })).to.deep.include({
        role: 'uninitialised',
        cluster: null,
        members: [],
      });
      expect((await LineClient.request(address, { op: 'set', key: '/a', value: '1' })).error).to.include({
        code: 'NOT_INITIALISED',
      });
      expect((await LineClient.request(address, { op: 'get', key: '/a' })).error).to.include({
        code: 'NOT_INITIALISED',
      });
    });

    slow.it('init names --temporary if it finds a node that is a cluster of its own', async () => {
      const nodes = { a: await startUninitialisedNode('a'), b: await startUninitialisedNode('b') };
      await LineClient.request(nodes.a, { op: 'init', nodes: { a: nodes.a } });
      for (const address of Object.values(nodes)) {
        const { error } = await LineClient.request(address, { op: 'init', nodes });
        expect(error?.message).to.include('without --temporary').and.not.include('empty data directory');
      }
    });

    slow.it('init at any node bootstraps the listed nodes as a cluster that survives a restart', async () => {
      const nodes = {
        a: await startUninitialisedNode('a'),
        b: await startUninitialisedNode('b'),
        c: await startUninitialisedNode('c'),
      };
      const reply = await LineClient.request(nodes.b, { op: 'init', nodes });
      expect(reply.ok, JSON.stringify(reply)).to.equal(true);
      expect(reply.members).to.have.length(3);
      await eventually(
        'the cluster accepts writes',
        async () => (await LineClient.request(nodes.c, { op: 'set', key: '/a', value: '1' })).ok,
      );
      const { error } = await LineClient.request(nodes.a, { op: 'init', nodes });
      expect(error).to.include({ code: 'ALREADY_INITIALISED' });
      expect(error?.message).to.contain(
        'to create another, start it with an empty data directory, and keep its current one',
      );
      for (const id of cluster.ids) await cluster.stop(id);
      for (const id of cluster.ids) await cluster.node(id).start();
      await eventually(
        'the value has survived the restart',
        async () => (await LineClient.request(nodes.a, { op: 'get', key: '/a' })).value === '1',
      );
    });

    it('init with a wrong address changes no node', async () => {
      const [a, b] = [await startUninitialisedNode('a'), await startUninitialisedNode('b')];
      const { error } = await LineClient.request(a, { op: 'init', nodes: { a, b, c: '127.0.0.1:1' } });
      expect(error).to.include({ code: 'NODE_UNREACHABLE', definite: true, node: 'c' });
      const swapped = await LineClient.request(a, { op: 'init', nodes: { a, c: b } });
      expect(swapped.error).to.include({ code: 'UNKNOWN_NODE', definite: true });
      const missingSelf = await LineClient.request(a, { op: 'init', nodes: { b } });
      expect(missingSelf.error).to.include({ code: 'BAD_REQUEST' });
      for (const address of [a, b])
        expect((await LineClient.request(address, { op: 'hello' })).role).to.equal('uninitialised');
    });

    it('init rejects a node that belongs to another cluster', async () => {
      const [a, b] = [await startUninitialisedNode('a'), await startUninitialisedNode('b')];
      expect((await LineClient.request(a, { op: 'init', nodes: { a } })).ok).to.equal(true);
      const { error } = await LineClient.request(b, { op: 'init', nodes: { a, b } });
      expect(error).to.include({ code: 'ALREADY_INITIALISED', definite: true });
      expect((await LineClient.request(b, { op: 'hello' })).role).to.equal('uninitialised');
    });

    it('the error of a partly completed init names the nodes that have bootstrapped', async () => {
      const [n1, n2] = [await startUninitialisedNode('n1'), await startUninitialisedNode('n2')];
      const rejectingNode = await startScriptedServer(({ op }, socket) => {
        const hello = { ok: true, rev: 0, node: 'n3', role: 'uninitialised', cluster: null };
        socket.write(
          `${JSON.stringify(op === 'hello' ? hello : rejection('ALREADY_INITIALISED', true, false))}\n`,
        );
      });
      const { error } = await LineClient.request(n1, {
        op: 'init',
        nodes: { n1, n2, n3: rejectingNode.address },
      });
      await rejectingNode.close();
      expect(error).to.deep.include({
        code: 'ALREADY_INITIALISED',
        definite: false,
        retry: false,
        begun: ['n2'],
      });
      expect(error?.message).to.contain('n2 started with this list').and.contain('another data directory');
    });

    it('init with one node bootstraps a cluster of one', async () => {
      const a = await startUninitialisedNode('a');
      expect((await LineClient.request(a, { op: 'init', nodes: { a } })).ok).to.equal(true);
      await eventually(
        'the node is the leader',
        async () => (await LineClient.request(a, { op: 'status' })).role === 'leader',
      );
      expect(await LineClient.request(a, { op: 'set', key: '/a', value: '1' })).to.include({
        ok: true,
        rev: 1,
      });
    });
  }),
);
