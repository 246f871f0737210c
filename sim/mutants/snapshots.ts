import type { Mutant } from './mutant.ts';

const COMPACTION_FILE = 'server/replica/snapshots/compaction.ts';

export const SNAPSHOT_MUTANTS: readonly Mutant[] = [
  {
    name: 'a snapshot claims entries that are not applied',
    file: COMPACTION_FILE,
    find: 'const header = { ...this.#positionOf(index), configuration',
    replace: 'const header = { ...this.#positionOf(raftLog.last.index), configuration',
    caughtBy: 'a snapshot covers only applied entries',
  },
  {
    name: 'the log is compacted before the name of the snapshot is durable',
    file: 'server/disk/snapshot-files.ts',
    find: `const fd = spare.open(directory, DIRECTORY_OPEN_FLAGS);
            files.fsync(fd, error => {`,
    replace:
      'const fd = spare.open(directory, DIRECTORY_OPEN_FLAGS);\n            ((_, onSynced) => onSynced(null))(fd, error => {',
    caughtBy: 'nothing is lost when the power fails right after a compaction',
  },
  {
    name: 'a snapshot that is behind the log is installed',
    file: 'stages/7-compaction/snapshots.ts',
    find: ' && index > this.#state.commitIndex',
    replace: '',
    caughtBy: 'a snapshot that is behind the log is not installed',
  },
  {
    name: 'the files are compacted further than the log',
    file: 'server/disk/segmented-log.ts',
    find: 'const throughIndex = Math.min(base.index, retainAfterIndex);',
    replace: 'const throughIndex = retainAfterIndex;',
    caughtBy: 'a leader may compact its log while it sends snapshots',
  },
  {
    name: 'after an installed snapshot, the previous voters still count',
    file: 'src/raft/state.ts',
    find: 'this.#setConfigurations([{ index, configuration }, ...laterConfigurations]);',
    replace: 'this.#configurations = [{ index, configuration }, ...laterConfigurations];',
    caughtBy: 'the voters of an installed snapshot count at once',
  },
  {
    name: 'a snapshot stores a configuration that is not committed',
    file: COMPACTION_FILE,
    find: 'configuration: this.#state.configurationAt(index)',
    replace: 'configuration: this.#state.configuration',
    caughtBy: 'a snapshot stores the configuration of its last entry, not a later one',
  },
  {
    name: 'later chunks take the room of the missing one',
    file: 'server/replica/snapshots/incoming-snapshot.ts',
    find: 'offset < incoming.size + RECEIVE_WINDOW_BYTES',
    replace: "[...this.#chunks.values()].join('').length < RECEIVE_WINDOW_BYTES",
    caughtBy: {
      file: 'test/server/replica/snapshots/incoming-snapshot.test.ts',
      title: 'the missing chunk is accepted, whichever others have arrived before it',
    },
  },
  {
    name: 'a batch of chunks is limited by their number',
    file: COMPACTION_FILE,
    find: 'end - offset < maxBytes',
    replace: 'chunks.length < THRESHOLDS.snapshotChunksPerCycle',
    caughtBy: {
      file: 'test/server/replica/snapshots/compaction.test.ts',
      title: 'a follower is sent fewer chunks in a cycle if large values make them longer',
    },
  },
];
