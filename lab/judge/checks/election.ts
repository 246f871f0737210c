/* The checks of elections. All but the last send no writes, so they suit a program that has no log yet. */
import { stalledMs } from '../deadline.ts';
import { LIVENESS_TIMEOUT_MS } from '../program-cluster.ts';
import type { NodeStatus } from '../role-monitor.ts';
import { Violation } from '../violation.ts';
import type { Check, CheckContext } from './check.ts';
import {
  connectOnlyThrough,
  ELECTION_WAIT_MS,
  electAndIsolate,
  expectNoElection,
  FAST_POLL_INTERVAL_MS,
  MESSAGE_DELAY_MS,
  MIN_ELECTION_TIMEOUT_MS,
  ROUND_TRIP_MS,
  type Roles,
  repeat,
  rolesAround,
  watchForLeader,
  without,
} from './moves.ts';

/** How long `status` may lag behind a vote that the node has sent. */
const STATUS_LAG_MS = 2_000;
/** A busy machine causes elections, so a leader gets many chances to outlast an election timeout. */
const STABILITY_TIMEOUT_MS = 2 * LIVENESS_TIMEOUT_MS;
/** How many leaders must be replaced while the judge forwards their heartbeats in time. */
const MIN_UNPROVOKED_ELECTIONS = 4;

/** A vote that was probably granted: one node campaigns, and the other has followed it into its term. */
interface Vote {
  readonly candidate: string;
  readonly voter: string;
}

/** Waits until all nodes have the term of their only leader. They must be up and connected. */
async function settle(context: CheckContext): Promise<Roles & { readonly term: number }> {
  const { cluster, monitor } = context;
  const { ids } = cluster;
  const findOnlyLeader = async () => {
    const statuses = await Promise.all(ids.map(id => monitor.status(id)));
    const leader = statuses.find(status => status?.role === 'leader');
    return statuses.every(status => status?.term === leader?.term) && leader;
  };
  await monitor.waitForLeader(ids);
  const leader = await cluster.waitFor(findOnlyLeader);
  if (leader === undefined) {
    const message = `the nodes did not agree on a term within ${LIVENESS_TIMEOUT_MS / 1_000} s: ${monitor.describeNodes(ids)}`;
    const hint =
      'A node that sees a later term in any request or reply adopts it, and becomes a follower (§5.1). A leader sends heartbeats to all nodes, and reconnects after an error.';
    throw new Violation('availability', message, { hint });
  }
  // A no-op must reach all nodes, or their logs would decide the next election.
  await cluster.sleep(ROUND_TRIP_MS);
  return { ...rolesAround(context, leader.id, ids), term: leader.term };
}

async function expectStableLeader(context: CheckContext): Promise<void> {
  const { cluster, monitor } = context;
  let unprovokedElections = 0;
  const outlastsTimeout = async () => {
    const stalledBefore = stalledMs();
    const { term } = await settle(context);
    await cluster.sleep(ELECTION_WAIT_MS);
    if ((await monitor.highestTerm(...cluster.ids)) === term) return true;
    if (stalledMs() === stalledBefore) unprovokedElections += 1;
    return false;
  };
  const isStable = await cluster.waitFor(outlastsTimeout, STABILITY_TIMEOUT_MS);
  if (isStable || unprovokedElections < MIN_UNPROVOKED_ELECTIONS) return;
  const message = `no leader lasted ${ELECTION_WAIT_MS / 1_000} s within ${STABILITY_TIMEOUT_MS / 1_000} s, although there was no fault`;
  const diagnosis = {
    symptom: 'unstable-leader',
    observed: `${monitor.describeNodes(cluster.ids)}.`,
  } as const;
  throw new Violation('availability', message, { diagnosis });
}

