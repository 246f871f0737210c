import { expect } from 'chai';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'the number of client connections',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 3 });

    it('counts no peer, however often the peers have reconnected', async () => {
      const connection = await cluster.connect(cluster.address('n1'));
      const count = async () => (await connection.request({ op: 'status' })).connections;
      await advance(1_000);
      const before = await count();
      for (const peer of ['n2', 'n3']) cluster.resetConnections('n1', peer);
      await advance(1_000);
      expect({ before, after: await count() }).to.deep.equal({ before: 1, after: 1 });
    });
  }),
);
