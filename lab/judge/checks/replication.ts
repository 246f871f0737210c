import { tearAppend } from '../data-files.ts';
import type { ClientOperation } from '../history.ts';
import { LIVENESS_TIMEOUT_MS } from '../program-cluster.ts';
import { Violation } from '../violation.ts';
import type { Check, CheckContext } from './check.ts';
import { expectNoCommit, findRoles, OPTIONAL_REPLY_TIMEOUT_MS, ROUND_TRIP_MS, without } from './moves.ts';

/** How long an isolated leader may go on serving reads, which allows for a lease. */
const MAX_LEASE_MS = 3_000;
/** The judge cuts the appended bytes in half. This value is long enough for the cut to fall inside its record. */
const TORN_VALUE_LENGTH = 3_000;

/** Waits until these nodes have applied a write. Only an election is reason to write again. */
async function expectAppliedWithoutWrites(
  { cluster, clients, monitor }: CheckContext,
  ids: readonly string[],
  write: ClientOperation,
  commitTerm: number,
): Promise<void> {
  let term = commitTerm;
  let lagging: ClientOperation[] = [];
  const haveApplied = await cluster.waitFor(async () => {
    // A new leader without a no-op cannot commit the entries of earlier terms until the next write (§5.4.2).
    if (monitor.lastLeaderTerm > term) {
      term = monitor.lastLeaderTerm;
      await clients.commit(ids);
    }
    const reads = await Promise.all(ids.map(id => clients.getStale(id, write.key)));
    lagging = reads.filter(({ value }) => value === null);
    return lagging.length === 0;
  });
  if (haveApplied) return;
  const nodes = lagging.map(({ node }) => node).join(', ');
  const message = `${nodes} did not apply the last write within ${LIVENESS_TIMEOUT_MS / 1_000} s`;
  throw new Violation('replication', message, { operations: [write, ...lagging] });
}

/**
 * Kills a leader as if in the middle of an append. It is isolated before, so nobody has relied on the bytes that it loses.
 */
async function tearLastRecord({ cluster, clients }: CheckContext, leader: string): Promise<void> {
  const { data } = cluster.node(leader);
  cluster.partition([leader]);
  const file = await tearAppend(data, async () => {
    await clients.set(leader, '/torn', { length: TORN_VALUE_LENGTH, timeoutMs: ROUND_TRIP_MS });
    await cluster.kill(leader);
  });
  if (file !== undefined)
    cluster.recording.addStep(`cut off the last record of ${file} in its middle, as a crash can`);
}