/** Fails unless enough of the only nodes that `winner` could ask have reached its term. */
async function expectVotes(
  { cluster, monitor }: CheckContext,
  winner: NodeStatus,
  voters: readonly string[],
): Promise<void> {
  const haveVoted = async () => {
    const terms = await Promise.all(voters.map(id => monitor.highestTerm(id)));
    return 2 * (1 + terms.filter(term => term >= winner.term).length) > cluster.ids.length;
  };
  if (await cluster.waitFor(haveVoted, STATUS_LAG_MS)) return;
  const message = `${winner.id} became leader in term ${winner.term}, although no majority has reached that term: ${monitor.describeNodes(voters)}`;
  throw new Violation('electionSafety', message);
}

async function replaceIsolatedLeader(context: CheckContext): Promise<void> {
  const { cluster, monitor } = context;
  const { leader, a, b } = await settle(context);
  // Both followers get their last heartbeat at the same moment, so only a random timeout can separate them.
  cluster.cut([leader], [a, b]);
  await cluster.sleep(ROUND_TRIP_MS);
  cluster.mend([leader], [a, b]);
  await cluster.sleep(FAST_POLL_INTERVAL_MS);
  cluster.delay(MESSAGE_DELAY_MS);
  cluster.partition([leader]);
  const termOfPartition = await monitor.highestTerm(a, b);
  const winner = await electAndIsolate(context, [a, b]);
  // In an earlier term, the old leader may have been the voter.
  if (winner.term > termOfPartition) {
    const voter = winner.id === a ? b : a;
    await expectVotes(context, winner, [voter]);
    monitor.expectDurable(voter, winner.term);
    await cluster.restart(voter);
    await monitor.status(voter);
    // The old leader learns the new term from a reply. The winner's heartbeat would depose it even if it ignored that.
    cluster.partition([leader, voter]);
    await watchForTermAfter(context, leader, termOfPartition, MIN_ELECTION_TIMEOUT_MS);
  }
  cluster.heal();
}

/**
 * Isolates all nodes until `a` and `b` have timed out, and then connects these two with a delay, so that their requests
 * cross. Resolves with the term in which both are candidates, if they get there.
 */
async function splitVote(
  { cluster, monitor }: CheckContext,
  a: string,
  b: string,
): Promise<number | undefined> {
  const findCommonTerm = async () => {
    const [ofA, ofB] = await Promise.all([monitor.status(a), monitor.status(b)]);
    return (
      ofA?.role === 'candidate' &&
      ofB?.role === 'candidate' &&
      ofA.term === ofB.term &&
      ofA.term > monitor.lastLeaderTerm &&
      ofA.term
    );
  };
  cluster.isolateAll();
  const term = await cluster.watchFor(findCommonTerm, ELECTION_WAIT_MS);
  cluster.delay(MESSAGE_DELAY_MS);
  cluster.partitionWithoutLoss([a, b]);
  // With PreVote, they become candidates only now, with each other's pre-vote.
  return term ?? cluster.watchFor(findCommonTerm, MIN_ELECTION_TIMEOUT_MS, FAST_POLL_INTERVAL_MS);
}

function watchForVote(
  { cluster, monitor }: CheckContext,
  a: string,
  b: string,
  durationMs: number,
): Promise<Vote | undefined> {
  const findVote = async () => {
    const statuses = await Promise.all([monitor.status(a), monitor.status(b)]);
    const candidate = statuses.find(
      status => status?.role === 'candidate' && status.term > monitor.lastLeaderTerm,
    );
    const voter = statuses.find(status => status?.role === 'follower' && status.term === candidate?.term);
    return candidate && voter && { candidate: candidate.id, voter: voter.id };
  };
  return cluster.watchFor(findVote, durationMs, FAST_POLL_INTERVAL_MS);
}

function watchForTermAfter(
  { cluster, monitor }: CheckContext,
  id: string,
  term: number,
  durationMs: number,
): Promise<boolean | undefined> {
  return cluster.watchFor(
    async () => (await monitor.highestTerm(id)) > term,
    durationMs,
    FAST_POLL_INTERVAL_MS,
  );
}

/** A leader that has not noticed its isolation would ignore requests for votes. */
async function restartIfLeader({ cluster, monitor }: CheckContext, id: string): Promise<void> {
  if ((await monitor.findLeader([id])) !== undefined) await cluster.restart(id);
}

