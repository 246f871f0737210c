import { expect } from 'chai';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'heartbeats between whole nodes',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ stage: 5 });

    beforeEach(async () => {
      expect(await cluster.set('n2', '/a', '1')).to.include({ ok: true });
    });

    slow.it('an isolated leader replies with NO_QUORUM instead of hanging', async () => {
      const client = await LineClient.connect(cluster.address('n1'));
      cluster.partition([['n1'], ['n2', 'n3']]);
      // Send the write immediately: a leader that has already noticed the loss of its quorum would reject it up front.
      const inFlight = client.request({ op: 'set', key: '/a', value: '2', timeout: 10_000 });
      expect((await inFlight).error).to.include({ code: 'NO_QUORUM', definite: false });
      await client.close();
      expect((await cluster.request('n1', { op: 'set', key: '/a', value: '3' })).error).to.include({
        code: 'NO_QUORUM',
        definite: true,
        retry: true,
      });
      const read = await cluster.request('n1', { op: 'get', key: '/a' });
      expect(read.error, 'never the value that may be old').to.include({ code: 'NO_QUORUM', definite: true });
      cluster.heal();
      await eventually(
        'the leader serves reads again',
        async () => (await cluster.request('n1', { op: 'get', key: '/a' })).ok,
      );
    });

    long.it('a read at a follower returns the latest committed value', async () => {
      for (let number = 2; number < 30; number += 1) {
        await cluster.request('n1', { op: 'set', key: '/a', value: `${number}` });
        expect(await cluster.request('n3', { op: 'get', key: '/a' })).to.include({ value: `${number}` });
      }
    });

    slow.it('an isolated follower returns a value only for stale reads', async () => {
      await eventually(
        'n3 has the value',
        async () => (await cluster.request('n3', { op: 'get', key: '/a', read: 'stale' })).value === '1',
      );
      cluster.partition([['n3'], ['n1', 'n2']]);
      await cluster.request('n1', { op: 'set', key: '/a', value: '2' });
      expect((await cluster.request('n3', { op: 'get', key: '/a', timeout: 1_000 })).error).to.include({
        definite: true,
      });
      expect(await cluster.request('n3', { op: 'get', key: '/a', read: 'stale' })).to.include({ value: '1' });
    });

    it('status at a follower shows the time since last leader contact', async () => {
      expect((await cluster.status('n2')).silence).to.be.a('number');
      cluster.node('n1').pause();
      await advance(500);
      expect((await cluster.status('n2')).silence).to.be.within(450, 650);
      cluster.node('n1').resume();
      await eventually(
        'n2 hears from the leader again',
        async () => (await cluster.status('n2')).silence < 300,
      );
    });

    long.it('a write without a reachable leader gets a definite NO_LEADER at once', async () => {
      cluster.node('n1').kill();
      const removal = () => cluster.request('n2', { op: 'remove', key: '/none' });
      await eventually('n2 has lost the connection', async () => (await removal()).error?.definite);
      for (const timeout of [5_000, 100]) {
        const { error } = await cluster.request('n2', { op: 'set', key: '/unled', value: '1', timeout });
        expect(error).to.include({ code: 'NO_LEADER', definite: true, retry: true });
      }
      await cluster.node('n1').restart();
      await eventually(
        'n1 is reachable again',
        async () => (await cluster.request('n2', { op: 'get', key: '/a' })).ok,
      );
      expect(await cluster.request('n2', { op: 'get', key: '/unled' })).to.include({ value: null });
    });

    long.it('still breaks: a dead leader is never replaced', async () => {
      cluster.node('n1').kill();
      await eventually(
        'n2 has had no leader contact for 2 s',
        async () => (await cluster.status('n2')).silence > 2_000,
      );
      expect(await cluster.status('n2')).to.deep.include({ role: 'follower', term: 1 });
    });
  }),
);
