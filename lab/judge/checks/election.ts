import { Violation } from '../violation.ts';
import type { Check, CheckContext } from './check.ts';
import {
  electAndIsolate,
  findRoles,
  forceElection,
  MESSAGE_DELAY_MS,
  OPTIONAL_REPLY_TIMEOUT_MS,
  without,
} from './moves.ts';

/** The longest election timeout that the contract allows, and a little more. */
const ELECTION_WAIT_MS = 1_300;
/** The shortest election timeout that the contract allows. */
const MIN_ELECTION_TIMEOUT_MS = 300;
/** A write at a deposed leader stays pending for this long, in case the node acknowledges it by mistake. */
const PENDING_WRITE_TIMEOUT_MS = 8_000;
/** A scenario that needs luck with timers starts no further attempt after this time. */
const ATTEMPTS_BUDGET_MS = 12_000;
const RANDOM_FAULTS = 10;

/** Repeats a scenario until it has reached the situation that it aims at `count` times, or its time is up. */
async function repeat(count: number, attempt: (round: number) => Promise<boolean>): Promise<void> {
  const end = performance.now() + ATTEMPTS_BUDGET_MS;
  for (let round = 1, reached = 0; reached < count && performance.now() < end; round += 1)
    if (await attempt(round)) reached += 1;
}

/** Sends writes that an isolated leader appends but cannot commit, and leaves them pending. */
async function appendUncommitted(
  { cluster, clients }: CheckContext,
  node: string,
  count: number,
): Promise<void> {
  for (let index = 1; index <= count; index += 1) {
    void cluster.background(
      clients.set(node, `/uncommitted/${index}`, { timeoutMs: PENDING_WRITE_TIMEOUT_MS }),
    );
    await cluster.sleep(5);
  }
}

/** Kills the leader when the followers have its last write, but do not know yet that it is committed. */
async function killLeaderAfterCommit(context: CheckContext, key: string): Promise<void> {
  const { cluster, clients, monitor } = context;
  const { leader, a, b } = await findRoles(context);
  cluster.delay(MESSAGE_DELAY_MS);
  await clients.commit(cluster.ids, key);
  cluster.partition([leader]);
  await cluster.kill(leader);
  // The read comes before any write that would let the new leader commit.
  await clients.get((await monitor.waitForLeader([a, b])).id, key, OPTIONAL_REPLY_TIMEOUT_MS);
  cluster.delay(0);
  await clients.verify([a, b]);
  await cluster.start(leader);
  // Until the network is healed, the node can know its term only from its disk.
  await monitor.status(leader);
  cluster.heal();
  await clients.sync(cluster.ids);
}

/** Lets a node that lacks committed entries campaign first, with only `voter` to ask. */
async function offerStaleCandidate(context: CheckContext, stale: string, voter: string): Promise<void> {
  const { cluster, clients, monitor } = context;
  const isAhead = async () => {
    const status = await monitor.status(stale);
    return status?.role === 'candidate' && status.term > monitor.lastLeaderTerm;
  };
  await cluster.watchFor(isAhead, ELECTION_WAIT_MS);
  // The RequestVote that was held back arrives before the voter's own timeout.
  cluster.partitionWithoutLoss([stale, voter]);
  await clients.verify([stale, voter]);
  cluster.heal();
  await clients.sync(cluster.ids);
}

/** Returns whether the second candidate campaigned in the term of the vote. */
async function askForSecondVote(context: CheckContext): Promise<boolean> {
  const { cluster, clients, monitor } = context;
  const { leader: rival, a, b } = await findRoles(context);
  await clients.sync(cluster.ids);
  const oldTerm = monitor.lastLeaderTerm;
  cluster.delay(MESSAGE_DELAY_MS);
  await cluster.kill(rival);
  const { voter, term } = await electAndIsolate(context, [a, b]);
  let hasCampaigned = false;
  // The rival's first campaign is for the next term. After a split vote, the voter is already past that.
  if (term === oldTerm + 1) {
    await cluster.kill(voter);
    // With a head start, the rival campaigns while the voter's first election timeout is still running.
    const startVoter = () => cluster.sleep(MIN_ELECTION_TIMEOUT_MS).then(() => cluster.start(voter));
    await Promise.all([cluster.start(rival), startVoter()]);
    cluster.partitionWithoutLoss([rival, voter]);
    const hasMovedOn = async () => {
      const [ofRival, ofVoter] = await Promise.all([monitor.status(rival), monitor.status(voter)]);
      hasCampaigned ||= ofRival?.role === 'candidate' && ofRival.term === term && ofVoter?.term === term;
      return (ofVoter?.term ?? 0) > term;
    };
    await cluster.watchFor(hasMovedOn, ELECTION_WAIT_MS);
  } else {
    await cluster.start(rival);
  }
  cluster.heal();
  await clients.sync(cluster.ids);
  return hasCampaigned;
}

