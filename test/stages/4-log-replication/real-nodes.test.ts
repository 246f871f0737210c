import { expect } from 'chai';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

/** Repeats the failure scenarios of stage 2, which stage 4 handles correctly, and shows what still breaks. */
describe(
  'log replication between whole nodes',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ stage: 4, nodes: 5 });
    const valueAt = async (id: string, key: string) => (await cluster.request(id, { op: 'get', key })).value;
    const write = async (value: string) => {
      expect(await cluster.set('n1', '/a', value)).to.include({ ok: true });
    };

    slow.it('a write that reached no majority is later applied on every node, or on none', async () => {
      await write('old');
      await eventually('n2 has the value', async () => (await valueAt('n2', '/a')) === 'old');
      for (const id of ['n3', 'n4', 'n5']) cluster.node(id).kill();
      const { error } = await cluster.request('n1', { op: 'set', key: '/a', value: 'new', timeout: 500 });
      expect(error).to.include({ code: 'TIMEOUT', definite: false });
      expect(await valueAt('n1', '/a')).to.equal('old');
      expect(await valueAt('n2', '/a'), 'what is not committed is not applied').to.equal('old');
      for (const id of ['n3', 'n4', 'n5']) await cluster.node(id).restart();
      for (const id of cluster.ids) {
        await eventually(`${id} has the value`, async () => (await valueAt(id, '/a')) === 'new');
      }
      await cluster.waitForEqualState(...cluster.ids);
    });

    long.it('a follower keeps its data across a restart, and gets the writes that it missed', async () => {
      await write('1');
      await eventually('n5 has the value', async () => (await valueAt('n5', '/a')) === '1');
      cluster.node('n5').kill();
      await write('2');
      await cluster.node('n5').restart();
      await eventually('n5 has caught up', async () => (await valueAt('n5', '/a')) === '2');
      await cluster.waitForEqualState(...cluster.ids);
    });

    long.it('a follower can forward a write after a long outage', async () => {
      await write('1');
      cluster.node('n5').kill();
      // Long enough for the leader's reconnect backoff to grow.
      await advance(2_000);
      await cluster.node('n5').restart();
      expect(await cluster.request('n5', { op: 'set', key: '/a', value: '2' })).to.include({
        ok: true,
      });
    });

    long.it('nodes have equal data and revisions again after a partition', async () => {
      await write('1');
      cluster.partition([['n5'], ['n1', 'n2', 'n3', 'n4']]);
      cluster.resetConnections('n1', 'n5');
      await write('missed');
      cluster.heal();
      await eventually(
        'n5 has the writes that it missed',
        async () => (await valueAt('n5', '/a')) === 'missed',
      );
      await cluster.waitForEqualState(...cluster.ids);
      const [atN1, atN5] = await Promise.all([
        cluster.request('n1', { op: 'get', key: '/a' }),
        cluster.request('n5', { op: 'get', key: '/a' }),
      ]);
      expect(atN5).to.deep.equal(atN1);
    });

    long.it(
      'one of two concurrent updates with the same condition succeeds, and the other gets CONFLICT',
      async () => {
        await write('7');
        const { mod } = await cluster.request('n1', { op: 'get', key: '/a' });
        for (const id of ['n2', 'n3', 'n4', 'n5']) cluster.delay(id, 150);
        const replies = await Promise.all([
          cluster.request('n1', { op: 'set', key: '/a', value: '8 by one', if: { mod } }),
          cluster.request('n1', { op: 'set', key: '/a', value: '8 by another', if: { mod } }),
        ]);
        expect(replies.map(reply => reply.ok).sort()).to.deep.equal([false, true]);
        expect(replies.find(reply => !reply.ok)?.error).to.include({ code: 'CONFLICT', definite: true });
      },
    );

    long.it('still breaks: no write is possible while the fixed leader is down', async () => {
      await write('1');
      cluster.node('n1').kill();
      await eventually('n2 has noticed', async () => {
        const { error } = await cluster.request('n2', { op: 'set', key: '/a', value: '2', timeout: 1_000 });
        return error?.code === 'NO_LEADER' || error?.code === 'TIMEOUT' || error?.code === 'LEADER_LOST';
      });
      expect(await cluster.status('n2')).to.include({ role: 'follower', term: 1 });
    });

    it('still breaks: an isolated follower serves stale reads', async () => {
      await write('1');
      await eventually('n5 has the value', async () => (await valueAt('n5', '/a')) === '1');
      cluster.partition([['n5'], ['n1', 'n2', 'n3', 'n4']]);
      await write('2');
      const { rev = 0 } = await cluster.request('n1', { op: 'get', key: '/a' });
      expect(await cluster.request('n5', { op: 'get', key: '/a' })).to.include({ value: '1', local: true });
      const watch = { op: 'watch', key: '/a', from: rev + 2 };
      expect((await cluster.request('n5', watch)).error).to.include({ code: 'FUTURE_REV', retry: true });
      expect((await cluster.request('n1', watch)).error).to.include({ code: 'FUTURE_REV', retry: false });
    });
  }),
);
