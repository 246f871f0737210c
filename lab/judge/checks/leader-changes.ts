/* The checks of what happens to the log and to clients when the leader changes. */
import type { Check, CheckContext } from './check.ts';
import {
  connectOnlyThrough,
  ELECTION_WAIT_MS,
  electAndIsolate,
  expectNoCommit,
  FAST_POLL_INTERVAL_MS,
  findRoles,
  forceElection,
  MESSAGE_DELAY_MS,
  MIN_ELECTION_TIMEOUT_MS,
  OPTIONAL_REPLY_TIMEOUT_MS,
  offerStaleCandidate,
  overtakeMessages,
  ROUND_TRIP_MS,
  repeat,
  watchForLeader,
  without,
} from './moves.ts';

/** A write at a deposed leader stays pending for this long, in case the node acknowledges it by mistake. */
const PENDING_WRITE_TIMEOUT_MS = 8_000;
/** More entries than one AppendEntries usually carries, and fewer than usually cause a snapshot. */
const MORE_THAN_A_BATCH = 70;
/** Uncommitted entries that take several messages, and how much of them gets through. */
const BACKLOG = { writes: 150, valueLength: 2_000, deliveredBytes: 280_000 };
/** Entries that take more than one read of a socket, so that the judge can hold back their end. */
const LONG_TAIL = { writes: 3, valueLength: 25_000, deliveredBytes: 72_000 };
/** Connections that are opened at once. More could overflow the program's listen queue. */
const BACKLOG_BURST = 15;
/** A value that is larger than any heartbeat, so that the judge can stop the message with it. */
const LARGE_VALUE_LENGTH = 8_000;
/** Replies that are this late outlast any election among the other nodes. */
const MAX_REPLY_DELAY_MS = 2_000;
const REPLY_DELAY_STEP_MS = 100;

/** Sends writes that an isolated leader appends but cannot commit, and leaves them pending. */
async function appendUncommitted(
  { cluster, clients }: CheckContext,
  node: string,
  count: number,
): Promise<void> {
  cluster.recording.addStep(`send ${count} writes to ${node}, which cannot commit them`);
  for (let index = 1; index <= count; index += 1) {
    void cluster.background(
      clients.set(node, `/uncommitted/${index}`, { timeoutMs: PENDING_WRITE_TIMEOUT_MS }),
    );
    await cluster.sleep(5);
  }
}

async function appendBacklog({ cluster, clients }: CheckContext, node: string): Promise<void> {
  const options = { length: BACKLOG.valueLength, timeoutMs: PENDING_WRITE_TIMEOUT_MS };
  for (let index = 0; index < BACKLOG.writes; index += 1) {
    if (index % BACKLOG_BURST === 0) await cluster.sleep(20);
    void cluster.background(clients.set(node, '/backlog', options));
  }
}

/** Reads at a new leader that has the last write without knowing that it is committed, and whose follower lags. */
async function readAtNewLeader(
  context: CheckContext,
  key: string,
  losesFirstMessages: boolean,
): Promise<void> {
  const { cluster, clients, monitor } = context;
  const { leader, a, b } = await findRoles(context);
  cluster.partition([b]);
  await clients.commitMany([leader, a], '/missed', MORE_THAN_A_BATCH);
  cluster.delay(MESSAGE_DELAY_MS);
  await clients.commit([leader, a], key);
  cluster.partition([leader]);
  const { id } = await monitor.waitForLeader([a, b], FAST_POLL_INTERVAL_MS);
  // If the first AppendEntries is lost, even the first reply can confirm the read.
  if (losesFirstMessages) cluster.isolateAll();
  cluster.recording.addStep(`read at ${id} before it can commit an entry of its term`);
  const read = cluster.background(clients.get(id, key));
  if (losesFirstMessages) await cluster.sleep(MESSAGE_DELAY_MS).then(() => cluster.partition([leader]));
  await read;
  cluster.delay(0);
  await clients.verify([a, b]);
  cluster.heal();
  await clients.sync(cluster.ids);
}

