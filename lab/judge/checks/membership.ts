import type { Symptom } from '../diagnosis.ts';
import { Violation } from '../violation.ts';
import type { Check, CheckContext } from './check.ts';
import { WRITES_BEYOND_SNAPSHOT } from './compaction.ts';
import {
  ELECTION_WAIT_MS,
  electAndIsolate,
  expectNoCommit,
  expectNoElection,
  findRoles,
  forceElection,
  MESSAGE_DELAY_MS,
  OPTIONAL_REPLY_TIMEOUT_MS,
  requestAtLeader,
  without,
} from './moves.ts';

const SHAPE = { nodes: 5, voters: 3 };
/** The symptoms of a node that computes its majority from the wrong configuration. */
const WRONG_QUORUM: readonly Symptom[] = ['no-candidate', 'no-winner', 'no-commit', 'no-read', 'lagging'];

async function changeMembers(context: CheckContext, members: readonly string[]): Promise<string[]> {
  const sorted = members.toSorted();
  context.cluster.recording.addStep(`request the configuration ${sorted.join(',')}`);
  await requestAtLeader(context, { op: 'change-membership', members: sorted }, 'membership');
  context.cluster.recording.addStep(`the configuration ${sorted.join(',')} is acknowledged`);
  return sorted;
}

/** Sends a change to one node, once, and resolves with whether it was acknowledged. */
async function tryChange(
  { cluster }: CheckContext,
  id: string,
  members: readonly string[],
): Promise<boolean> {
  const request = { op: 'change-membership', members: members.toSorted() };
  cluster.recording.addStep(`request the configuration ${request.members.join(',')} at ${id}`);
  const { ok } = await cluster.node(id).request(request, OPTIONAL_REPLY_TIMEOUT_MS);
  if (ok) cluster.recording.addStep(`${id} acknowledges the configuration ${request.members.join(',')}`);
  return ok;
}

async function expectNoChange(
  context: CheckContext,
  id: string,
  members: readonly string[],
  situation: string,
): Promise<void> {
  if (!(await tryChange(context, id, members))) return;
  const message = `${id} acknowledged the configuration ${members.toSorted().join(',')}, although ${situation}`;
  throw new Violation('membership', message);
}

function announcementOf({ cluster }: CheckContext, id: string): object {
  return { op: 'add-learner', node: { id, address: cluster.node(id).address } };
}

/** Starts and adds a node, and resolves with the new members. */
async function add(context: CheckContext, members: readonly string[], id: string): Promise<string[]> {
  const { cluster } = context;
  await cluster.start(id);
  await requestAtLeader(context, announcementOf(context, id), 'membership');
  return changeMembers(context, [...members, id]);
}

/** Removes and kills a node, and resolves with the new members. */
async function remove(context: CheckContext, members: readonly string[], id: string): Promise<string[]> {
  const remaining = await changeMembers(context, without(members, id));
  await context.cluster.kill(id);
  return remaining;
}

