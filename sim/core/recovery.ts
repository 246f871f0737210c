/** Progress. Many mistakes break no invariant, and leave a cluster stuck although a majority of it is healthy. */
import { quorumOf } from '../../src/raft/configuration.ts';
import { violated } from '../checks/violation.ts';
import type { CoreCluster } from './core-cluster.ts';

/** Leaves room for several split votes. */
const MAX_ELECTION_TIMEOUTS = 20;
const LAST_COMMAND = 'last';

/** Whether the other nodes can go on without this one, whichever configuration ends up in effect. */
export function isDispensable(cluster: CoreCluster, id: string): boolean {
  const cores = cluster.ids.filter(other => cluster.isRunning(other)).map(other => cluster.core(other));
  if (cores.some(({ election, state }) => election === undefined && state.leader === id)) return false;
  return (
    cores.length > 0 &&
    cores.every(({ state }) =>
      state.configurations.every(
        ({ configuration }) =>
          configuration.voters.length === 0 || quorumOf(configuration).hasMajority(voter => voter !== id),
      ),
    )
  );
}

/** Starts every node, and repairs every disk and link. */
export function repair(cluster: CoreCluster): void {
  cluster.installsLate = false;
  cluster.heal();
  for (const id of cluster.ids) {
    if (!cluster.isRunning(id)) cluster.restart(id);
    cluster.releaseDisk(id);
  }
}

/**
 * Lets time pass, until the nodes that run have elected a leader, have finished or abandoned any membership change, and
 * have applied a new command. They must be a majority. Returns that leader.
 */
export function checkRecovery(cluster: CoreCluster): string {
  const running = cluster.ids.filter(id => cluster.isRunning(id));
  // Without heartbeats, only a new connection makes a leader notice a lost message.
  for (const id of running)
    if (cluster.core(id).heartbeats === undefined) for (const peer of running) cluster.linkUp(id, peer);
  // The host abandons a change whose new voters cannot catch up.
  if (running.length < cluster.ids.length)
    for (const id of running) cluster.core(id).membership?.cancelChange();
  let proposedInTerm: number | undefined;
  for (let ticks = 0; ; ticks += 1) {
    cluster.deliverAll();
    const [leader = ''] = cluster.leaders;
    if (findUnsettled(cluster) === undefined && cluster.core(leader).state.term !== proposedInTerm) {
      proposedInTerm = cluster.core(leader).state.term;
      cluster.propose(leader, LAST_COMMAND);
      cluster.deliverAll();
    }
    const obstacle = findUnsettled(cluster) ?? findLagging(cluster);
    if (obstacle === undefined) return leader;
    if (ticks === MAX_ELECTION_TIMEOUTS * cluster.timing.electionTicks) {
      const [property, finding] = obstacle;
      violated(
        property,
        `${running.join(', ')} have been healthy for ${MAX_ELECTION_TIMEOUTS} election timeouts, but ${finding}`,
      );
    }
    cluster.tickAll();
  }
}

type Obstacle = readonly [property: string, finding: string];

function findUnsettled(cluster: CoreCluster): Obstacle | undefined {
  const [leader, ...others] = cluster.leaders;
  if (leader === undefined) return ['one leader after recovery', 'none of them leads'];
  if (others.length > 0) return ['one leader after recovery', `${cluster.leaders.join(' and ')} all lead`];
  const { state, membership } = cluster.core(leader);
  const { configuration, configurationIndex, commitIndex, termStartIndex } = state;
  const unfinished = (finding: string): Obstacle => [
    'membership after recovery',
    `the leader ${leader} ${finding}`,
  ];
  if (state.transfer !== undefined) return ['one leader after recovery', `${leader} is still handing over`];
  if (commitIndex < Math.max(termStartIndex, configurationIndex))
    return [
      'replication after recovery',
      `the leader ${leader} has committed only ${commitIndex} of its ${state.log.last.index} entries`,
    ];
  if (configuration.old !== undefined)
    return unfinished(`is still in the joint configuration of entry ${configurationIndex}`);
  if (!configuration.voters.includes(leader))
    return unfinished('is no longer a voter, and has not stepped down');
  if (membership?.changeBlocker !== undefined)
    return unfinished(`refuses the next change with '${membership.changeBlocker}'`);
  return undefined;
}

function findLagging(cluster: CoreCluster): Obstacle | undefined {
  const { id: leader, configuration, log } = cluster.core(cluster.leaders[0] ?? '').state;
  const lagging = Object.keys(configuration.nodes).find(
    id =>
      cluster.isRunning(id) &&
      (cluster.history(id).length < log.last.index || !cluster.applied(id).includes(LAST_COMMAND)),
  );
  if (lagging === undefined) return undefined;
  const applied = cluster.history(lagging).length;
  return [
    'replication after recovery',
    `${lagging} has applied only ${applied} of the ${log.last.index} entries of the leader ${leader}`,
  ];
}