/** Reads at a deposed leader while the replies to its old heartbeats arrive. */
async function readWithHeldReplies(context: CheckContext): Promise<void> {
  const { cluster, clients, monitor } = context;
  const { leader, a, b } = await findRoles(context);
  cluster.cut([a, b], [leader]);
  await cluster.sleep(ROUND_TRIP_MS);
  cluster.cut([leader], [a, b]);
  const deliveries = await Promise.all([a, b].map(id => cluster.intercept(id, leader)));
  await monitor.waitForLeader([a, b]);
  await clients.commit([a, b], '/x');
  const read = cluster.background(clients.get(leader, '/x', MIN_ELECTION_TIMEOUT_MS));
  await cluster.sleep(MESSAGE_DELAY_MS);
  for (const deliver of deliveries) deliver();
  await read;
}

/** Like `readWithHeldReplies`, but the replies slow down gradually: with CheckQuorum, a gap would depose the leader. */
async function readWithSlowReplies(context: CheckContext): Promise<void> {
  const { cluster, clients } = context;
  const { leader, a, b } = await findRoles(context);
  cluster.recording.addStep(`slow down the messages to ${leader}, until they take ${MAX_REPLY_DELAY_MS} ms`);
  for (let delayMs = 0; delayMs <= MAX_REPLY_DELAY_MS; delayMs += REPLY_DELAY_STEP_MS) {
    for (const id of [a, b]) cluster.delayLink(id, leader, delayMs);
    await cluster.sleep(REPLY_DELAY_STEP_MS);
  }
  cluster.cut([leader], [a, b]);
  await clients.commit([a, b], '/x');
  await clients.get(leader, '/x', OPTIONAL_REPLY_TIMEOUT_MS);
}

/**
 * Figure 8 with three nodes: an entry reaches a majority in a later term, and is overwritten all the same. A backlog
 * separates that entry from a no-op behind it.
 */
async function overwriteOldEntry(context: CheckContext, key: string, hasBacklog: boolean): Promise<boolean> {
  const { cluster, clients } = context;
  const { leader: first, a, b } = await findRoles(context);
  cluster.delay(MESSAGE_DELAY_MS);
  cluster.partition([first]);
  void cluster.background(clients.set(first, key));
  if (hasBacklog) void cluster.background(appendBacklog(context, first));
  const second = await electAndIsolate(context, [a, b]);
  const voter = second.id === a ? b : a;
  cluster.recording.addStep(`${first} and ${second.id} each get a write that no other node has`);
  void cluster.background(clients.set(second.id, '/new-term'));
  await cluster.restart(first);
  await cluster.kill(second.id);
  cluster.partition([first, voter]);
  if (hasBacklog) cluster.cutAfter(first, voter, BACKLOG.deliveredBytes);
  const third = await watchForLeader(context, [first, voter], second.term, 4 * ELECTION_WAIT_MS);
  // Only stale reads are used here, since any entry of the new term would make the commit safe.
  await cluster.watchFor(
    async () => (await clients.getStale(first, key)).value !== null,
    OPTIONAL_REPLY_TIMEOUT_MS,
  );
  await cluster.kill(first);
  cluster.partition([first]);
  await cluster.start(second.id);
  await clients.verify([second.id, voter]);
  cluster.heal();
  await cluster.start(first);
  await clients.verify(cluster.ids);
  return third?.id === first;
}

/** A leader learns that `a` has entries which are then overwritten. Returns whether it was elected again. */
async function reelectLeader(context: CheckContext): Promise<boolean> {
  const { cluster, clients, monitor } = context;
  const { leader, a } = await findRoles(context);
  const majority = without(cluster.ids, leader, a);
  cluster.partition([leader, a]);
  await appendUncommitted(context, leader, 20);
  await cluster.sleep(MESSAGE_DELAY_MS);
  cluster.cut([a], [leader]);
  await appendUncommitted(context, leader, 4);
  const deliver = await cluster.intercept(a, leader);
  await clients.commit(majority);
  cluster.partition([a]);
  await clients.sync([leader, ...majority]);

  const successor = await monitor.waitForLeader([leader, ...majority]);
  const [b = '', c = ''] = without(majority, successor.id);
  connectOnlyThrough(context, leader, b, c);
  const isElected =
    (await watchForLeader(context, [leader], successor.term, 5 * ELECTION_WAIT_MS)) !== undefined;
  if (isElected) {
    cluster.partition([leader, b], [a]);
    deliver();
    await expectNoCommit(
      context,
      leader,
      '/minority',
      `only ${leader} and ${b} of 5 nodes could store it. ${a} had acknowledged other entries at that index in an earlier term`,
    );
  }
  deliver();
  cluster.heal();
  await clients.verify(cluster.ids);
  return isElected;
}

