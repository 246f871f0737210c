import { expect } from 'chai';
import { long } from '../shared/long.ts';
import { advance, simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';

describe(
  'a cluster on simulated sockets',
  simulated(() => {
    const cluster = TestCluster.forEachTest();

    long.it('a new leader takes over from a killed one, which catches up when it restarts', async () => {
      const leader = await cluster.bootstrap();
      expect(await cluster.set(leader, '/a', '1')).to.include({ ok: true });
      cluster.node(leader).kill();
      const successor = await cluster.leader();
      expect(await cluster.request(successor, { op: 'get', key: '/a' })).to.include({ value: '1' });
      expect(await cluster.set(successor, '/a', '2')).to.include({ ok: true });
      await cluster.node(leader).start();
      await cluster.waitForEqualState(successor, leader);
    });

    long.it('a key with a TTL expires although its leader has crashed', async () => {
      await cluster.bootstrap();
      const client = cluster.client();
      await client.set('/presence', 'here', { ttl: 60 });
      cluster.node(await cluster.leader()).kill();
      await advance(59_000);
      expect(await client.get('/presence')).to.include({ value: 'here' });
      await advance(5_000);
      expect(await cluster.run('get', '/presence')).to.include({ status: 1 });
    });

    it('only the majority accepts writes during a partition, and the minority catches up after it', async () => {
      await cluster.bootstrap();
      const [isolated = '', ...majority] = await cluster.idsFromLeader();
      cluster.partition([[isolated]]);
      await advance(10_000);
      expect(await cluster.set(isolated, '/a', 'minority')).to.include({ ok: false });
      const leader = await cluster.leader(...majority);
      expect(await cluster.set(leader, '/a', 'majority')).to.include({ ok: true });
      cluster.heal();
      await cluster.waitForEqualState(leader, isolated);
    });

    it('init bootstraps a cluster, and a user logs in with a password', async () => {
      for (const id of ['n1', 'n2', 'n3']) await cluster.start(id);
      const leader = await cluster.initialise('n1', 'n2', 'n3');
      const login = { user: 'admin', password: 'correct horse' };
      expect(await cluster.request(leader, { op: 'set-user', ...login, all: true })).to.include({ ok: true });
      expect(await cluster.request(leader, { op: 'auth', ...login })).to.include({ ok: true });
      const rejected = await cluster.request(leader, { op: 'auth', ...login, password: 'wrong' });
      expect(rejected.error).to.include({ code: 'UNAUTHENTICATED' });
    });
  }),
);

describe('a test cluster on real time', () => {
  const cluster = TestCluster.forEachTest();

  long.it(
    'a leader is elected, also after a restart of all nodes, although the election timeout outlasts any test',
    async () => {
      await cluster.bootstrap();
      const [, follower = ''] = await cluster.idsFromLeader();
      const { timer } = cluster.node(follower).running?.inspector?.view() ?? {};
      expect(timer?.timeout, 'in ticks').to.be.above(10_000);
      await Promise.all(cluster.ids.map(id => cluster.stop(id)));
      for (const id of cluster.ids) await cluster.start(id);
      await cluster.leader();
    },
  );
});
