import { expect } from 'chai';
import { eventually } from '../../../shared/cluster.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { ONE_NODE } from './etcd-cluster.ts';

interface Leader {
  readonly key: Buffer;
  readonly rev: number;
  readonly lease: number;
}

describe(
  'the election service of etcd',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);
    let elections: EtcdClient;

    before(async () => {
      elections = new EtcdClient(cluster.etcdAddress('n1'));
    });

    const campaign = async (name: string, value: string) => {
      const { lease } = await cluster.request('n1', { op: 'grant', ttl: 60 });
      const call = elections.call('Campaign', { name, value, lease });
      return { call, lease, won: call.then(({ leader }) => leader as Leader) };
    };
    const leaderOf = async (name: string) => {
      const { kv } = await elections.call('Leader', { name });
      return String((kv as { value: Buffer }).value);
    };
    const errorDetailsOf = (call: Promise<unknown>) =>
      call.then(
        () => 'no error',
        ({ details }) => details,
      );
    const countCandidates = async (name: string) =>
      (await cluster.request('n1', { op: 'list', prefix: `${name}/` })).keys.length;

    it('candidates are elected in turn, each when its predecessor resigns', async () => {
      const first = await campaign('boss', 'one');
      const leader = await first.won;
      expect(String(leader.key)).to.equal(`boss/${first.lease.toString(16)}`);
      const second = await campaign('boss', 'two');
      await eventually('the client is queued', async () => (await countCandidates('boss')) === 2);
      expect(await leaderOf('boss')).to.equal('one');
      await elections.call('Resign', { leader });
      await elections.call('Resign', { leader: await second.won });
      expect(await errorDetailsOf(leaderOf('boss'))).to.equal('election: no leader');
    });

    it('only the leader can change the proclaimed value', async () => {
      const { won } = await campaign('word', 'old');
      const leader = await won;
      await elections.call('Proclaim', { leader, value: 'new' });
      expect(await leaderOf('word')).to.equal('new');
      const { lease } = await cluster.request('n1', { op: 'get', key: String(leader.key) });
      expect(lease).to.equal(leader.lease);
      await elections.call('Resign', { leader });
      const lateProclaim = elections.call('Proclaim', { leader, value: 'late' });
      expect(await errorDetailsOf(lateProclaim)).to.equal('election: not leader');
      expect(await errorDetailsOf(elections.call('Proclaim', { value: 'x' }))).to.include('"leader" field');
    });

    it('a cancelled campaign leaves no key behind, and a candidate whose key was removed does not win', async () => {
      const leader = await (await campaign('gone', 'one')).won;
      const [cancelled, removed] = [await campaign('gone', 'two'), await campaign('gone', 'three')];
      await eventually('both candidates are queued', async () => (await countCandidates('gone')) === 3);
      cancelled.call.cancel();
      expect(await errorDetailsOf(cancelled.won)).to.include('ancelled');
      await eventually(
        'the key of the candidate is removed',
        async () => (await countCandidates('gone')) === 2,
      );
      await cluster.request('n1', { op: 'revoke', lease: removed.lease });
      expect(await errorDetailsOf(removed.won)).to.equal('election: not leader');
      await elections.call('Resign', { leader });
    });

    it('an observer that repeats its request observes only once', async () => {
      const leader = await (await campaign('once', 'one')).won;
      const observed: string[] = [];
      const observer = elections.stream('Observe');
      observer.on('data', ({ kv }) => observed.push(String(kv.value)));
      for (const _ of [1, 2, 3]) observer.write({ name: 'once' });
      await eventually('the observer sees the leader', () => observed.length > 0);
      await elections.call('Proclaim', { leader, value: 'two' });
      await eventually('the observer sees the new value', () => observed.includes('two'));
      observer.cancel();
      expect(observed).to.deep.equal(['one', 'two']);
    });

    it('an observer sees each leader and each proclaimed value', async () => {
      const observed: string[] = [];
      const observer = elections.stream('Observe', { name: 'seen' });
      observer.on('data', ({ kv }) => observed.push(String(kv.value))).on('error', () => {});
      const waitForValues = (...values: string[]) =>
        eventually(`the observer sees ${values}`, () => String(observed) === String(values));
      const leader = await (await campaign('seen', 'one')).won;
      await waitForValues('one');
      await elections.call('Proclaim', { leader, value: 'more' });
      await waitForValues('one', 'more');
      const next = await campaign('seen', 'two');
      await elections.call('Resign', { leader });
      await waitForValues('one', 'more', 'two');
      await elections.call('Resign', { leader: await next.won });
      observer.cancel();
      await eventually(
        'the watches are cancelled',
        async () => (await cluster.request('n1', { op: 'status' })).watches === 0,
      );
    });
  }),
);