/** Figure 8 with three nodes: an entry reaches a majority in a later term, and is overwritten all the same. */
async function overwriteOldEntry(context: CheckContext, round: number): Promise<boolean> {
  const { cluster, clients, monitor } = context;
  const { leader: first, a, b } = await findRoles(context);
  const key = `/old-term/${round}`;
  cluster.delay(MESSAGE_DELAY_MS);
  cluster.partition([first]);
  void cluster.background(clients.set(first, key));
  const { winner: second, voter } = await electAndIsolate(context, [a, b]);
  void cluster.background(clients.set(second, `/new-term/${round}`));
  await cluster.restart(first);
  await cluster.kill(second);
  cluster.partition([first, voter]);
  const third = await monitor.waitForLeader([first, voter]);
  // Only stale reads are used here, since any entry of the new term would make the commit safe.
  await cluster.watchFor(async () => (await clients.getStale(first, key)).value !== null, 600);
  await cluster.kill(first);
  cluster.heal();
  await cluster.start(second);
  await clients.verify([second, voter]);
  await cluster.start(first);
  await clients.verify(cluster.ids);
  return third.id === first;
}

async function injectRandomFault({ cluster, monitor, rng }: CheckContext): Promise<void> {
  // All draws come first, so that a seed gives the same schedule whoever leads.
  const shuffled = rng.shuffled(cluster.ids);
  const [kind, targetsLeader, minority] = [rng.below(7), rng.chance(0.6), rng.between(1, 2)];
  const leader = targetsLeader ? (await monitor.findLeader(cluster.ids))?.id : undefined;
  const order = leader === undefined ? shuffled : [leader, ...without(shuffled, leader)];
  const [victims, others] = [order.slice(0, minority), order.slice(minority)];
  if (kind <= 1) cluster.partition(victims);
  else if (kind === 2) cluster.partitionWithoutLoss(victims);
  else if (kind === 3) await cluster.restart(...victims);
  else if (kind === 4) cluster.partitionWithoutLoss();
  else {
    cluster.heal();
    const [victim = ''] = victims;
    for (const other of others) kind === 5 ? cluster.cut(victim, other) : cluster.cut(other, victim);
  }
}

