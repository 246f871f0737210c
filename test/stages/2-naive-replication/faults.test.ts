import { naiveReplication } from '../../shared/naive-replication.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'naive replication',
  simulated(() => {
    naiveReplication(async () => {
      const cluster = new TestCluster();
      await cluster.bootstrap({ stage: 2, nodes: 5 });
      return cluster;
    });
  }),
);
