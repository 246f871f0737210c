import { clusterConformance } from '../../shared/cluster-conformance.ts';
import { long } from '../../shared/long.ts';

// The stages before and after keep the same contract in npm test.
long.describe('the line protocol:', () =>
  clusterConformance({
    stage: 3,
    roles: ['the leader'],
    exceptions: { reads: { local: true }, linearizable: false },
  }),
);
