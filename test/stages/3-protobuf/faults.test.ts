import { Cluster } from '../../../lab/cluster/cluster.ts';
import { full } from '../../shared/long.ts';
import { naiveReplication } from '../../shared/naive-replication.ts';

// Stage 2 runs these tests for each commit. Here, each of them starts five real nodes.
full.describe('naive replication over gRPC', () =>
  naiveReplication(async () => {
    const cluster = await Cluster.start({ stage: 3, nodes: 5, hasSwitchboard: true });
    return Object.assign(cluster, { resetConnections: cluster.reset, close: cluster.stop });
  }),
);
