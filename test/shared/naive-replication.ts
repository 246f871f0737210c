import { expect } from 'chai';
import { currentPlatform } from '../../client/connection/platform.ts';
import type { NodeProcess } from '../../lab/cluster/node-process.ts';
import { sleep } from '../../src/ports/clock.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { eventually } from './cluster.ts';
import { slow } from './long.ts';
import type { TestCluster } from './test-cluster.ts';
import type { TestNode } from './test-node.ts';

/** Five nodes, simulated or in processes. */
export interface NaiveCluster
  extends Pick<TestCluster, 'ids' | 'partition' | 'heal' | 'delay' | 'resetConnections' | 'close'> {
  node(id: string): Pick<TestNode | NodeProcess, 'address' | 'kill' | 'pause' | 'restart'>;
}

/**
 * Tests what naive replication can do, and what it breaks. Stages 2 and 3 differ only in the transport, but grpc-js cannot
 * be simulated. So the tests need only what both kinds of cluster offer.
 */
export function naiveReplication(start: () => Promise<NaiveCluster>): void {
  let cluster: NaiveCluster;
  const request = (id: string, message: object) => LineClient.request(cluster.node(id).address, message);
  const valueAt = async (id: string, key: string) => (await request(id, { op: 'get', key })).value;

  beforeEach(async () => {
    cluster = await start();
    await waitUntilConnected();
  });
  afterEach(() => cluster.close());

  /** A new leader knows its followers only after its handshakes with them. */
  async function waitUntilConnected(): Promise<void> {
    await eventually('the leader reaches every follower', async () => {
      const { members } = await request('n1', { op: 'status' });
      return members.every((member: { active: boolean }) => member.active);
    });
    for (const id of cluster.ids) {
      await eventually(
        `${id} reaches the leader`,
        async () => (await request(id, { op: 'remove', key: '/none' })).ok,
      );
    }
  }

  slow.it('a write at any node reaches every node', async () => {
    expect(await request('n4', { op: 'set', key: '/brought/a', value: '1' })).to.include({ ok: true });
    for (const id of cluster.ids) {
      await eventually(`${id} has the value`, async () => (await valueAt(id, '/brought/a')) === '1');
    }
    expect(await request('n5', { op: 'remove', prefix: '/brought/' })).to.include({ ok: true, removed: 1 });
    await eventually('n2 has removed the key', async () => (await valueAt('n2', '/brought/a')) === null);
  });

  slow.it('a node accepts writes at once after a long outage', async () => {
    for (const id of ['n1', 'n4']) {
      await cluster.node(id).kill();
      // Long enough for the reconnect backoff of the other nodes to grow.
      await sleep(currentPlatform().clock, 2_000);
      await cluster.node(id).restart();
      const reply = await request(id, { op: 'set', key: `/back/${id}`, value: '1', timeout: 30_000 });
      expect(reply, JSON.stringify(reply)).to.include({ ok: true });
      await eventually('n5 has the value', async () => (await valueAt('n5', `/back/${id}`)) === '1');
      await waitUntilConnected();
    }
  });

  slow.it('writes and reads work with two of five nodes down', async () => {
    await cluster.node('n2').kill();
    await cluster.node('n4').kill();
    expect(await request('n5', { op: 'set', key: '/two-away', value: '1' })).to.include({ ok: true });
    expect(await valueAt('n1', '/two-away')).to.equal('1');
  });

  it('a read is marked as local, and a linearizable one is rejected', async () => {
    expect(await request('n3', { op: 'get', key: '/a' })).to.include({ ok: true, local: true });
    expect(await request('n3', { op: 'list' })).to.include({ ok: true, local: true });
    const reply = await request('n3', { op: 'get', key: '/a', read: 'linearizable' });
    expect(reply.error).to.include({ code: 'WRONG_STAGE', stage: 5 });
  });

  it('with forward: false, a follower redirects to the leader', async () => {
    const { error } = await request('n2', { op: 'set', key: '/a', value: '1', forward: false });
    expect(error).to.deep.include({
      code: 'NOT_LEADER',
      definite: true,
      leader: { id: 'n1', address: cluster.node('n1').address },
    });
  });

  it('without a leader, a write gets a definite NO_LEADER', async () => {
    await cluster.node('n1').kill();
    await eventually('n2 has noticed', async () => {
      const { error } = await request('n2', { op: 'set', key: '/unled', value: '1' });
      return error?.code === 'NO_LEADER' && error.definite === true;
    });
    expect(await valueAt('n2', '/unled')).to.equal(null);
  });

  it('a write whose leader dies meanwhile has an unknown outcome', async () => {
    await cluster.node('n1').pause();
    const reply = request('n2', { op: 'set', key: '/open', value: '1', timeout: 10_000 });
    await eventually('the request is under way', async () => (await request('n2', { op: 'ping' })).pong);
    await cluster.node('n1').kill();
    expect((await reply).error).to.include({ code: 'LEADER_LOST', definite: false });
  });

  slow.it('known flaw: a failed write stays on the nodes that have applied it', async () => {
    await request('n1', { op: 'set', key: '/failed', value: 'old' });
    for (const id of ['n3', 'n4', 'n5']) await cluster.node(id).kill();
    const { error } = await request('n1', { op: 'set', key: '/failed', value: 'failed' });
    expect(error).to.include({ code: 'NO_QUORUM', definite: false });
    expect(error?.message).to.match(/n3, n4, n5 did not respond; restart or reconnect them/);
    expect(await valueAt('n1', '/failed')).to.equal('old');
    await eventually('n2 keeps the failed write', async () => (await valueAt('n2', '/failed')) === 'failed');
  });

  slow.it('known flaw: a restarted follower loses all its data, and never catches up', async () => {
    await request('n1', { op: 'set', key: '/forgotten', value: '1' });
    await eventually('n5 has the value', async () => (await valueAt('n5', '/forgotten')) === '1');
    await cluster.node('n5').kill();
    await cluster.node('n5').restart();
    await waitUntilConnected();
    await request('n1', { op: 'set', key: '/heard', value: '2' });
    await eventually('n5 has what came after', async () => (await valueAt('n5', '/heard')) === '2');
    expect(await valueAt('n5', '/forgotten')).to.equal(null);
  });

  slow.it('known flaw: nodes that diverge during a partition never converge', async () => {
    const revs = async () =>
      Promise.all(['n1', 'n5'].map(async id => (await request(id, { op: 'status' })).rev));
    const [leaderRev = 0, followerRev = 0] = await revs();
    cluster.partition([['n5'], ['n1', 'n2', 'n3', 'n4']]);
    cluster.resetConnections('n1', 'n5'); // otherwise the buffered messages would still arrive
    await request('n1', { op: 'set', key: '/missed', value: 'missed' });
    cluster.heal();
    await waitUntilConnected();
    for (let round = 1; round <= 10; round += 1)
      await request('n1', { op: 'set', key: `/seen/${round}`, value: 'seen' });
    await eventually('n5 has all that came after', async () => (await valueAt('n5', '/seen/10')) === 'seen');
    expect(await valueAt('n1', '/missed')).to.equal('missed');
    expect(await valueAt('n5', '/missed')).to.equal(null);
    const reason = 'each node counts its own revisions';
    expect(await revs(), reason).to.deep.equal([leaderRev + 11, followerRev + 10]);
  });

  slow.it('known flaw: two updates with the same condition both succeed, and one is lost', async () => {
    const { mod } = await request('n1', { op: 'set', key: '/counter', value: '7' });
    for (const id of ['n2', 'n3', 'n4', 'n5']) cluster.delay(id, 150);
    const condition = { mod };
    const replies = await Promise.all([
      request('n1', { op: 'set', key: '/counter', value: '8 by one', if: condition }),
      request('n1', { op: 'set', key: '/counter', value: '8 by another', if: condition }),
    ]);
    expect(replies.map(reply => reply.ok)).to.deep.equal([true, true]);
    expect(await request('n1', { op: 'get', key: '/counter' })).to.include({ version: 3 });
  });
}
