import { clusterConformance } from '../../shared/cluster-conformance.ts';
import { conformance } from '../../shared/conformance.ts';
import { long } from '../../shared/long.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

conformance({
  name: 'a single node of stage 8',
  stage: 8,
  start: async () => {
    const cluster = await TestCluster.of('n1');
    return { address: cluster.address('n1'), close: () => cluster.close() };
  },
});

long.describe('the line protocol:', () => {
  clusterConformance({ stage: 8, roles: ['the leader', 'a follower'] });
  clusterConformance({ stage: 8, roles: ['a follower'], flags: ['--transport', 'grpc'] });
});