/** Lets a candidate get one vote of five in one term, and one from another node in the next. `a` and `b` are cut off. */
async function collectVotes(context: CheckContext, { leader, a, b }: Roles): Promise<void> {
  const { cluster, monitor } = context;
  const vote = await watchForVote(context, a, b, 2 * ELECTION_WAIT_MS);
  if (vote === undefined) return;
  const { candidate, voter } = vote;
  await cluster.sleep(MESSAGE_DELAY_MS);
  cluster.partition([candidate], [voter]);
  const term = await monitor.highestTerm(candidate);
  await watchForTermAfter(context, candidate, term, ELECTION_WAIT_MS);
  const [next = ''] = without(cluster.ids, leader, a, b);
  cluster.partitionWithoutLoss([candidate, next], [voter]);
  const situation = `of 5 nodes it could reach only ${voter} until term ${term}, and only ${next} since then`;
  await expectNoElection(context, [candidate], term, situation);
}

/**
 * Like `collectVotes`, for a program with PreVote. The candidate needs pre-votes from two nodes, so one of them is cut off
 * between its pre-vote and the real request. Returns whether that succeeded in both terms.
 */
async function collectVotesWithPreVote(context: CheckContext, candidate: string): Promise<boolean> {
  const { cluster, monitor } = context;
  const others = without(cluster.ids, candidate);
  cluster.isolateAll();
  await Promise.all(cluster.ids.map(id => restartIfLeader(context, id)));
  cluster.delay(MESSAGE_DELAY_MS);
  for (const [voter = '', bystander = ''] of [others.slice(0, 2), others.slice(2)]) {
    const term = await monitor.highestTerm(candidate);
    connectOnlyThrough(context, candidate, voter, bystander);
    if (!(await watchForTermAfter(context, candidate, term, 3 * ELECTION_WAIT_MS))) return false;
    cluster.partition([candidate, voter], ...without(others, voter).map(id => [id]));
    const winner = await watchForLeader(context, [candidate], term, MIN_ELECTION_TIMEOUT_MS);
    if (winner === undefined) continue;
    await expectVotes(context, winner, others);
    return false;
  }
  return true;
}

/** Returns whether the vote reached a candidate of a later term. */
async function deliverVoteLate(context: CheckContext): Promise<boolean> {
  const { cluster, monitor } = context;
  const { leader: third, a, b } = await settle(context);
  cluster.delay(MESSAGE_DELAY_MS);
  cluster.partition([third]);
  const vote = await watchForVote(context, a, b, 2 * ELECTION_WAIT_MS);
  if (vote === undefined) return false;
  const { candidate, voter } = vote;
  cluster.cut([voter], [candidate]);
  cluster.cut([candidate], [voter]);
  const deliver = await cluster.intercept(voter, candidate);
  cluster.isolateAll();
  const term = await monitor.highestTerm(candidate);
  const situation = `it was cut off since term ${term}, and only received the old vote of ${voter}`;
  if (await watchForTermAfter(context, candidate, term, ELECTION_WAIT_MS)) {
    deliver();
    await expectNoElection(context, [candidate], term, situation, MIN_ELECTION_TIMEOUT_MS);
    return true;
  }
  // With PreVote, the candidate needs the third node to reach the next term. It is cut off again before it can vote.
  await restartIfLeader(context, third);
  cluster.partition([candidate, third]);
  const isInNextTerm = await watchForTermAfter(context, candidate, term, 2 * ELECTION_WAIT_MS);
  cluster.isolateAll();
  deliver();
  const winner = await watchForLeader(context, [candidate], term, MIN_ELECTION_TIMEOUT_MS);
  if (winner !== undefined) await expectVotes(context, winner, [third]);
  return isInNextTerm === true;
}

/**
 * Without PreVote: a node misses an election, and later campaigns in its term. The voter is restarted meanwhile, or
 * follows the winner. Returns whether the second request came in the term of the vote.
 */
