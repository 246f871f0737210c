import { expect } from 'chai';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { ProcessCluster } from '../../shared/process-cluster.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'graceful shutdown of a cluster member',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ stage: 6 });
    let leader = '';
    let follower = '';

    beforeEach(async () => {
      [leader = '', follower = ''] = await cluster.idsFromLeader();
    });

    for (const role of ['leader', 'follower']) {
      slow.it(`a ${role} completes its pending requests before it shuts down`, async () => {
        const id = role === 'leader' ? leader : follower;
        cluster.delay(leader, 100); // so that a request is in flight
        const client = await LineClient.connect(cluster.address(id));
        const lines = [1, 2, 3, 4].map(number => ({ op: 'set', key: `/a/${number}`, value: '1' }));
        client.send({ op: 'ping' }, ...lines);
        await client.readLine();
        const stopped = cluster.node(id).stop();
        const replies = (await client.readUntilClosed()).map(line => JSON.parse(line));
        expect(replies.map(({ ok }) => ok)).to.deep.equal([true, true, true, true]);
        await stopped;
      });
    }

    it('a leader that shuts down tries a second successor if the first does not take over', async () => {
      // When the followers' logs are equal, the leader tries them in membership order.
      const [slow = '', quick = ''] = cluster.ids.filter(id => id !== leader);
      const client = await LineClient.connect(cluster.address(quick));
      await client.request({ op: 'watch', cluster: true });
      cluster.node(slow).pause();
      const stopped = cluster.node(leader).stop();
      let next: string | null = leader;
      while (next === leader || next === null) {
        const { events = [] } = await client.readReply();
        for (const event of events) if (event.type === 'leader') next = event.id;
      }
      expect(next).to.equal(quick);
      await stopped;
      cluster.node(slow).resume();
      await client.close();
    });

    long.it(
      'a leader that stops without a majority reports an unknown outcome for its pending writes',
      async () => {
        const client = await LineClient.connect(cluster.address(leader));
        cluster.partition([[leader]]);
        // Send the write immediately, because a leader that has noticed the loss of its quorum would reject it.
        client.send({ op: 'ping' }, { op: 'set', key: '/a', value: '1' });
        await client.readLine();
        const stopped = cluster.node(leader).stop();
        const [reply] = (await client.readUntilClosed()).map(line => JSON.parse(line));
        expect(reply.error).to.include({ definite: false });
        await stopped;
      },
    );

    long.it('a follower redirects the client to the leader if the request forbids forwarding', async () => {
      const expected = {
        code: 'NOT_LEADER',
        definite: true,
        leader: { id: leader, address: cluster.address(leader) },
      };
      for (const request of [
        { op: 'get', key: '/a' },
        { op: 'list' },
        { op: 'set', key: '/a', value: '1' },
        { op: 'remove', key: '/a' },
        { op: 'transfer-leader' },
      ]) {
        const { error } = await cluster.request(follower, { ...request, forward: false });
        expect(error, request.op).to.deep.include(expected);
      }
      expect(
        await cluster.request(follower, { op: 'get', key: '/a', read: 'stale', forward: false }),
      ).to.include({
        ok: true,
      });
      expect(await cluster.request(leader, { op: 'get', key: '/a', forward: false })).to.include({
        ok: true,
      });
    });
  }),
);

long.describe('SIGTERM for a cluster member', () => {
  const fixture = ProcessCluster.withoutReset({ hasSwitchboard: true });

  it('a follower and a leader complete their pending requests, and exit with status 0', async () => {
    const { cluster } = fixture;
    cluster.delay('n1', 100); // so that a request is in flight
    for (const node of [cluster.node('n3'), cluster.node('n1')]) {
      const client = await LineClient.connect(node.address);
      client.send({ op: 'ping' }, { op: 'set', key: '/a', value: '1' });
      await client.readLine();
      await node.stop();
      expect((await client.readUntilClosed()).map(line => JSON.parse(line).ok)).to.deep.equal([true]);
      expect(node.exit).to.include({ status: 0 });
    }
  });
});

// In a simulation, work takes no time and so could never cause an election.
long.describe('a busy leader on real time', () => {
  const fixture = ProcessCluster.withoutReset({ flags: ['--election-timeout', '2000'] });

  it('a leader keeps its leadership while a client floods it with list requests and reads no replies', async () => {
    const leader = await fixture.leader();
    const client = await LineClient.connect(fixture.cluster.node(leader).address);
    const value = 'x'.repeat(500);
    for (let key = 0; key < 2_000; key += 1) client.send({ id: key, op: 'set', key: `/k/${key}`, value });
    for (let key = 0; key < 2_000; key += 1) await client.readLine();
    const { term } = await fixture.request(leader, { op: 'status' });
    client.socket.pause();
    for (let id = 0; id < 500; id += 1) client.send({ id, op: 'list', values: true, limit: 10_000 });
    for (let ping = 0; ping < 20; ping += 1)
      expect((await fixture.request(leader, { op: 'ping' })).ok).to.equal(true);
    // Two election timeouts, after which a follower without heartbeats would have campaigned.
    const until = performance.now() + 4_000;
    await eventually('the leader still serves reads after the longest election timeout', async () => {
      const { ok } = await fixture.request(leader, { op: 'get', key: '/k/1' });
      return ok && performance.now() > until;
    });
    expect(await fixture.request(leader, { op: 'status' })).to.include({ role: 'leader', term });
    client.reset();
  });
});
