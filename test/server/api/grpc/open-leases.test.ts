import { eventually } from '../../../shared/cluster.ts';
import { long } from '../../../shared/long.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

const LEASES = 3_000;
const LEASES_PER_REQUEST = 500;

long.describe('a cluster whose nodes use gRPC', () => {
  const cluster = TestCluster.forSuite({ nodes: 3, transport: 'grpc' });

  it('renews thousands of leases in memory, and not through the log', async () => {
    const leader = await cluster.leader();
    const client = cluster.client([leader], { session: false });
    const granted = await Promise.all(Array.from({ length: LEASES }, () => client.grant(3_600)));
    const ids = granted.map(({ lease }) => lease);
    async function countEntriesOfRenewals(): Promise<number> {
      const { commit } = await cluster.status(leader);
      for (let start = 0; start < LEASES; start += LEASES_PER_REQUEST)
        await client.request('renew', { leases: ids.slice(start, start + LEASES_PER_REQUEST) });
      return (await cluster.status(leader)).commit - commit;
    }
    await eventually('a round of renewals adds no entry', async () => (await countEntriesOfRenewals()) === 0);
  });
});