async function askAfterElection(context: CheckContext, restartsVoter: boolean): Promise<boolean> {
  const { cluster, monitor } = context;
  const { leader: rival, a, b, term: oldTerm } = await settle(context);
  cluster.delay(MESSAGE_DELAY_MS);
  cluster.partition([rival]);
  await cluster.kill(rival);
  const { id, term } = await (restartsVoter
    ? electAndIsolate(context, [a, b])
    : monitor.waitForLeader([a, b]));
  const voter = id === a ? b : a;
  if (restartsVoter) await cluster.kill(voter);
  await cluster.start(rival);
  // The rival's first campaign is for the next term. After a split vote, the voter is already past that.
  const isInReach = term === oldTerm + 1;
  // With a head start, the rival campaigns while the voter's first election timeout is still running.
  if (restartsVoter) await cluster.sleep(MIN_ELECTION_TIMEOUT_MS).then(() => cluster.start(voter));
  if (!isInReach || !(await watchForTermAfter(context, rival, oldTerm, ELECTION_WAIT_MS))) return false;
  return askForSecondVote(context, rival, voter, term);
}

/** With PreVote, a node cannot enter a term that has begun. So two nodes enter it together, and ask the third in turn. */
async function askInTurn(context: CheckContext, restartsVoter: boolean): Promise<boolean> {
  const { cluster } = context;
  const { leader: voter, a, b } = await settle(context);
  cluster.isolateAll();
  await cluster.restart(voter);
  const term = await splitVote(context, a, b);
  if (term === undefined) return false;
  cluster.partitionWithoutLoss([a, voter], [b]);
  const winner = await watchForLeader(context, [a], term - 1, MIN_ELECTION_TIMEOUT_MS, FAST_POLL_INTERVAL_MS);
  if (winner?.term !== term) return false;
  cluster.partitionWithoutLoss([a], [b], [voter]);
  if (restartsVoter) await cluster.restart(voter);
  return askForSecondVote(context, b, voter, term);
}

/**
 * Like `askInTurn`, but the voter hears from the winner before the rival asks. If it accepted the winner's no-op, it would
 * deny the rival for its log, and hide a forgotten vote. So it lacks an entry, and must reject that AppendEntries.
 */
async function askAfterHeartbeat(context: CheckContext, restartsVoter: boolean): Promise<boolean> {
  const { cluster, clients } = context;
  // An isolated leader does not campaign, so the others can leave it behind in both term and log.
  const { leader: voter, a, b } = await settle(context);
  cluster.partition([voter]);
  await clients.commit([a, b]);
  cluster.isolateAll();
  await cluster.restart(a, b);
  const term = await splitVote(context, a, b);
  if (term === undefined) return false;
  cluster.partitionWithoutLoss([a, voter], [b]);
  const winner = await watchForLeader(context, [a], term - 1, MIN_ELECTION_TIMEOUT_MS, FAST_POLL_INTERVAL_MS);
  if (winner?.term !== term) return false;
  // The winner must not learn of the rejection, or it would repair the voter's log.
  cluster.cut([voter], [a]);
  await cluster.sleep(MESSAGE_DELAY_MS + FAST_POLL_INTERVAL_MS);
  cluster.partitionWithoutLoss([a], [b], [voter]);
  // Some programs ignore candidates while they know a leader (§6). A restart ends that.
  if (restartsVoter) await cluster.restart(voter);
  return askForSecondVote(context, b, voter, term);
}

/** The monitor fails the check if the rival wins. Returns whether both nodes were still in the term. */
async function askForSecondVote(
  context: CheckContext,
  rival: string,
  voter: string,
  term: number,
): Promise<boolean> {
  const { cluster, monitor } = context;
  cluster.delay(0);
  cluster.recording.addStep(`let ${rival} ask ${voter}, which has voted in term ${term}`);
  cluster.partitionWithoutLoss([rival, voter]);
  const isInTerm = (await monitor.highestTerm(rival, voter)) === term;
  await watchForLeader(context, [rival], term - 1, MIN_ELECTION_TIMEOUT_MS);
  return isInTerm;
}

