import { clusterConformance } from '../../shared/cluster-conformance.ts';
import { long } from '../../shared/long.ts';

// `npm test` runs these cases against stages 0 and 8.
long.describe('the line protocol:', () => {
  for (const role of ['the leader', 'a follower'] as const) clusterConformance({ stage: 5, role });
});
