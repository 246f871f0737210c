import { clusterConformance } from '../../shared/cluster-conformance.ts';
import { ALL } from '../../shared/long.ts';

clusterConformance({ stage: 8, roles: ALL ? ['the leader', 'a follower'] : ['a follower'] });
if (ALL) clusterConformance({ stage: 8, roles: ['a follower'], flags: ['--transport', 'grpc'] });