export const MEMBERSHIP_CHECKS: readonly Check[] = [
  {
    name: 'add-nodes',
    stage: 8,
    title: 'nodes are added under load, and count towards the majority',
    hint: 'A configuration is a log entry, and each node uses the latest one in its log for elections, commits and reads. A leader replicates to new members from the moment that it appends it (§6).',
    explains: WRONG_QUORUM,
    shape: SHAPE,
    async run(context) {
      const { cluster, clients, rng } = context;
      const founders = cluster.upIds;
      await clients.underLoad(rng, 0.5, async () => {
        await add(context, await add(context, founders, 'n4'), 'n5');
      });
      await clients.sync(cluster.ids);
      const { leader } = await findRoles(context);
      const minority = [leader, rng.pick(without(founders, leader))];
      cluster.partition(minority);
      await expectNoCommit(
        context,
        leader,
        '/minority',
        `only ${minority.join(' and ')} of 5 members could store it`,
      );
      await clients.verify(without(cluster.ids, ...minority));
      cluster.heal();
      await clients.verify(cluster.ids);
    },
  },
  {
    name: 'replace-nodes',
    stage: 8,
    title: 'nodes are replaced under load, the leader too',
    hint: 'A leader that removes itself leads until that change is committed, without counting itself, and then replies and steps down. Removed nodes no longer count towards any majority (§6). At startup, a node takes the latest configuration in its log or snapshot, not --voters.',
    explains: WRONG_QUORUM,
    shape: SHAPE,
    async run(context) {
      const { cluster, clients, rng } = context;
      const { leader, a, b } = await findRoles(context);
      let members = cluster.upIds;
      await clients.underLoad(rng, 0.5, async () => {
        members = await remove(context, await add(context, members, 'n4'), leader);
        members = await remove(context, await add(context, members, 'n5'), a);
      });
      await clients.sync(members);
      await cluster.kill(b);
      await clients.verify(['n4', 'n5']);
      await cluster.restart('n4', 'n5');
      await clients.verify(['n4', 'n5']);
    },
  },
  {
    name: 'non-voters',
    stage: 8,
    title: 'nodes outside the configuration count towards no majority',
    hint: 'Count only the voters of the configuration, for commits, reads and elections. A change of more than one node needs a majority of the old voters too, or must be rejected (§6).',
    explains: WRONG_QUORUM,
    shape: SHAPE,
    async run(context) {
      const { cluster, clients, monitor } = context;
      const founders = cluster.upIds;
      await cluster.start('n4', 'n5');
      cluster.recording.addStep('announce n4 and n5 with add-learner');
      await requestAtLeader(context, announcementOf(context, 'n4'), 'membership');
      const { leader, a } = await findRoles(context, founders);
      // A program may allow only one learner at a time.
      await cluster.node(leader).request(announcementOf(context, 'n5'), OPTIONAL_REPLY_TIMEOUT_MS);
      cluster.partition([leader, a]);
      await clients.commit([leader, a], '/two-voters');
      cluster.heal();
      await clients.sync(founders);
      const { leader: last } = await findRoles(context, founders);
      const minority = [last, 'n4', 'n5'];
      cluster.partition(minority);
      const situation = `it could reach only n4 and n5, and the voters were ${founders.join(',')}`;
      await Promise.all([
        expectNoCommit(context, last, '/one-voter', situation),
        expectNoChange(context, last, minority, situation),
      ]);
      const term = await monitor.highestTerm(last);
      await expectNoElection(context, [last], term, situation);
    },
  },
  {
    name: 'removed-leader',
    stage: 8,
    title: 'a leader that removes itself does not count itself',
    hint: 'Once the configuration without the leader is in its log, the leader goes on replicating, but only the remaining voters count towards a majority (§6).',
    shape: SHAPE,
    async run(context) {
      const { cluster } = context;
      // With three voters, a program whose changes take effect on commit would rightly count the leader.
      const members = await add(context, cluster.upIds, 'n4');
      const { leader, a } = await findRoles(context);
      cluster.partition([leader, a]);
      await expectNoChange(
        context,
        leader,
        without(members, leader),
        `only ${a} of these voters could store it`,
      );
    },
  },
  {
    name: 'uncommitted-change',
    stage: 8,
    title: 'one change is pending at a time, and is undone if its entry is replaced',
    hint: 'Acknowledge a change only once it is committed, and reject any other change until then. When the entry of a configuration is deleted from the log, return to the configuration before it (thesis §4.1).',
    explains: WRONG_QUORUM,
    shape: SHAPE,
    async run(context) {
      const { cluster, clients } = context;
      const { leader, a, b } = await findRoles(context);
      cluster.partition([leader]);
      // Two removals in a row would leave the isolated leader as a majority of its own.
      // With joint consensus, it takes a third request until the leader is alone in both the old and the new voters.
      const situation = `it was cut off from ${a} and ${b}`;
      const requestInTurn = async (members: readonly string[], turn: number) => {
        await cluster.sleep(turn * MESSAGE_DELAY_MS);
        await expectNoChange(context, leader, members, situation);
      };
      await Promise.all([[leader, a], [leader], [leader]].map(requestInTurn));
      await expectNoCommit(context, leader, '/alone', situation);
      await clients.commitMany([a, b], '/majority', 4);
      // The restart ends the pending requests, which the node could otherwise forward to the new leader.
      await cluster.restart(leader);
      cluster.heal();
      await clients.verify(cluster.upIds);
      await forceElection(context, leader, a);
      await clients.verify([leader, b]);
    },
  },
  {
    name: 'early-change',
    stage: 8,
    title: 'a new leader commits an entry of its term before it changes the configuration',
    hint: "With single-server changes, a new leader must commit an entry of its own term before it appends a configuration. Otherwise an earlier leader's uncommitted change and its own can have majorities that do not overlap (Ongaro, raft-dev, 2015).",
    explains: ['lost-write', 'foreign-entry', 'missing-entry', 'two-votes'],
    shape: SHAPE,
    async run(context) {
      const { cluster, clients, monitor } = context;
      const members = await add(context, cluster.upIds, 'n4');
      await clients.sync(members);
      const { leader: first, a: removed } = await findRoles(context);
      cluster.delay(MESSAGE_DELAY_MS);
      cluster.partition([first]);
      const firstChange = cluster.background(tryChange(context, first, without(members, removed)));
      const second = (await electAndIsolate(context, without(members, first))).id;
      const [allyOfFirst = ''] = without(members, first, second, removed);
      const [allyOfSecond = ''] = without(members, first, second, allyOfFirst);
      cluster.partition([second, allyOfSecond]);
      // An acknowledgement alone is no violation: the new leader may have committed its no-op before the partition.
      const isAcknowledged = await tryChange(context, second, without(members, first));
      await firstChange;
      if (!isAcknowledged) return;
      await clients.set(second, '/x');
      await cluster.restart(first);
      cluster.partition([first, allyOfFirst]);
      const third = await cluster.watchFor(
        () => monitor.findLeader([first, allyOfFirst]),
        4 * ELECTION_WAIT_MS,
      );
      if (third === undefined) return;
      await clients.set(third.id, '/y');
      await clients.get(third.id, '/x');
    },
  },
  {
    name: 'snapshot-members',
    stage: 8,
    title: 'a snapshot carries the configuration',
    hint: 'Store the configuration as of the last included entry in each snapshot, send it with InstallSnapshot, and prefer it to --voters at startup (§7). Accept messages from a leader that is not in your configuration.',
    explains: WRONG_QUORUM,
    shape: SHAPE,
    async run(context) {
      const { cluster, clients, monitor } = context;
      const founders = cluster.upIds;
      const { a } = await findRoles(context);
      await cluster.kill(a);
      const grown = await add(context, founders, 'n4');
      // A leader that was deposed while removing itself would have the latest log, and might never campaign again.
      const { id } = await monitor.waitForLeader(cluster.upIds);
      const [removed = ''] = without(founders, a, id);
      const [kept = ''] = without(founders, a, removed);
      const members = await remove(context, grown, removed);
      cluster.recording.addStep(`write ${WRITES_BEYOND_SNAPSHOT} values`);
      await clients.commitMany([kept, 'n4'], '/bulk', WRITES_BEYOND_SNAPSHOT);
      await cluster.start(a);
      await clients.verify(members);
      // Only the snapshot that it received can tell this node that the vote of n4 counts.
      await forceElection(context, a, kept);
      await clients.verify([a, 'n4']);
      await cluster.restart(a, 'n4');
      await clients.verify([a, 'n4']);
    },
  },
];
