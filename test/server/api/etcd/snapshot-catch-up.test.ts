import { expect } from 'chai';
import { outcomeOf } from '../../../client/outcome.ts';
import { slow } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { WITH_ETCD } from './etcd-cluster.ts';

describe(
  'an etcd call at a follower that catches up from a snapshot',
  simulated(() => {
    const history = { revisions: 5, characters: 1_000_000 };
    const cluster = TestCluster.forEachTest({ ...WITH_ETCD, history, limits: { tail: 0, catchUp: 0 } });
    const at = (id: string) => new EtcdClient(cluster.etcdAddress(id));
    beforeEach(() => cluster.elect('n1'));

    async function join(id: string, method: string, value = '') {
      const { lease } = await cluster.request('n1', { op: 'grant', ttl: 900 });
      const outcome = outcomeOf(at(id).call(method, { name: 'jobs', lease, value }));
      await advance(100);
      return { outcome, leave: () => cluster.request('n1', { op: 'revoke', lease }) };
    }

    /** Neither the leader's log nor its history has the change when n3 returns. */
    async function hideFromFollower(change: () => Promise<unknown> = async () => {}): Promise<void> {
      cluster.partition([['n3']]);
      await advance(5_000);
      await change();
      for (let count = 0; count < 4 * history.revisions; count += 1)
        await cluster.request('n1', { op: 'set', key: '/other', value: String(count) });
      await cluster.request('n1', { op: 'snapshot' });
      cluster.heal();
      await advance(10_000);
    }

    for (const method of ['Lock', 'Campaign'])
      slow.it(`${method} keeps its place, and gets its turn`, async () => {
        const [holder, first, second] = [
          await join('n1', method),
          await join('n3', method),
          await join('n3', method),
        ];
        const states = () => ({ first: first.outcome.state, second: second.outcome.state });
        await hideFromFollower();
        expect(states()).to.deep.equal({ first: 'pending', second: 'pending' });
        await hideFromFollower(holder.leave);
        expect(states()).to.deep.equal({ first: 'resolved', second: 'pending' });
        expect(await cluster.request('n3', { op: 'status' })).to.include({ watches: 2 });
        await first.leave();
        await advance(100);
        expect(states()).to.deep.equal({ first: 'resolved', second: 'resolved' });
      });

    slow.it('a waiter fails if the snapshot lacks its key', async () => {
      await join('n1', 'Lock');
      const waiter = await join('n3', 'Lock');
      await hideFromFollower(waiter.leave);
      expect(waiter.outcome.error).to.include({ details: 'mutex: session is expired' });
    });

    slow.it('Observe goes on, and sends a leader only if it is new', async () => {
      const observed: string[] = [];
      const observer = at('n3').stream('Observe', { name: 'jobs' });
      observer.on('data', ({ kv }) => observed.push(String(kv.value)));
      observer.on('error', error => observed.push(String(error)));
      await advance(100);
      await hideFromFollower();
      const leader = await join('n1', 'Campaign', 'one');
      await join('n1', 'Campaign', 'two');
      await hideFromFollower();
      await hideFromFollower(leader.leave);
      expect(observed).to.deep.equal(['one', 'two']);
      observer.cancel();
    });
  }),
);
