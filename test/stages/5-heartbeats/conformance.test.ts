import { clusterConformance } from '../../shared/cluster-conformance.ts';
import { long } from '../../shared/long.ts';

// A follower forwards its requests to the leader. Stages 4 and 8 test the leader directly.

// `npm test` runs these cases against stages 0 and 8. Stages 6 and 7 have tests of their own.
long.describe('the line protocol:', () => clusterConformance({ stage: 5, roles: ['a follower'] }));
