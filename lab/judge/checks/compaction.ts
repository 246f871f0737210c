import { Violation } from '../violation.ts';
import type { Check } from './check.ts';
import { findRoles, forceElection } from './moves.ts';

const BULK_WRITES = 1_200;
const BULK_VALUE_LENGTH = 4_000;
const MAX_DISK_BYTES = 2_000_000;
/** A little more than the contract's snapshot interval. */
const WRITES_UNTIL_SNAPSHOT = 240;
/** More than two of the contract's snapshot intervals, since a program may retain one interval of its log. */
export const WRITES_BEYOND_SNAPSHOT = 450;

export const COMPACTION_CHECKS: readonly Check[] = [
  {
    name: 'bounded-disk',
    stage: 7,
    title: 'the data directory stays small, and a restart begins from the snapshot',
    hint: 'Every node writes its whole state to a snapshot, with the index and term of the last applied entry, and then deletes the log up to that entry. At startup it loads the snapshot, and continues from that index (§7).',
    shape: { nodes: 3 },
    async run({ cluster, clients }) {
      await clients.commitMany(cluster.ids, '/early', 4);
      cluster.recording.addStep(`write ${BULK_WRITES} values of ${BULK_VALUE_LENGTH} bytes to 4 keys`);
      await clients.commitMany(cluster.ids, '/bulk', BULK_WRITES, { length: BULK_VALUE_LENGTH });
      await clients.sync(cluster.ids);
      const nodes = cluster.ids.map(id => cluster.node(id));
      // A node that applied many entries at once may compact them only at its next snapshot.
      if (nodes.some(node => node.diskBytes >= MAX_DISK_BYTES))
        await clients.commitMany(cluster.ids, '/late', WRITES_UNTIL_SNAPSHOT);
      for (const node of nodes) {
        if (await cluster.waitFor(() => node.diskBytes < MAX_DISK_BYTES, 5_000, 100)) continue;
        const message = `${node.id} has ${(node.diskBytes / 1e6).toFixed(1)} MB in its data directory, but the limit is ${MAX_DISK_BYTES / 1e6} MB`;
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
      await cluster.restart(a);
      await forceElection(context, a, leader);
      await clients.verify([a, b]);
    },
  },
];
