import { expect } from 'chai';
import { slow } from '../../shared/long.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

slow.describe(
  'a client that follows keys while nothing changes',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 3 });

    async function followAtFollower() {
      const leader = await cluster.leader();
      const follower = cluster.ids.find(id => id !== leader) as string;
      const client = cluster.client([follower, leader]);
      await client.cached('/app/').ready;
      return { client, follower, leader };
    }

    it('gets less than 40 bytes a second', async () => {
      const { client } = await followAtFollower();
      await advance(100);
      let bytes = 0;
      for (const socket of simulation().network.socketsOf(cluster.hostOf(client).name))
        socket.on('data', chunk => {
          bytes += chunk.length;
        });
      await advance(20_000);
      expect(bytes / 20).to.be.within(10, 40);
      await client.close();
    });

    it('leaves a frozen node within about 3 s', async () => {
      const { client, follower, leader } = await followAtFollower();
      await advance(5_000);
      const moves: string[] = [];
      client.on('connected', ({ address }) => moves.push(address));
      cluster.node(follower).pause();
      await advance(3_200);
      cluster.node(follower).resume();
      expect(moves).to.deep.equal([cluster.address(leader)]);
    });
  }),
);