export const REPLICATION_CHECKS: readonly Check[] = [
  {
    name: 'replication',
    stage: 2,
    title: 'every write reaches every node',
    hint: 'The leader sends each write to the addresses in its --nodes, and retries connections that fail: the others may start later. A follower rejects a set from a client, or forwards it. Every node answers a get with "read":"stale" from its own map.',
    explains: ['lagging', 'missing-entry', 'foreign-entry', 'no-commit'],
    async run(context) {
      const { cluster, clients } = context;
      await clients.sync(cluster.ids);
      for (let index = 1; index <= 5; index += 1) await clients.commit(cluster.ids, `/key/${index}`);
      const { a, b } = await findRoles(context);
      for (const follower of [a, b])
        await clients.set(follower, `/via/${follower}`, { timeoutMs: OPTIONAL_REPLY_TIMEOUT_MS });
      await clients.verify(cluster.ids);
    },
  },
  {
    name: 'majority',
    stage: 4,
    title: 'a write needs a majority, and no more',
    hint: 'The leader advances commitIndex to the highest index that a majority has stored, itself included. Nodes apply entries only up to commitIndex, and the leader replies only then. It must not wait for followers that are down.',
    shape: { nodes: 5 },
    async run(context) {
      const { cluster, clients } = context;
      const { leader, a } = await findRoles(context);
      cluster.partition([leader, a]);
      const situation = `only ${leader} and ${a} of 5 nodes could store it`;
      const write = await expectNoCommit(context, leader, '/minority', situation);
      const findAppliedWrite = async () => {
        const reads = await Promise.all([leader, a].map(id => clients.getStale(id, write.key)));
        return reads.find(({ value }) => value === write.value);
      };
      // The leader may have rejected the write before its follower applied it.
      const read = await cluster.watchFor(findAppliedWrite, OPTIONAL_REPLY_TIMEOUT_MS);
      if (read !== undefined)
        throw new Violation('majority', `${read.node} applied a write, although ${situation}`, {
          operations: [write, read],
        });
      cluster.heal();
      await clients.sync(cluster.ids);
      const roles = await findRoles(context);
      await cluster.kill(roles.a, roles.b);
      await clients.commitMany(cluster.upIds, '/three', 8);
      await clients.verify(cluster.upIds);
    },
  },
  {
    name: 'late-replies',
    stage: 4,
    title: 'a reply acknowledges only the entries of its request',
    hint: 'Set matchIndex to prevLogIndex plus the number of entries of the request that was answered, or let the follower send that index. The log and nextIndex may have grown since the request was sent.',
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, clients } = context;
      const { leader, a, b } = await findRoles(context);
      cluster.cut([a, b], [leader]);
      void cluster.background(clients.set(leader, '/sent'));
      await cluster.sleep(ROUND_TRIP_MS);
      cluster.cut([leader], [a, b]);
      const situation = 'it reached no follower, and only replies to earlier requests arrived';
      await Promise.all([
        expectNoCommit(context, leader, '/unsent', situation),
        cluster.sleep(ROUND_TRIP_MS / 2).then(() => cluster.mend([a, b], [leader])),
      ]);
      cluster.partitionWithoutLoss();
      await clients.verify(cluster.ids);
    },
  },
  {
    name: 'catch-up',
    stage: 4,
    title: 'a follower catches up after a crash or a partition',
    hint: 'Keep nextIndex for each follower. A follower rejects AppendEntries unless it has the preceding entry, and the leader then retries with earlier entries. Reconnect after any error, and expect messages to arrive late or twice.',
    explains: ['lagging', 'missing-entry'],
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, clients } = context;
      const { leader, a, b } = await findRoles(context);
      await clients.commit(cluster.ids, '/before');
      await cluster.kill(a);
      await clients.commitMany([leader, b], '/while-down', 20);
      await cluster.start(a);
      await clients.verify(cluster.ids);
      for (const partition of ['partition', 'partitionWithoutLoss'] as const) {
        cluster[partition]([b]);
        await clients.commitMany([leader, a], '/while-cut', 12);
        cluster[partition]();
        await clients.verify(cluster.ids);
      }
    },
  },
  {
    name: 'durability',
    stage: 4,
    title: 'acknowledged writes survive kill -9 of all nodes',
    hint: 'Write and flush each entry to a file in --data before acknowledging it, and read the log back at startup. The state is rebuilt by applying the log again.',
    explains: ['lost-write', 'missing-entry'],
    shape: { nodes: 3 },
    async run({ cluster, clients, rng }) {
      for (const round of [1, 2]) {
        await clients.underLoad(rng, 0, async () => {
          await cluster.sleep(rng.between(100, 300));
          await clients.commitMany(cluster.ids, `/round-${round}`, 8);
          await cluster.kill(...cluster.ids);
        });
        await cluster.start(...cluster.ids);
        await clients.verify(cluster.ids);
      }
    },
  },
  {
    name: 'torn-record',
    stage: 4,
    title: 'a node recovers from an incomplete last record',
    hint: 'At startup, read the log up to its last complete record, and truncate the file there. Otherwise the next record is appended to the torn one, and the restart after that loses both.',
    explains: ['lost-write', 'missing-entry', 'lagging', 'no-commit'],
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, clients } = context;
      const { leader, a, b } = await findRoles(context);
      await clients.commit(cluster.ids, '/before');
      // Let pending writes of the commit index finish, since the record is torn only if no other file changes.
      await cluster.sleep(ROUND_TRIP_MS);
      await tearLastRecord(context, leader);
      cluster.partition([b]);
      await cluster.start(leader);
      await clients.commitMany([leader, a], '/after', 4);
      // The only surviving copy of these writes follows the torn record.
      await cluster.kill(leader, a);
      cluster.heal();
      await cluster.start(leader);
      await clients.verify([leader, b]);
    },
  },
  {
    name: 'heartbeats',
    stage: 5,
    title: 'followers catch up without further writes',
    hint: 'Send AppendEntries to each follower every 50 to 100 ms, with leaderCommit and the entries that it lacks.',
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, clients, monitor } = context;
      const { leader, a, b } = await findRoles(context);
      const term = monitor.lastLeaderTerm;
      cluster.partition([a]);
      const write = await clients.commit([leader, b], '/last');
      await expectAppliedWithoutWrites(context, [leader, b], write, term);
      cluster.heal();
      await expectAppliedWithoutWrites(context, cluster.ids, write, term);
    },
  },
  {
    name: 'stale-reads',
    stage: 5,
    title: 'a node that is cut off from the majority serves no outdated value',
    hint: 'Before the leader answers a get, a majority must respond to a heartbeat that was sent after the request arrived (§8). Followers reject a get, or forward it.',
    shape: { nodes: 5 },
    async run(context) {
      const { cluster, clients } = context;
      await clients.commit(cluster.ids, '/x');
      await clients.sync(cluster.ids);
      const { a } = await findRoles(context);
      cluster.partition([a]);
      await clients.commit(without(cluster.ids, a), '/x');
      const readAtFollower = () => clients.get(a, '/x', OPTIONAL_REPLY_TIMEOUT_MS);
      // A node that was briefly stalled gets a second chance to serve the outdated value.
      if (!(await readAtFollower()).ok) await readAtFollower();
      clients.assertLinearizable();

      const { leader, b } = await findRoles(context, without(cluster.ids, a));
      cluster.partition([leader, b]);
      let read: ClientOperation | undefined;
      const rejectsRead = async () => {
        read = await clients.get(leader, '/x', OPTIONAL_REPLY_TIMEOUT_MS);
        return !read.ok;
      };
      if (!(await cluster.waitFor(rejectsRead, MAX_LEASE_MS, 200))) {
        const message = `${leader} still served reads ${MAX_LEASE_MS / 1_000} s after it was cut off from all but ${b} of 5 nodes. The other three might have elected another leader by then`;
        throw new Violation('linearizability', message, { operations: read ? [read] : [] });
      }
    },
  },
  {
    name: 'restart-reads',
    stage: 5,
    title: 'after all nodes restart, reads are current and need no write',
    hint: 'A leader that has just started does not know what is committed until it has committed an entry itself (§8). Append a no-op, and let reads wait until it is applied. Or put each read in the log.',
    explains: ['early-read', 'read-needs-write'],
    shape: { nodes: 3 },
    async run({ cluster, clients }) {
      await clients.commit(cluster.ids, '/x');
      await cluster.kill(...cluster.ids);
      const readAtOnce = async (id: string) => {
        await cluster.start(id);
        await cluster.watchFor(async () => (await clients.get(id, '/x', 300)).ok, 1_500);
      };
      await Promise.all(cluster.ids.map(readAtOnce));
      await clients.verify(cluster.ids);
    },
  },
];
