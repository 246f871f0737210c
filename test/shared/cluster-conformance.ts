import { eventually } from './cluster.ts';
import type { ConformanceTarget } from './conformance.ts';
import { conformance } from './conformance.ts';
import { TestCluster } from './test-cluster.ts';

interface ClusterConformanceOptions extends Pick<ConformanceTarget, 'stage' | 'exceptions' | 'isReal'> {
  readonly role: 'the leader' | 'a follower';
}

/** Runs the protocol's conformance suite against one of three nodes. */
export function clusterConformance({ role, ...target }: ClusterConformanceOptions): void {
  const start = async () => {
    const cluster = new TestCluster();
    await cluster.bootstrap({ stage: target.stage });
    const [leader = '', follower = ''] = await cluster.idsFromLeader();
    const id = role === 'the leader' ? leader : follower;
    await eventually(
      'the cluster accepts writes',
      async () => (await cluster.request(id, { op: 'remove', key: '/none' })).ok,
    );
    return { address: cluster.address(id), close: () => cluster.close() };
  };
  conformance({ ...target, name: `${role} of stage ${target.stage}`, start });
}
