import type { Mutant } from './mutant.ts';

const SNAPSHOTS_FILE = 'stages/7-compaction/snapshots.js';
const STATE_FILE = 'src/raft/state.js';
const COMPACTION_FILE = 'src/replica/compaction.js';
const INSTALLED_TEST_FILE = 'test/stages/7-compaction/follower-install.test.js';

export const SNAPSHOT_MUTANTS: readonly Mutant[] = [
  {
    name: 'a snapshot claims entries that are not applied',
    file: COMPACTION_FILE,
    find: 'const header = { ...this.#positionOf(index), configuration',
    replace: 'const header = { ...this.#positionOf(raftLog.last.index), configuration',
    caughtBy: 'a snapshot covers only applied entries',
  },
  {
    name: 'the log on the disk continues after a snapshot that conflicts with it',
    file: STATE_FILE,
    find: 'this.#logResetPosition = snapshot;',
    replace: '',
    caughtBy: 'a snapshot that conflicts with the log replaces the whole log',
  },
  {
    name: 'the log is compacted before the name of the snapshot is durable',
    file: 'src/disk/snapshot-files.js',
    find: `const fd = spare.open(directory, DIRECTORY_OPEN_FLAGS);
            files.fsync(fd, error => {`,
    replace:
      'const fd = spare.open(directory, DIRECTORY_OPEN_FLAGS);\n            ((_, onSynced) => onSynced(null))(fd, error => {',
    caughtBy: 'nothing is lost when the power fails right after a compaction',
  },
  {
    name: 'a snapshot that is behind the log is installed',
    file: SNAPSHOTS_FILE,
    find: ' && index > this.#state.commitIndex',
    replace: '',
    caughtBy: 'a snapshot that is behind the log is not installed',
  },
  {
    name: 'a node receives a snapshot that it already has',
    file: SNAPSHOTS_FILE,
    find: 'if (message.lastIndex <= commitIndex)',
    replace: 'if (false)',
    caughtBy: 'a node does not install a snapshot that it already has',
  },
  {
    name: 'the files are compacted further than the log',
    file: 'src/disk/segmented-log.js',
    find: 'const throughIndex = Math.min(base.index, retainAfterIndex);',
    replace: 'const throughIndex = retainAfterIndex;',
    caughtBy: 'a leader may compact its log while it sends snapshots',
  },
  {
    name: 'the log is compacted before a node that is catching up has it',
    file: SNAPSHOTS_FILE,
    find: 'return isHeldFor(id) ? [matchIndex] : [];',
    replace: 'return [];',
    caughtBy: 'the log is kept for a node that is catching up',
  },
  {
    name: 'a node that accepts nothing keeps the leader from compacting its log',
    file: SNAPSHOTS_FILE,
    find: 'index >= Math.max(minIndex, log.base.index)',
    replace: 'index >= log.base.index',
    caughtBy: 'the log is kept for a slow node only up to a limit',
  },
  {
    name: 'after an installed snapshot, the previous voters still count',
    file: STATE_FILE,
    find: 'this.#setConfigurations([{ index, configuration }, ...laterConfigurations]);',
    replace: 'this.#configurations = [{ index, configuration }, ...laterConfigurations];',
    caughtBy: 'the voters of an installed snapshot count at once',
  },
  {
    name: 'after an installed snapshot, a later configuration in the log no longer counts',
    file: STATE_FILE,
    find: `logMatches
            ? this.#configurations.filter(indexed => indexed.index > index)
            : []`,
    replace: '[]',
    caughtBy: {
      file: INSTALLED_TEST_FILE,
      title: 'a configuration in the log after the snapshot stays in effect',
    },
  },
  {
    name: 'after an installed snapshot, a configuration of the discarded log still counts',
    file: STATE_FILE,
    find: `logMatches
            ? this.#configurations.filter(indexed => indexed.index > index)
            : []`,
    replace: 'this.#configurations.filter(indexed => indexed.index > index)',
    caughtBy: {
      file: INSTALLED_TEST_FILE,
      title: 'a configuration in a log that conflicts with the snapshot is discarded',
    },
  },
  {
    name: 'the log on the disk continues after a snapshot whose last entry it does not have',
    file: STATE_FILE,
    find: 'logMatches && firstUnsaved > index',
    replace: 'logMatches',
    caughtBy: {
      file: INSTALLED_TEST_FILE,
      title: 'the on-disk log is reset to the snapshot index, unless it contains the snapshot’s last entry',
    },
  },
  {
    name: 'a node that was removed does not learn it from a snapshot',
    file: STATE_FILE,
    find: 'this.#wasMember ||= this.#configurations.some(',
    replace: 'this.#wasMember ||= [].some(',
    caughtBy: {
      file: INSTALLED_TEST_FILE,
      title: 'a node that is missing from the configuration in the snapshot remembers that it was a member',
    },
  },
  {
    name: 'a snapshot stores a configuration that is not committed',
    file: COMPACTION_FILE,
    find: 'configuration: this.#state.configurationAt(index)',
    replace: 'configuration: this.#state.configuration',
    caughtBy: 'a snapshot stores the configuration of its last entry, not a later one',
  },
  {
    name: 'a received snapshot is kept before its term is durable',
    file: 'src/replica/incoming-snapshot.js',
    find: 'incoming.isSaving || !this.#state.isVoteDurable',
    replace: 'incoming.isSaving',
    caughtBy: 'no snapshot is durable before its term',
  },
  {
    name: 'a node makes a snapshot before its term is durable',
    file: COMPACTION_FILE,
    find: 'this.#state.isApplying || !this.#state.isVoteDurable',
    replace: 'this.#state.isApplying',
    caughtBy: 'no snapshot is durable before its term',
  },
  {
    name: 'after an installed snapshot, a node applies the entries that waited before it',
    file: 'src/replica/replica.js',
    find: `this.store.replaceWith(loaded);
        this.#entriesToApply = [];
        this.#appliedCount = 0;`,
    replace: 'this.store.replaceWith(loaded);',
    caughtBy: 'an installed snapshot cancels the application of entries that it covers',
  },
  {
    name: 'after an installed snapshot, a node continues the removal that it had begun',
    file: 'src/replica/writes.js',
    find: `onSnapshotRestored(throughIndex) {
        this.#longCommand = undefined;`,
    replace: 'onSnapshotRestored(throughIndex) {',
    caughtBy: 'an installed snapshot cancels the application of entries that it covers',
  },
  {
    name: 'after an installed snapshot, a node counts the time from before it',
    file: 'src/replica/replica.js',
    find: 'this.#time.reset();',
    replace: '',
    caughtBy: 'a lease in an installed snapshot expires on time',
  },
  {
    name: 'a leader begins again with each newer snapshot, and none arrives',
    file: SNAPSHOTS_FILE,
    find: 'pending.snapshot.index === snapshot.index || pending.retries < MAX_SNAPSHOT_RETRIES',
    replace: 'pending.snapshot.index === snapshot.index',
    caughtBy: 'a snapshot that is being sent is completed, although there is a newer one',
  },
  {
    name: 'a snapshot does not have the results of sessions',
    file: 'src/state/image.js',
    find: 'outcome } of results)',
    replace: 'outcome } of [])',
    caughtBy: 'a snapshot has the results of sessions',
  },
  {
    name: 'a restored cluster reuses the revisions of the previous one',
    file: 'src/state/store.js',
    find: 'this.#keys.rev += NEW_CLUSTER_OFFSET;',
    replace: '',
    caughtBy: {
      file: 'test/src/state/image.test.js',
      title: 'a store rebased for a new cluster reuses no id, and its leases restart their TTL',
    },
  },
];
