import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { eventually, healCluster, requesterFor, startCluster } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';

/** Repeats the failure scenarios of stage 2, which stage 4 handles correctly, and shows what still breaks. */
describe('log replication between real nodes', function () {
  this.timeout(60_000);
  let cluster: Cluster;
  const request = requesterFor(() => cluster);
  const valueAt = async (id: string, key: string) => (await request(id, { op: 'get', key })).value;
  const write = async (value: string) => {
    await eventually(
      `the write of ${value} is committed`,
      async () => (await request('n1', { op: 'set', key: '/a', value })).ok,
    );
  };

  before(async () => {
    cluster = await startCluster({ stage: 4, nodes: 5 });
  });
  beforeEach(() => healCluster(cluster));
  after(() => cluster.stop());

  async function waitForEqualHashes(): Promise<void> {
    await eventually('all nodes have the same applied index and hash', async () => {
      const hashes = await Promise.all(cluster.ids.map(id => request(id, { op: 'hash' })));
      return hashes.every(({ applied, hash }) => applied === hashes[0]?.applied && hash === hashes[0]?.hash);
    });
  }

  long.it('a write that reached no majority is later applied on every node, or on none', async () => {
    await write('old');
    await eventually('n2 has the value', async () => (await valueAt('n2', '/a')) === 'old');
    for (const id of ['n3', 'n4', 'n5']) await cluster.node(id).kill();
    const { error } = await request('n1', { op: 'set', key: '/a', value: 'new', timeout: 500 });
    expect(error).to.include({ code: 'TIMEOUT', definite: false });
    expect(await valueAt('n1', '/a')).to.equal('old');
    expect(await valueAt('n2', '/a'), 'what is not committed is not applied').to.equal('old');
    for (const id of ['n3', 'n4', 'n5']) await cluster.node(id).restart();
    for (const id of cluster.ids) {
      await eventually(`${id} has the value`, async () => (await valueAt(id, '/a')) === 'new');
    }
    await waitForEqualHashes();
  });

  it('a follower keeps its data across a restart, and gets the writes that it missed', async () => {
    await write('1');
    await eventually('n5 has the value', async () => (await valueAt('n5', '/a')) === '1');
    await cluster.node('n5').kill();
    await write('2');
    await cluster.node('n5').restart();
    await eventually('n5 has caught up', async () => (await valueAt('n5', '/a')) === '2');
    await waitForEqualHashes();
  });

  long.it('a follower can forward a write after a long outage', async () => {
    await write('1');
    await cluster.node('n5').kill();
    // Long enough for the leader's reconnect backoff to grow.
    await new Promise(resolve => setTimeout(resolve, 2_000));
    await cluster.node('n5').restart();
    expect(await request('n5', { op: 'set', key: '/a', value: '2', timeout: 30_000 })).to.include({
      ok: true,
    });
  });

  long.it('nodes have equal data and revisions again after a partition', async () => {
    await write('1');
    cluster.partition([['n5'], ['n1', 'n2', 'n3', 'n4']]);
    cluster.reset('n1', 'n5');
    await write('missed');
    cluster.heal();
    await eventually(
      'n5 has the writes that it missed',
      async () => (await valueAt('n5', '/a')) === 'missed',
    );
    await waitForEqualHashes();
    const [atN1, atN5] = await Promise.all([
      request('n1', { op: 'get', key: '/a' }),
      request('n5', { op: 'get', key: '/a' }),
    ]);
    expect(atN5).to.deep.equal(atN1);
  });

  long.it(
    'one of two concurrent updates with the same condition succeeds, and the other gets CONFLICT',
    async () => {
      await write('7');
      const { mod } = await request('n1', { op: 'get', key: '/a' });
      for (const id of ['n2', 'n3', 'n4', 'n5']) cluster.delay(id, 150);
      const replies = await Promise.all([
        request('n1', { op: 'set', key: '/a', value: '8 by one', if: { mod } }),
        request('n1', { op: 'set', key: '/a', value: '8 by another', if: { mod } }),
      ]);
      expect(replies.map(reply => reply.ok).sort()).to.deep.equal([false, true]);
      expect(replies.find(reply => !reply.ok)?.error).to.include({ code: 'CONFLICT', definite: true });
    },
  );

  it('still breaks: no write is possible while the fixed leader is down', async () => {
    await write('1');
    await cluster.node('n1').kill();
    await eventually('n2 has noticed', async () => {
      const { error } = await request('n2', { op: 'set', key: '/a', value: '2', timeout: 1_000 });
      return error?.code === 'NO_LEADER' || error?.code === 'TIMEOUT' || error?.code === 'LEADER_LOST';
    });
    expect(await request('n2', { op: 'status' })).to.include({ role: 'follower', term: 1 });
  });

  it('still breaks: an isolated follower serves stale reads', async () => {
    await write('1');
    await eventually('n5 has the value', async () => (await valueAt('n5', '/a')) === '1');
    cluster.partition([['n5'], ['n1', 'n2', 'n3', 'n4']]);
    await write('2');
    const { rev = 0 } = await request('n1', { op: 'get', key: '/a' });
    expect(await request('n5', { op: 'get', key: '/a' })).to.include({ value: '1', local: true });
    const watch = { op: 'watch', key: '/a', from: rev + 2 };
    expect((await request('n5', watch)).error).to.include({ code: 'FUTURE_REV', retry: true });
    expect((await request('n1', watch)).error).to.include({ code: 'FUTURE_REV', retry: false });
  });
});
