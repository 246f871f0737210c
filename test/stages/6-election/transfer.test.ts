import { expect } from 'chai';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'leadership transfer between whole nodes',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ stage: 6 });

    slow.it('transfer-leader works at any node, and makes the named node the leader', async () => {
      const leader = await cluster.leader();
      const [first = '', other = ''] = cluster.ids.filter(id => id !== leader);
      await eventually(
        'the node serves reads',
        async () => (await cluster.request(first, { op: 'get', key: '/a' })).ok,
      );
      const reply = await cluster.request(first, { op: 'transfer-leader', to: other });
      expect(reply.leader).to.deep.equal({ id: other, address: cluster.address(other) });
      expect(await cluster.leader()).to.equal(other);
    });

    long.it('writes of one connection keep their order during a leadership transfer', async () => {
      const leader = await cluster.leader();
      const [other = '', contacted = ''] = cluster.ids.filter(id => id !== leader);
      await eventually(
        'the node serves reads',
        async () => (await cluster.request(contacted, { op: 'get', key: '/a' })).ok,
      );
      const client = await LineClient.connect(cluster.address(contacted));
      // A round trip must stay well below the shortest election timeout of 500 ms, or the leader loses its quorum.
      cluster.delay(leader, 100);
      const transfer = cluster.request(leader, { op: 'transfer-leader', to: other });
      const values = Array.from({ length: 40 }, (_, n) => `${n}`);
      for (const value of values) {
        client.send({ op: 'set', key: '/a', value });
        await advance(25);
      }
      const replies = await client.readReplies(values.length);
      expect(replies.filter(({ ok }) => !ok)).to.deep.equal([]);
      const revs = replies.map(({ rev = 0 }) => rev);
      expect(revs).to.deep.equal([...revs].sort((a, b) => a - b));
      expect((await client.request({ op: 'get', key: '/a' })).value).to.equal(values.at(-1));
      await transfer;
      await client.close();
    });

    slow.it('transfer-leader without a target node chooses a successor', async () => {
      const leader = await cluster.leader();
      const reply = await cluster.request(leader, { op: 'transfer-leader' });
      expect(reply.ok, JSON.stringify(reply)).to.equal(true);
      expect(reply.leader.id).to.not.equal(leader);
    });

    long.it('a transfer to an unreachable node times out, and the leader continues', async () => {
      const leader = await cluster.leader();
      const [isolated = ''] = cluster.ids.filter(id => id !== leader);
      cluster.node(isolated).kill();
      await cluster.request(leader, { op: 'set', key: '/a', value: '1' });
      const { error } = await cluster.request(leader, { op: 'transfer-leader', to: isolated });
      expect(error?.code).to.equal('TIMEOUT');
      expect(await cluster.request(leader, { op: 'set', key: '/a', value: '2' })).to.include({ ok: true });
      expect(await cluster.status(leader)).to.include({ role: 'leader' });
    });

    it('a transfer to a node that is not a member is rejected', async () => {
      const leader = await cluster.leader();
      const { error } = await cluster.request(leader, { op: 'transfer-leader', to: 'nobody' });
      expect(error).to.include({ code: 'UNKNOWN_NODE', definite: true });
    });

    slow.it('a node that returns from isolation does not replace the leader', async () => {
      const leader = await cluster.leader();
      const [isolated = ''] = cluster.ids.filter(id => id !== leader);
      cluster.partition([[isolated], cluster.ids.filter(id => id !== isolated)]);
      await eventually(
        'the isolated node is a candidate',
        async () => (await cluster.status(isolated)).role === 'candidate',
      );
      const { term } = await cluster.status(leader);
      cluster.heal();
      await eventually(
        'the node follows the leader',
        async () => (await cluster.status(isolated)).leader?.id === leader,
      );
      expect(await cluster.status(leader)).to.include({ role: 'leader', term });
    });

    long.it('a leader that can send but not receive is replaced', async () => {
      const leader = await cluster.leader();
      for (const id of cluster.ids) if (id !== leader) simulation().network.cut(id, leader);
      const others = cluster.ids.filter(id => id !== leader);
      await eventually('another leader is elected', async () => {
        const statuses = await Promise.all(others.map(id => cluster.status(id)));
        return statuses.some(({ role }) => role === 'leader');
      });
      expect((await cluster.status(leader)).role).to.not.equal('leader');
    });

    long.it('a leader that can receive but not send is replaced', async () => {
      const leader = await cluster.leader();
      for (const id of cluster.ids) if (id !== leader) simulation().network.cut(leader, id);
      const others = cluster.ids.filter(id => id !== leader);
      await eventually('another leader is elected', async () => {
        const statuses = await Promise.all(others.map(id => cluster.status(id)));
        return statuses.some(({ role }) => role === 'leader');
      });
    });
  }),
);
