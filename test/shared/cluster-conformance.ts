import type { Cluster } from '../../lab/cluster/cluster.ts';
import {
  connectedLeader,
  eventually,
  leaderOf,
  requesterFor,
  startCluster,
  waitUntilReady,
} from './cluster.ts';
import type { Exceptions } from './conformance/subject.ts';
import { conformance } from './conformance.ts';

/** Finds the node to test by its role. */
const ROLES = {
  'the leader': (leader: string) => leader,
  'a follower': (leader: string, ids: readonly string[]) => ids.find(id => id !== leader) ?? '',
} as const;

/** The cases do not retry, so a node that waits for a CPU must not cause an election or the loss of the quorum. */
const ELECTION_TIMEOUT_MS = 3_000;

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
      const timing = ['--election-timeout', String(ELECTION_TIMEOUT_MS)];
      cluster = await startCluster({ stage, nodes: 3, flags: [...timing, ...flags] });
      // Stages without a log have no feature level.
      await (stage >= 4 ? waitUntilReady(cluster) : connectedLeader(cluster));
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
