import { LIVENESS_TIMEOUT_MS } from '../program-cluster.ts';
import { Violation } from '../violation.ts';
import type { Check, CheckContext } from './check.ts';
import { WRITES_BEYOND_SNAPSHOT } from './compaction.ts';
import { expectNoCommit, findRoles, forceElection, OPTIONAL_REPLY_TIMEOUT_MS, without } from './moves.ts';

const CHANGE_TIMEOUT_MS = 5_000;
const RETRY_INTERVAL_MS = 100;
const SHAPE = { nodes: 5, voters: 3 };

/** Sends a request to the leader of the running nodes until it succeeds. */
async function administer({ cluster, clients, monitor }: CheckContext, request: object): Promise<void> {
  let problem = '';
  const attempt = async () => {
    const leader = await monitor.waitForLeader(cluster.upIds);
    const reply = await cluster.node(leader.id).request(request, CHANGE_TIMEOUT_MS);
    problem = `${leader.id}: ${reply.problem}`;
    // A leader may accept a change only once it has committed an entry of its own term.
    if (!reply.ok) await clients.commit(cluster.upIds);
    return reply.ok;
  };
  if (await cluster.waitFor(attempt, LIVENESS_TIMEOUT_MS, RETRY_INTERVAL_MS)) return;
  const message = `${JSON.stringify(request)} did not succeed within ${LIVENESS_TIMEOUT_MS / 1_000} s\nlast attempt at ${problem}`;
  throw new Violation('membership', message);
}

async function changeMembers(context: CheckContext, members: readonly string[]): Promise<string[]> {
  const sorted = members.toSorted();
  context.cluster.recording.addStep(`request the configuration ${sorted.join(',')}`);
  await administer(context, { op: 'change-membership', members: sorted });
  context.cluster.recording.addStep(`the configuration ${sorted.join(',')} is acknowledged`);
  return sorted;
}

/** Starts and adds a node, and resolves with the new members. */
async function add(context: CheckContext, members: readonly string[], id: string): Promise<string[]> {
  const { cluster } = context;
  await cluster.start(id);
  await administer(context, { op: 'add-learner', node: { id, address: cluster.node(id).address } });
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
    hint: 'A leader that removes itself leads until that change is committed, without counting itself, and then replies and steps down. Removed nodes no longer count towards any majority (§6).',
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
    name: 'uncommitted-change',
    stage: 8,
    title: 'one change is pending at a time, and is undone if its entry is replaced',
    hint: 'Reject a change while the latest configuration is uncommitted. When the entry of a configuration is deleted from the log, return to the configuration before it (thesis §4.1).',
    shape: SHAPE,
    async run(context) {
      const { cluster, clients } = context;
      const { leader, a, b } = await findRoles(context);
      cluster.partition([leader]);
      // Two removals in a row would leave the isolated leader as a majority of its own.
      const requestChange = async (members: readonly string[]) => {
        cluster.recording.addStep(`request the configuration ${members.join(',')} at ${leader}`);
        const request = { op: 'change-membership', members };
        if (!(await cluster.node(leader).request(request, OPTIONAL_REPLY_TIMEOUT_MS)).ok) return;
        const message = `${leader} acknowledged the configuration ${members.join(',')} while it was cut off from ${a} and ${b}`;
        throw new Violation('membership', message);
      };
      await Promise.all([
        requestChange([leader, a].sort()),
        cluster.sleep(100).then(() => requestChange([leader])),
      ]);
      await expectNoCommit(context, leader, '/alone', `it was cut off from ${a} and ${b}`);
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
    name: 'snapshot-members',
    stage: 8,
    title: 'a snapshot carries the configuration',
    hint: 'Store the configuration as of the last included entry in each snapshot, send it with InstallSnapshot, and prefer it to --voters at startup (§7). Accept messages from a leader that is not in your configuration.',
    shape: SHAPE,
    async run(context) {
      const { cluster, clients } = context;
      const { leader, a, b } = await findRoles(context);
      await cluster.kill(a);
      const members = await remove(context, await add(context, [leader, a, b], 'n4'), b);
      cluster.recording.addStep(`write ${WRITES_BEYOND_SNAPSHOT} values`);
      await clients.commitMany([leader, 'n4'], '/bulk', WRITES_BEYOND_SNAPSHOT);
      await cluster.start(a);
      await clients.verify(members);
      // Only the snapshot that it received can tell this node that the vote of n4 counts.
      await forceElection(context, a, leader);
      await clients.verify([a, 'n4']);
      await cluster.restart(a, 'n4');
      await clients.verify([a, 'n4']);
    },
  },
];
