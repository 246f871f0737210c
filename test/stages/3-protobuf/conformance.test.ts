import { clusterConformance } from '../../shared/cluster-conformance.ts';
import { long } from '../../shared/long.ts';

// `npm test` runs these cases against stages 0 and 8.
long.describe('the line protocol:', () => {
  // On real time, because of grpc-js.
  clusterConformance({
    stage: 3,
    role: 'the leader',
    exceptions: { reads: { local: true }, linearizable: false },
    isReal: true,
  });
});
