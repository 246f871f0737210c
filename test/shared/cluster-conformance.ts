import type { Cluster } from '../../lab/cluster/cluster.ts';
import { eventually, leaderOf, requesterFor, startCluster } from './cluster.ts';
import type { Exceptions } from './conformance/subject.ts';
import { conformance } from './conformance.ts';

/** Finds the node to test by its role. */
const ROLES = {
  'the leader': (leader: string) => leader,
  'a follower': (leader: string, ids: readonly string[]) => ids.find(id => id !== leader) ?? '',
} as const;

interface ClusterConformanceOptions {
  readonly stage: number;
  readonly roles: readonly (keyof typeof ROLES)[];
  readonly flags?: readonly string[];
  readonly exceptions?: Exceptions;
}

/** Runs the PROTOCOL.md conformance suite against one node of each given role. */
export function clusterConformance({
  stage,
  roles,
  flags = [],
  exceptions = {},
}: ClusterConformanceOptions): void {
  describe(['a cluster of stage', stage, ...flags].join(' '), () => {
    let cluster: Cluster;
    const request = requesterFor(() => cluster);

    before(async function () {
      this.timeout(60_000);
      cluster = await startCluster({ stage, nodes: 3, flags });
    });
    after(() => cluster.stop());

    for (const role of roles) {
      const start = async () => {
        const node = cluster.node(ROLES[role](await leaderOf(cluster.ids, request), cluster.ids));
        await eventually(
          'the cluster accepts writes',
          async () => (await request(node.id, { op: 'remove', key: '/none' })).ok,
        );
        return { address: node.address, close: async () => {} };
      };
      conformance({ name: role, stage, start, exceptions });
    }
  });
}
