import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually, healCluster, leaderOf, requesterFor, startCluster } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';

describe('leadership transfer between real nodes', function () {
  this.timeout(60_000);
  let cluster: Cluster;
  const request = requesterFor(() => cluster);

  before(async () => {
    cluster = await startCluster({ stage: 6, nodes: 3 });
  });
  beforeEach(() => healCluster(cluster));
  after(() => cluster.stop());

  it('transfer-leader works at any node, and makes the named node the leader', async () => {
    const leader = await leaderOf(cluster.ids, request);
    const [first = '', other = ''] = cluster.ids.filter(id => id !== leader);
    await eventually(
      'the node serves reads',
      async () => (await request(first, { op: 'get', key: '/a' })).ok,
    );
    const reply = await request(first, { op: 'transfer-leader', to: other });
    expect(reply.leader).to.deep.equal({ id: other, address: cluster.node(other).address });
    expect(await leaderOf(cluster.ids, request)).to.equal(other);
  });

  long.it('writes of one connection keep their order during a leadership transfer', async () => {
    const leader = await leaderOf(cluster.ids, request);
    const [other = '', contacted = ''] = cluster.ids.filter(id => id !== leader);
    await eventually(
      'the node serves reads',
      async () => (await request(contacted, { op: 'get', key: '/a' })).ok,
    );
    const client = await LineClient.connect(cluster.node(contacted).address);
    // A round trip must stay well below the shortest election timeout of 500 ms, or the leader loses its quorum.
    cluster.delay(leader, 100);
    const transfer = request(leader, { op: 'transfer-leader', to: other });
    const values = Array.from({ length: 40 }, (_, n) => `${n}`);
    for (const value of values) {
      client.send({ op: 'set', key: '/a', value, timeout: 30_000 });
      await new Promise(resolve => setTimeout(resolve, 25));
    }
    const replies = await client.readReplies(values.length, 30_000);
    expect(replies.filter(({ ok }) => !ok)).to.deep.equal([]);
    const revs = replies.map(({ rev = 0 }) => rev);
    expect(revs).to.deep.equal([...revs].sort((a, b) => a - b));
    expect((await client.request({ op: 'get', key: '/a' })).value).to.equal(values.at(-1));
    await transfer;
    await client.close();
  });

  it('transfer-leader without a target node chooses a successor', async () => {
    const leader = await leaderOf(cluster.ids, request);
    const reply = await request(leader, { op: 'transfer-leader' });
    expect(reply.ok, JSON.stringify(reply)).to.equal(true);
    expect(reply.leader.id).to.not.equal(leader);
  });

  long.it('a transfer to an unreachable node times out, and the leader continues', async () => {
    const leader = await leaderOf(cluster.ids, request);
    const [isolated = ''] = cluster.ids.filter(id => id !== leader);
    await cluster.node(isolated).kill();
    await request(leader, { op: 'set', key: '/a', value: '1' });
    const { error } = await request(leader, { op: 'transfer-leader', to: isolated });
    expect(error?.code).to.equal('TIMEOUT');
    expect(await request(leader, { op: 'set', key: '/a', value: '2' })).to.include({ ok: true });
    expect(await request(leader, { op: 'status' })).to.include({ role: 'leader' });
  });

  it('a transfer to a node that is not a member is rejected', async () => {
    const leader = await leaderOf(cluster.ids, request);
    const { error } = await request(leader, { op: 'transfer-leader', to: 'nobody' });
    expect(error).to.include({ code: 'UNKNOWN_NODE', definite: true });
  });

  it('a node that returns from isolation does not replace the leader', async () => {
    const leader = await leaderOf(cluster.ids, request);
    const [isolated = ''] = cluster.ids.filter(id => id !== leader);
    cluster.partition([[isolated], cluster.ids.filter(id => id !== isolated)]);
    await eventually(
      'the isolated node is a candidate',
      async () => (await request(isolated, { op: 'status' })).role === 'candidate',
    );
    const { term } = await request(leader, { op: 'status' });
    cluster.heal();
    await eventually(
      'the node follows the leader',
      async () => (await request(isolated, { op: 'status' })).leader?.id === leader,
    );
    expect(await request(leader, { op: 'status' })).to.include({ role: 'leader', term });
  });

  long.it('a leader that can send but not receive is replaced', async () => {
    const leader = await leaderOf(cluster.ids, request);
    for (const id of cluster.ids) if (id !== leader) cluster.cut(id, leader);
    const others = cluster.ids.filter(id => id !== leader);
    await eventually('another leader is elected', async () => {
      const statuses = await Promise.all(others.map(id => request(id, { op: 'status' })));
      return statuses.some(({ role }) => role === 'leader');
    });
    expect((await request(leader, { op: 'status' })).role).to.not.equal('leader');
  });

  long.it('a leader that can receive but not send is replaced', async () => {
    const leader = await leaderOf(cluster.ids, request);
    for (const id of cluster.ids) if (id !== leader) cluster.cut(leader, id);
    const others = cluster.ids.filter(id => id !== leader);
    await eventually('another leader is elected', async () => {
      const statuses = await Promise.all(others.map(id => request(id, { op: 'status' })));
      return statuses.some(({ role }) => role === 'leader');
    });
  });
});