export const LEADER_CHANGE_CHECKS: readonly Check[] = [
  {
    name: 'failover',
    stage: 6,
    title: 'a new leader takes over, with every acknowledged write',
    hint: 'Followers write entries to disk before they acknowledge them. A node votes only for a candidate whose log is at least as up to date as its own (§5.4.1).',
    explains: ['lost-write'],
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, clients, monitor } = context;
      const { leader: first, a, b } = await findRoles(context);
      cluster.delay(MESSAGE_DELAY_MS);
      await clients.commit(cluster.ids, '/last');
      // The followers have this write, but do not know yet that it is committed.
      cluster.partition([first]);
      await cluster.kill(first);
      await clients.get((await monitor.waitForLeader([a, b])).id, '/last', OPTIONAL_REPLY_TIMEOUT_MS);
      cluster.delay(0);
      await clients.verify([a, b]);
      cluster.heal();
      await cluster.start(first);
      await clients.sync(cluster.ids);

      // The first leader has its term from AppendEntries alone, and will have the only surviving copy of these writes.
      const { id: second } = await monitor.waitForLeader(cluster.ids);
      const [behind = '', partner = ''] = second === b ? [a, b] : [b, a];
      cluster.partition([behind]);
      const term = await monitor.highestTerm(first);
      await clients.commitMany([first, partner], '/two-copies', 4);
      monitor.expectDurable(first, term);
      await cluster.kill(first, partner);
      await cluster.start(first);
      await monitor.status(first);
      cluster.heal();
      await clients.verify([first, behind]);
    },
  },
  {
    name: 'new-leader-reads',
    stage: 6,
    title: 'a new leader serves no read before it has committed an entry',
    hint: 'A new leader does not know what is committed until it has committed an entry of its own term. Appending a no-op is not enough: reads must wait until it is applied (§8).',
    explains: ['early-read'],
    shape: { nodes: 3 },
    async run(context) {
      await readAtNewLeader(context, '/last/1', false);
      await readAtNewLeader(context, '/last/2', true);
    },
  },
  {
    name: 'deposed-leader',
    stage: 6,
    title: 'a deposed leader steps down, and its uncommitted entries are replaced',
    hint: 'Reject messages of an earlier term, and become a follower on seeing a later one (§5.1). Delete conflicting entries, on disk too (§5.3). Acknowledge a write only if the entry that is applied at its index is still that write.',
    explains: ['lost-write', 'lagging', 'no-commit'],
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, clients, monitor } = context;
      await clients.commit(cluster.ids, '/x');
      const { leader: old, a, b } = await findRoles(context);
      cluster.partition([old]);
      await clients.commit([a, b], '/x');
      await clients.get(old, '/x', MIN_ELECTION_TIMEOUT_MS);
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
      cluster.partitionWithoutLoss([successor.id]);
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
    name: 'late-heartbeats',
    stage: 6,
    title: 'a read is confirmed only by heartbeats that were sent after it arrived',
    hint: 'A reply proves only that the node was the leader when it sent the request. Number the rounds of heartbeats, and let each read wait for the replies to a round that began after the read arrived (§8).',
    explains: ['deposed-read'],
    shape: { nodes: 3 },
    async run(context) {
      await readWithHeldReplies(context);
      context.clients.assertLinearizable();
      context.cluster.heal();
      await context.clients.sync(context.cluster.ids);
      await readWithSlowReplies(context);
    },
  },
  {
    name: 'divergent-logs',
    stage: 6,
    title: 'a log that diverged two leaders ago is repaired',
    hint: 'A follower rejects AppendEntries, heartbeats included, unless its entry at prevLogIndex has prevLogTerm. It raises commitIndex no further than the last entry that the message covers, even if its own log is longer (§5.3).',
    explains: ['foreign-entry', 'missing-entry', 'lagging'],
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, clients } = context;
      // With this many common entries, a leader that rewinds nextIndex by a whole term first sends only matching ones.
      await clients.commitMany(cluster.ids, '/common', MORE_THAN_A_BATCH);
      const { leader, a, b } = await findRoles(context);
      cluster.partition([leader]);
      await appendUncommitted(context, leader, 12);
      for (let count = 0; count < LONG_TAIL.writes; count += 1)
        await clients.commit([a, b], '/committed', { length: LONG_TAIL.valueLength });
      // The next leader's nextIndex for the first one points into the uncommitted entries.
      await cluster.restart(...cluster.ids);
      const { node: third } = await clients.commit([a, b]);
      cluster.heal();
      // Hold back the entries that overwrite them, so that a node that wrongly commits them has time to apply them.
      cluster.cutAfter(third, leader, LONG_TAIL.deliveredBytes);
      await cluster.watchFor(() => cluster.isCut(third, leader), ELECTION_WAIT_MS);
      await cluster.sleep(ROUND_TRIP_MS);
      cluster.mend([third], [leader]);
      await clients.verify(cluster.ids);
    },
  },
  {
    name: 'late-requests',
    stage: 6,
    title: 'an AppendEntries that arrives late removes no entries',
    hint: 'A follower truncates its log only at an entry whose term differs from that in the message. If all entries match, it keeps those after them: it may have acknowledged them since the message was sent (Figure 2, AppendEntries 3).',
    explains: ['lost-write', 'missing-entry', 'lagging'],
    shape: { nodes: 3 },
    run: context =>
      repeat(2, async () => {
        const { cluster, clients } = context;
        const roles = await findRoles(context);
        cluster.cutAfter(roles.leader, roles.a, LARGE_VALUE_LENGTH / 2);
        await clients.set(roles.leader, '/late', { length: LARGE_VALUE_LENGTH });
        await cluster.watchFor(() => cluster.isCut(roles.leader, roles.a), ROUND_TRIP_MS);
        return overtakeMessages(context, roles, 4);
      }),
  },
  {
    name: 'missing-entries',
    stage: 6,
    title: 'a candidate that lacks committed entries is not elected',
    hint: "Grant a vote only if the candidate's log is at least as up to date as your own. If the last terms are equal, it must be at least as long (§5.4.1).",
    explains: ['lost-write', 'missing-entry'],
    shape: { nodes: 3 },
    run: context =>
      repeat(2, async round => {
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
    hint: 'Compare the terms of the last entries first. The length of the logs decides only if those are equal, so a shorter log with a later term wins (§5.4.1).',
    explains: ['lost-write', 'missing-entry', 'foreign-entry', 'no-winner', 'no-candidate'],
    shape: { nodes: 3 },
    run: context =>
      repeat(2, async round => {
        const { cluster, clients } = context;
        const { leader, a, b } = await findRoles(context);
        cluster.partition([leader]);
        await appendUncommitted(context, leader, 10);
        await clients.commit([a, b], `/committed/${round}`);
        await cluster.restart(leader);
        await offerStaleCandidate(context, leader, a);
        return true;
      }),
  },
  {
    name: 'figure-8',
    stage: 6,
    title: 'an entry of an earlier term is not committed by counting replicas',
    hint: 'Advance commitIndex only to an entry of the current term. Earlier entries are committed along with it (§5.4.2, Figure 8).',
    explains: ['early-commit'],
    shape: { nodes: 3 },
    async run(context) {
      await repeat(1, round => overwriteOldEntry(context, `/old-term/${round}`, false));
      await repeat(1, round => overwriteOldEntry(context, `/before-backlog/${round}`, true));
    },
  },
  {
    name: 're-elected-leader',
    stage: 6,
    title: 'a leader counts no acknowledgement from an earlier term',
    hint: 'Reset matchIndex to 0 for every follower after each election, and ignore replies to requests of an earlier term. The entries that they acknowledged may have been replaced since (Figure 2).',
    shape: { nodes: 5 },
    run: context => repeat(1, () => reelectLeader(context)),
  },
];
