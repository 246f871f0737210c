import { sizeOfFiles } from '../data-files.ts';
import { Violation } from '../violation.ts';
import type { Check, CheckContext } from './check.ts';
import { findRoles, offerStaleCandidate, overtakeMessages, ROUND_TRIP_MS, repeat, without } from './moves.ts';

const BULK_WRITES = 1_200;
const BULK_VALUE_LENGTH = 4_000;
/** Less than a snapshot of four bulk values, and more than the messages before it. */
const BYTES_BEFORE_SNAPSHOT = 8_000;
const SNAPSHOT_WAIT_MS = 3_000;
const MAX_DISK_BYTES = 2_000_000;
/** A little more than the contract's snapshot interval. */
const WRITES_UNTIL_SNAPSHOT = 240;
/** More than two of the contract's snapshot intervals, since a program may retain one interval of its log. */
export const WRITES_BEYOND_SNAPSHOT = 450;

/** Returns whether the snapshot arrived in the term in which it was sent. */
async function deliverSnapshotLate(context: CheckContext): Promise<boolean> {
  const { cluster, clients } = context;
  const { a } = await findRoles(context);
  await cluster.kill(a);
  await clients.commitMany(cluster.upIds, '/early', 4, { length: BULK_VALUE_LENGTH });
  cluster.recording.addStep(`write ${WRITES_BEYOND_SNAPSHOT} values, so that ${a} needs a snapshot`);
  await clients.commitMany(cluster.upIds, '/bulk', WRITES_BEYOND_SNAPSHOT);
  const { id: leader } = await context.monitor.waitForLeader(cluster.upIds);
  const [b = ''] = without(cluster.ids, leader, a);
  cluster.cutAfter(leader, a, BYTES_BEFORE_SNAPSHOT);
  await cluster.start(a);
  await cluster.watchFor(() => cluster.isCut(leader, a), SNAPSHOT_WAIT_MS);
  return overtakeMessages(context, { leader, a, b }, WRITES_UNTIL_SNAPSHOT);
}

export const COMPACTION_CHECKS: readonly Check[] = [
  {
    name: 'bounded-disk',
    stage: 7,
    title: 'the data directory stays small, and a restart begins from the snapshot',
    hint: 'Every node writes its whole state to a snapshot, with the index and term of the last applied entry, and then deletes the log up to that entry. At startup it loads the snapshot, and continues from that index (§7).',
    explains: ['lost-write', 'missing-entry'],
    shape: { nodes: 3 },
    async run({ cluster, clients }) {
      await clients.commitMany(cluster.ids, '/early', 4);
      cluster.recording.addStep(`write ${BULK_WRITES} values of ${BULK_VALUE_LENGTH} bytes to 4 keys`);
      await clients.commitMany(cluster.ids, '/bulk', BULK_WRITES, { length: BULK_VALUE_LENGTH });
      await clients.sync(cluster.ids);
      const nodes = cluster.ids.map(id => cluster.node(id));
      // A node that applied many entries at once may compact them only at its next snapshot.
      if (nodes.some(node => sizeOfFiles(node.data) >= MAX_DISK_BYTES))
        await clients.commitMany(cluster.ids, '/late', WRITES_UNTIL_SNAPSHOT);
      for (const node of nodes) {
        if (await cluster.waitFor(() => sizeOfFiles(node.data) < MAX_DISK_BYTES, 5_000, 100)) continue;
        const message = `${node.id} has ${(sizeOfFiles(node.data) / 1e6).toFixed(1)} MB in its data directory, but the limit is ${MAX_DISK_BYTES / 1e6} MB`;
        throw new Violation('compaction', message);
      }
      await cluster.restart(...cluster.ids);
      await clients.verify(cluster.ids);
    },
  },
  {
    name: 'snapshot-catch-up',
    stage: 7,
    title: 'a follower catches up from a snapshot, keeps it, and can lead with it',
    hint: "If a follower's nextIndex is no longer in the log, send InstallSnapshot. The follower stores the snapshot, replaces its state with it, and sets commitIndex and lastApplied. The snapshot's index and term stand in for the discarded entry in AppendEntries and RequestVote (Figure 13).",
    explains: ['lagging', 'missing-entry', 'lost-write', 'early-read', 'no-commit'],
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, clients } = context;
      const { leader, a, b } = await findRoles(context);
      await cluster.kill(a);
      await clients.commitMany([leader, b], '/early', 4);
      cluster.recording.addStep(`write ${WRITES_BEYOND_SNAPSHOT} values`);
      await clients.commitMany([leader, b], '/bulk', WRITES_BEYOND_SNAPSHOT);
      await cluster.start(a);
      await clients.verify(cluster.ids);
      // The only surviving copy of this write follows the snapshot that the node has received.
      cluster.partition([b]);
      await clients.commit([leader, a], '/after');
      await cluster.kill(leader, a);
      cluster.heal();
      await cluster.start(a);
      await clients.verify([a, b]);
    },
  },
  {
    name: 'late-snapshot',
    stage: 7,
    title: 'a snapshot that arrives late does not roll a follower back',
    hint: 'Ignore an InstallSnapshot that ends at or before commitIndex. The follower may have acknowledged later entries since the leader sent it (§7).',
    explains: ['lost-write', 'missing-entry', 'lagging'],
    shape: { nodes: 3 },
    run: context => repeat(1, () => deliverSnapshotLate(context)),
  },
  {
    name: 'compacted-vote',
    stage: 7,
    title: 'a node whose log is empty after a snapshot still votes by its last entry',
    hint: 'If no entry follows the snapshot, the last index and term of the log are those of the snapshot. Use them to send and to answer RequestVote, and store both with the snapshot (§7).',
    explains: ['lost-write', 'no-winner'],
    shape: { nodes: 3 },
    async run(context) {
      const { cluster, clients } = context;
      const { leader, a, b } = await findRoles(context);
      const { data } = cluster.node(leader);
      cluster.partition([a]);
      cluster.recording.addStep(
        `write until the files of ${leader} shrink, so that its log ends with a snapshot`,
      );
      for (let count = 0, before = 0; count < WRITES_UNTIL_SNAPSHOT; count += 1) {
        await clients.commit([leader, b], '/bulk');
        const size = sizeOfFiles(data);
        if (size < before / 2) break;
        before = size;
      }
      await cluster.sleep(ROUND_TRIP_MS);
      await offerStaleCandidate(context, a, leader);
    },
  },
];
