import { expect } from 'chai';
import { connect } from '../../../client/client.ts';
import { startBalancer } from '../../../sim/system/balancer.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { slow } from '../../shared/long.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

slow.describe(
  'a client behind a load balancer',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 3 });
    let connections = 0;

    /** The balancer gives its first connections to the follower that is returned, and all others to the leader. */
    async function startUnluckyBalancer(count: number) {
      const [leader = '', follower = ''] = await cluster.idsFromLeader();
      connections = 0;
      const address = startBalancer(simulation().createHost('balancer'), () => {
        connections += 1;
        return parseAddress(cluster.address(connections <= count ? follower : leader));
      });
      return { address, follower: cluster.node(follower) };
    }

    it('keeps its lock although it is sent to its silent node five more times', async () => {
      const { address, follower } = await startUnluckyBalancer(6);
      await using client = connect(address);
      const lock = await client.lock('job');
      follower.pause();
      await advance(12_000);
      expect({ isHeld: lock.isHeld, connections }).to.deep.equal({ isHeld: true, connections: 7 });
    });

    it('makes its first call in time although it is sent to a silent node twice', async () => {
      const { address, follower } = await startUnluckyBalancer(2);
      follower.pause();
      await using client = connect(address);
      expect(await client.set('/k', 'v')).to.include({ ok: true });
    });
  }),
);
