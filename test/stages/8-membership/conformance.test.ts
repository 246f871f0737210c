import { startCluster, waitUntilReady } from '../../shared/cluster.ts';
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
  for (const role of ['the leader', 'a follower'] as const) clusterConformance({ stage: 8, role });

  // The end-to-end path: processes, TCP and gRPC.
  conformance({
    name: 'a follower process whose peers use gRPC',
    stage: 8,
    isReal: true,
    start: async () => {
      const cluster = await startCluster({ nodes: 3, flags: ['--transport', 'grpc'] });
      await waitUntilReady(cluster);
      return { address: cluster.node('n2').address, close: () => cluster.stop() };
    },
  });
});
