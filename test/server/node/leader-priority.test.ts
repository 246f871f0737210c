import { expect } from 'chai';
import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import { slow } from '../../shared/long.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'leader priorities',
  simulated(() => {
    const cluster = TestCluster.forEachTest();

    /** Starts n1, n2 and n3 with these priorities. Only n1 has led so far. */
    async function start(...priorities: number[]): Promise<void> {
      for (const [index, leaderPriority] of priorities.entries())
        await cluster.start(`n${index + 1}`, { leaderPriority });
      await cluster.initialise('n1');
      for (const id of ['n2', 'n3']) await cluster.addLearner(id, 'n1');
      await cluster.setVoters(cluster.ids, 'n1');
    }

    async function leaderAfter(milliseconds: number): Promise<string> {
      await advance(milliseconds);
      return cluster.leader();
    }

    it('the highest priority takes over after ten seconds, without failing a call or costing a lock', async () => {
      await start(0, 50, 100);
      const client = cluster.client();
      const lock = await client.lock('job', { ttl: 2 });
      expect(await leaderAfter(9_000)).to.equal('n1');
      for (let count = 1; count <= 30; count += 1) {
        expect(await client.add('/count')).to.include({ value: count });
        await advance(50);
      }
      expect({ leader: await cluster.leader(), isHeld: lock.isHeld }).to.deep.equal({
        leader: 'n3',
        isHeld: true,
      });
    });

    slow.it('a leader does not hand over to an equal priority, or to a learner', async () => {
      await start(50, 50, 0);
      await cluster.start('n4', { leaderPriority: 100 });
      await cluster.addLearner('n4', 'n1');
      expect(await leaderAfter(12_000)).to.equal('n1');
      await cluster.setVoters(cluster.ids, 'n1');
      expect(await leaderAfter(1_000)).to.equal('n4');
    });

    const BROKEN_LINKS = {
      'drops packets in one direction': () => simulation().network.cut('n2', 'n3'),
      'refuses connections': () => {
        simulation().network.refuse('n3', 'n2');
        cluster.resetConnections('n2', 'n3');
      },
      'refuses the connections of that follower': () => {
        simulation().network.refuse('n2', 'n3');
        cluster.resetConnections('n2', 'n3');
      },
    };
    for (const [fault, breakLink] of Object.entries(BROKEN_LINKS))
      slow.it(`the preferred voter is not chosen while its link to a follower ${fault}`, async () => {
        await start(0, 0, 1);
        await advance(5_000);
        breakLink();
        expect(await leaderAfter(20_000)).to.equal('n1');
        expect(await cluster.client(['n2']).set('/a', 'through n2')).to.include({ rev: 1 });
        cluster.heal();
        expect(await leaderAfter(13_000)).to.equal('n3');
      });

    slow.it('a member that the leader cannot reach either does not prevent the handover', async () => {
      await start(0, 0, 1);
      cluster.node('n2').kill();
      expect(await leaderAfter(13_000)).to.equal('n3');
    });

    slow.it('a broken connection restarts the ten seconds', async () => {
      await start(0, 0, 1);
      await advance(6_000);
      cluster.resetConnections('n1', 'n3');
      expect(await leaderAfter(9_000)).to.equal('n1');
      expect(await leaderAfter(2_000)).to.equal('n3');
    });

    slow.it('a successor that does not last waits twice as long, until it has lasted', async () => {
      await start(0, 0, 1);
      const crash = async () => {
        cluster.node('n3').kill();
        await cluster.leader();
        await cluster.node('n3').start();
      };
      expect(await leaderAfter(11_000)).to.equal('n3');
      await crash();
      expect(await leaderAfter(19_000)).not.to.equal('n3');
      expect(await leaderAfter(2_000)).to.equal('n3');
      await advance(61_000);
      await crash();
      expect(await leaderAfter(11_000)).to.equal('n3');
    });

    slow.it('the wait is twice as long after an attempt that fails', async () => {
      await start(0, 0, 1);
      const inspector = cluster.node('n1').running?.inspector;
      inspector?.onSend((_to, { type }) => type === 'timeout-now' && cluster.node('n3').kill());
      await advance(11_000);
      inspector?.onSend(undefined);
      await cluster.node('n3').start();
      expect(await leaderAfter(19_000)).to.equal('n1');
      expect(await leaderAfter(2_000)).to.equal('n3');
    });

    slow.it('a node that is stopping is not chosen', async () => {
      await start(0, 1, 2);
      for (let count = 0; count < THRESHOLDS.clientsReleasedAtOnce + 80; count += 1)
        void cluster.connect(cluster.address('n3'));
      await advance(8_000);
      const stopped = cluster.stop('n3');
      await advance(3_000);
      expect(await cluster.status('n2')).to.include({ role: 'leader' });
      await stopped;
    });

    for (const [priorities, successor] of [
      [[9, 2, 1], 'n2'],
      [[9, 1, 2], 'n3'],
    ] as const)
      for (const [event, leave] of Object.entries({
        stops: () => cluster.stop('n1'),
        'is removed': () => cluster.remove('n1'),
      }))
        slow.it(
          `a leader that ${event} prefers ${successor} with the priorities ${priorities.join(', ')}`,
          async () => {
            await start(...priorities);
            await advance(1_500);
            await leave();
            expect(await cluster.leader('n2', 'n3')).to.equal(successor);
          },
        );

    slow.it('status shows the priorities, and transfer-leader warns only of a lower one', async () => {
      await start(7, 7, 0);
      expect((await cluster.run('status')).out).to.match(/PRIORITY\n.* 7\n.* 7\n.* 0\n/);
      expect(await cluster.run('transfer-leader', 'n2')).to.include({ status: 0, err: '' });
      const { status, err } = await cluster.run('transfer-leader', 'n3');
      expect({ status, leader: await cluster.leader() }).to.deep.equal({ status: 0, leader: 'n3' });
      expect(err).to.include('the leadership will return to n1 or n2');
    });

    slow.it('status does not mention priorities if none is set', async () => {
      await start(0, 0, 0);
      const { out } = await cluster.run('status');
      expect(out + JSON.stringify(await cluster.status('n1')))
        .to.include('n3')
        .and.not.match(/priority/i);
    });
  }),
);
