import { clusterConformance } from '../../shared/cluster-conformance.ts';
import { long } from '../../shared/long.ts';

// `npm test` runs these cases against stages 0 and 8.
long.describe('the line protocol:', () => {
  clusterConformance({
    stage: 2,
    role: 'the leader',
    exceptions: { reads: { local: true }, linearizable: false },
  });
});
