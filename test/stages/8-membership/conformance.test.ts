import { clusterConformance } from '../../shared/cluster-conformance.ts';
import { RUNS_LONG_TESTS } from '../../shared/long.ts';

clusterConformance({ stage: 8, roles: RUNS_LONG_TESTS ? ['the leader', 'a follower'] : ['a follower'] });
if (RUNS_LONG_TESTS) clusterConformance({ stage: 8, roles: ['a follower'], flags: ['--transport', 'grpc'] });
