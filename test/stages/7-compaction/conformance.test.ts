import { clusterConformance } from '../../shared/cluster-conformance.ts';
import { long, sample } from '../../shared/long.ts';

// `npm test` runs these cases against stages 0 and 8.
long.describe('the line protocol:', () => {
  for (const role of sample(['a follower', 'the leader'] as const, 1)) clusterConformance({ stage: 7, role });
});