export const ELECTION_CHECKS: readonly Check[] = [
  {
    name: 'failover',
    stage: 6,
    title: 'a new leader takes over, with every acknowledged write',
    hint: 'A follower that hears from no leader for a random timeout starts an election (§5.2). Followers write entries to disk before they acknowledge them. A new leader serves reads only after it has committed an entry of its own term (§8).',
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, clients } = context;
      for (const round of [1, 2]) await killLeaderAfterCommit(context, `/last/${round}`);

      // The only surviving copy is on the disk of a follower.
      const { leader, a, b } = await findRoles(context);
      cluster.partition([b]);
      await clients.commitMany([leader, a], '/two-copies', 4);
      await cluster.kill(leader, a);
      cluster.heal();
      await cluster.start(a);
      await clients.verify([a, b]);
    },
  },
  {
    name: 'deposed-leader',
    stage: 6,
    title: 'a deposed leader steps down, and its uncommitted entries are replaced',
    hint: 'Reject messages of an earlier term, and become a follower on seeing a later one (§5.1). Delete conflicting entries, on disk too (§5.3). Acknowledge a write only if the entry that is applied at its index is still that write.',
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, clients, monitor } = context;
      await clients.commit(cluster.ids, '/x');
      const { leader: old, a, b } = await findRoles(context);
      cluster.partition([old]);
      await clients.commit([a, b], '/x');
      await clients.get(old, '/x', 300);
      clients.assertLinearizable();
      cluster.heal();
      await clients.verify(cluster.ids);

      const { leader: deposed, ...followers } = await findRoles(context);
      const majority = Object.values(followers);
      cluster.partition([deposed]);
      await appendUncommitted(context, deposed, 4);
      await clients.commitMany(majority, '/committed', 8);
      // The deposed leader reaches a follower, which must reject its entries, before the new leader can correct it.
      const successor = await monitor.waitForLeader(majority);
      cluster.partition([successor.id]);
      await cluster.watchFor(
        async () => (await monitor.status(deposed))?.role === 'follower',
        ELECTION_WAIT_MS,
      );
      await clients.getStale(deposed, '/uncommitted/1');
      await clients.verify(without(cluster.ids, successor.id));
      cluster.partitionWithoutLoss();
      await clients.verify(cluster.ids);
      await cluster.restart(deposed);
      await forceElection(context, deposed, followers.b);
      await clients.verify([deposed, followers.a]);
    },
  },
  {
    name: 'divergent-logs',
    stage: 6,
    title: 'a log that diverged two leaders ago is repaired',
    hint: 'A follower rejects AppendEntries, heartbeats included, unless its entry at prevLogIndex has prevLogTerm. It raises commitIndex no further than the last entry that the message covers (§5.3).',
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, clients } = context;
      const { leader, a, b } = await findRoles(context);
      cluster.partition([leader]);
      await appendUncommitted(context, leader, 12);
      await clients.commitMany([a, b], '/committed', 3);
      // The next leader's nextIndex for the first one points into the uncommitted entries.
      await cluster.restart(a, b);
      await clients.commit([a, b]);
      cluster.heal();
      await clients.verify(cluster.ids);
    },
  },
  {
    name: 'missing-entries',
    stage: 6,
    title: 'a candidate that lacks committed entries is not elected',
    hint: "Grant a vote only if the candidate's log is at least as up to date as your own (§5.4.1). Reset the election timer when you grant a vote, not when you reject one.",
    shape: { nodes: 3 },
    run: context =>
      repeat(3, async round => {
        const { leader, a, b } = await findRoles(context);
        context.cluster.partition([a]);
        await context.clients.commit([leader, b], `/missed/${round}`);
        await offerStaleCandidate(context, a, b);
        return true;
      }),
  },
  {
    name: 'longer-log',
    stage: 6,
    title: 'a candidate whose log is longer but older is not elected',
    hint: 'Compare the terms of the last entries first. The length of the logs decides only if those are equal (§5.4.1).',
    shape: { nodes: 3 },
    run: context =>
      repeat(2, async round => {
        const { cluster, clients, monitor } = context;
        const { leader, a, b } = await findRoles(context);
        cluster.partition([leader]);
        await appendUncommitted(context, leader, 10);
        await clients.commit([a, b], `/committed/${round}`);
        await cluster.restart(leader);
        const successor = await monitor.waitForLeader([a, b]);
        await offerStaleCandidate(context, leader, successor.id === a ? b : a);
        return true;
      }),
  },
  {
    name: 'durable-vote',
    stage: 6,
    title: 'a node that restarts does not vote twice in one term',
    hint: 'Write currentTerm and votedFor to disk before replying to RequestVote, and read both back at startup (Figure 2).',
    shape: { nodes: 3 },
    run: context => repeat(2, () => askForSecondVote(context)),
  },
  {
    name: 'figure-8',
    stage: 6,
    title: 'an entry of an earlier term is not committed by counting replicas',
    hint: 'Advance commitIndex only to an entry of the current term. Earlier entries are committed along with it (§5.4.2, Figure 8).',
    shape: { nodes: 3 },
    run: context => repeat(2, round => overwriteOldEntry(context, round)),
  },
  {
    name: 'random-faults',
    stage: 6,
    title: 'a minority elects no leader, and histories are linearizable under random faults',
    hint: 'Compare your code with Figure 2, rule by rule. Ignore replies to requests of an earlier term, set matchIndex from the request that was answered, and do not let a late AppendEntries truncate entries that match.',
    shape: { nodes: 5 },
    async run(context) {
      const { cluster, clients, monitor, rng } = context;
      const { a, b } = await findRoles(context);
      cluster.partition([a, b]);
      // Votes for the term that a node is in now may have arrived before the partition, but none for a later term.
      const statuses = await Promise.all([a, b].map(id => cluster.waitFor(() => monitor.status(id))));
      const term = Math.max(...statuses.map(status => status?.term ?? Number.POSITIVE_INFINITY));
      const findNewLeader = async () => {
        const leader = await monitor.findLeader([a, b]);
        return leader !== undefined && leader.term > term && leader;
      };
      const leader = await cluster.watchFor(findNewLeader, ELECTION_WAIT_MS);
      if (leader !== undefined) {
        const message = `${leader.id} became leader in term ${leader.term}, although only ${a} and ${b} of 5 nodes could vote for it`;
        const hint =
          'A candidate needs the votes of more than half of all nodes, each counted once and in its current term.';
        throw new Violation('electionSafety', message, { hint });
      }
      await clients.underLoad(rng, 0.5, async () => {
        for (let count = 0; count < RANDOM_FAULTS; count += 1) {
          await injectRandomFault(context);
          await cluster.sleep(rng.between(200, 1_200));
        }
        cluster.partitionWithoutLoss();
      });
      await clients.verify(cluster.ids);
    },
  },
];