/** Repeats a scenario that leaves the network in any state. */
function repeatAndHeal(
  { cluster }: CheckContext,
  count: number,
  attempt: () => Promise<boolean>,
): Promise<void> {
  return repeat(count, async () => {
    const isReached = await attempt();
    cluster.delay(0);
    cluster.heal();
    return isReached;
  });
}

export const ELECTION_CHECKS: readonly Check[] = [
  {
    name: 'elections',
    stage: 6,
    title: 'one leader is elected, stays while it is reachable, and is replaced when it is not',
    hint: 'A candidate counts only granted votes of its current term, and starts each election with none but its own. Pre-votes are not votes. A voter adopts the term of the request (§5.2).',
    needsNoLog: true,
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, monitor } = context;
      await expectStableLeader(context);
      await replaceIsolatedLeader(context);
      const { a, b } = await settle(context);
      await splitVote(context, a, b);
      const { id, term } = await monitor.waitForLeader([a, b], FAST_POLL_INTERVAL_MS);
      // If each has voted for the other, both lead until the first heartbeat arrives.
      await watchForLeader(context, without([a, b], id), term - 1, MESSAGE_DELAY_MS, FAST_POLL_INTERVAL_MS);
      cluster.delay(0);
      cluster.heal();
      await settle(context);
    },
  },
  {
    name: 'old-votes',
    stage: 6,
    title: 'a candidate needs a majority, and each election starts without votes',
    hint: 'A candidate needs the votes of more than half of all nodes, each counted once. It forgets them when it starts the next election (§5.2).',
    needsNoLog: true,
    shape: { nodes: 5 },
    async run(context) {
      const { cluster, monitor } = context;
      const roles = await settle(context);
      const { a, b } = roles;
      cluster.partition([a, b]);
      const termOfPartition = await monitor.highestTerm(a, b);
      await expectNoElection(
        context,
        [a, b],
        termOfPartition,
        `only ${a} and ${b} of 5 nodes could vote for it`,
      );
      const hasPreVote = (await monitor.highestTerm(a, b)) === termOfPartition;
      if (hasPreVote) await repeatAndHeal(context, 1, () => collectVotesWithPreVote(context, a));
      else await collectVotes(context, roles);
    },
  },
  {
    name: 'late-votes',
    stage: 6,
    title: 'a vote from an earlier term does not count',
    hint: 'When a reply to RequestVote arrives, check that the node is still a candidate, and still in the term of the request. It may have started another election since (§5.2).',
    needsNoLog: true,
    shape: { nodes: 3 },
    run: context => repeatAndHeal(context, 2, () => deliverVoteLate(context)),
  },
  {
    name: 'durable-vote',
    stage: 6,
    title: 'a node votes once per term, even if it restarts',
    hint: 'Follow the rules for RequestVote in Figure 2.',
    needsNoLog: true,
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, monitor } = context;
      const { a } = await settle(context);
      cluster.partition([a]);
      const hasPreVote = !(await watchForTermAfter(
        context,
        a,
        await monitor.highestTerm(a),
        ELECTION_WAIT_MS,
      ));
      cluster.heal();
      const ask = hasPreVote ? askInTurn : askAfterElection;
      await repeatAndHeal(context, 1, () => ask(context, false));
      await repeatAndHeal(context, 3, () => ask(context, true));
    },
  },
  {
    name: 'kept-vote',
    stage: 6,
    title: 'a node keeps its vote when it follows the leader of the same term',
    hint: 'Clear votedFor only when currentTerm rises. A node that becomes or stays a follower within its term, as after an AppendEntries, keeps its vote (Figure 2).',
    explains: ['two-votes', 'forgotten-vote'],
    shape: { nodes: 3 },
    async run(context) {
      await repeatAndHeal(context, 1, () => askAfterHeartbeat(context, false));
      await repeatAndHeal(context, 1, () => askAfterHeartbeat(context, true));
    },
  },
];
