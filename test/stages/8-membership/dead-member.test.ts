import { CoreCluster } from '../../../sim/core/core-cluster.ts';
import { Raft } from '../../../stages/8-membership/raft.ts';
import { itReacts, listOf, nodeIds } from '../../shared/reactions.ts';

const VOTERS = nodeIds(4);
const LEARNERS = ['n5', 'n6'];
const MEMBERS = [...VOTERS, ...LEARNERS];
/** Several times what a change needs, even with a second round of catching up. */
const ELECTION_TIMEOUTS = 4;

const without = (ids: readonly string[], id: string) => ids.filter(other => other !== id);

function passTime(cluster: CoreCluster, electionTimeouts: number): void {
  for (let ticks = 0; ticks < electionTimeouts * cluster.timing.electionTicks; ticks += 1) {
    cluster.tickAll();
    cluster.deliverAll();
  }
}

/** A cluster that n1 leads. One member has been down for long enough to be unreachable, and has missed a write. */
function clusterWithout(dead: string): CoreCluster {
  const cluster = new CoreCluster({
    nodes: nodeIds(7),
    members: VOTERS,
    make: (initialState, timing, random) => new Raft(initialState, timing, random),
  });
  cluster.timeOut('n1');
  cluster.deliverAll();
  cluster.changeMembership('n1', VOTERS, MEMBERS);
  cluster.deliverAll();
  cluster.crash(dead);
  cluster.propose('n1', 'x');
  passTime(cluster, 2);
  return cluster;
}

const describeMembers = (voters: readonly string[], members: readonly string[]) =>
  `has committed the voters ${listOf(voters)} and the learners ${listOf(members.filter(id => !voters.includes(id)))}`;

/** Asks n2, which is a live voter before and after every change. */
function describeOutcome(cluster: CoreCluster): string {
  const lagging = cluster.core('n1').membership?.laggingVoters ?? [];
  if (lagging.length > 0) return `still waits for ${listOf(lagging)} to catch up`;
  const { old, voters, nodes } = cluster.core('n2').state.committedConfiguration;
  return old === undefined
    ? describeMembers(voters, Object.keys(nodes))
    : 'is still in the joint configuration';
}

describe('stage 8: a change needs only majorities, and the nodes that gain a vote (§6, thesis §4.2.1)', () => {
  for (const [kind, dead] of [
    ['voter', 'n4'],
    ['learner', 'n6'],
  ] as const) {
    for (const [change, voters, members] of [
      ['add a learner', VOTERS, [...MEMBERS, 'n7']],
      ['promote a learner', [...VOTERS, 'n5'], MEMBERS],
      ['remove a live learner', VOTERS, without(MEMBERS, 'n5')],
      ['remove a live voter', without(VOTERS, 'n3'), without(MEMBERS, 'n3')],
      ['remove itself', without(VOTERS, 'n1'), without(MEMBERS, 'n1')],
      ['remove the dead node', without(VOTERS, dead), without(MEMBERS, dead)],
      ['replace the voter n4', [...without(VOTERS, 'n4'), 'n5'], without(MEMBERS, 'n4')],
    ] as const) {
      itReacts(
        `a leader can ${change} while the ${kind} ${dead} is down`,
        {
          state: `n1 leads the voters ${listOf(VOTERS)} and the learners ${listOf(LEARNERS)}; ${dead} is down, and lacks an entry`,
          message: `a request for the voters ${listOf(voters)} among ${listOf(members)}; then ${ELECTION_TIMEOUTS} election timeouts pass`,
          expected: describeMembers(voters, members),
        },
        () => {
          const cluster = clusterWithout(dead);
          cluster.changeMembership('n1', voters, members);
          passTime(cluster, ELECTION_TIMEOUTS);
          return describeOutcome(cluster);
        },
      );
    }
  }
});
