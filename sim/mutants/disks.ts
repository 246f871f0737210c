import type { Mutant } from './mutant.ts';

const STATE_FILE = 'src/raft/state.ts';

/** Bugs in what is written to the disk, and in what waits for a sync. */
export const DISK_MUTANTS: readonly Mutant[] = [
  {
    name: 'a vote is forgotten at a restart',
    file: 'server/disk/journal-open.ts',
    find: 'vote: vote.last,',
    replace: 'vote: { term: vote.last.term, votedFor: null },',
    caughtBy: 'no node votes twice in a term, even after a restart',
  },
  {
    name: 'a candidate counts its own vote when an earlier write ends',
    file: STATE_FILE,
    find: 'this.#voteMark <= this.#durableMark',
    replace: 'this.#voteMark <= this.#mark',
    caughtBy: "a candidate's own vote counts when it is durable, not when an earlier write is",
  },
  {
    name: 'a candidate counts its own vote before it is written',
    file: STATE_FILE,
    find: 'this.#voteMark <= this.#durableMark',
    replace: 'this.#voteMark <= this.#durableMark + 1',
    // The vote is written in the same Ready cycle, and a scenario cannot complete an older write within it.
    caughtBy: {
      file: 'test/stages/6-election/paper.test.ts',
      title: 'a candidate counts its own vote only once the vote is durable',
    },
  },
  {
    name: 'a sync covers what was written while it ran',
    file: 'server/disk/file-system.ts',
    find: `this.#durableBytes = size;
            done`,
    replace: 'this.#durableBytes = this.#size;\n            done',
    caughtBy: 'nothing is lost when all nodes lose power, again and again',
  },
  {
    name: 'a failed sync counts as done',
    file: 'server/disk/file-system.ts',
    find: 'done(error);',
    replace: 'done(null);',
    caughtBy: 'a node stops when a sync fails',
  },
  {
    name: 'the directory of a new segment is not synced',
    file: 'server/disk/segmented-log.ts',
    find: 'this.#entriesEnd = 0;\n        files.fsync(directoryFd, done);',
    replace: 'this.#entriesEnd = 0;\n        files.fsync(fd, done);',
    caughtBy: 'nothing is lost when all nodes lose power, again and again',
  },
  {
    name: 'a node that starts does not sync the names of its segments',
    file: 'server/disk/journal-open.ts',
    find: '[directory.path, directory.snapshots, directory.log]',
    replace: '[directory.path, directory.snapshots]',
    caughtBy: 'nothing is lost in a segment that a killed process created',
  },
  {
    name: 'a vote counts before the name of its file is durable',
    file: 'server/disk/journal.ts',
    find: 'this.#files.fsync(this.#directoryFd, done);',
    replace: 'done(null);',
    caughtBy: 'no vote is lost in a file that a killed process created',
  },
  {
    name: 'a new segment begins before the last one is durable',
    file: 'server/disk/journal.ts',
    find: 'if (this.#isSyncing || !this.#log.isFullyDurable)',
    replace: 'if (false)',
    caughtBy: 'nothing is lost when all nodes lose power, again and again',
  },
  {
    name: 'a torn tail is kept',
    file: 'server/disk/journal-open.ts',
    find: 'const current = this.#openForWriting(segment.path, segment.bytes, replay.isTorn);',
    replace: 'const current = this.#openForWriting(segment.path, segment.bytes, false);',
    caughtBy: 'nothing remains of a record that was torn by a power loss',
  },
  {
    name: 'replaced entries come back after a restart',
    file: 'server/disk/recovery.ts',
    find: 'if (position < this.entries.length)',
    replace: 'if (position < this.entries.length) return undefined; if (false)',
    caughtBy: 'replaced entries do not come back after a restart',
  },
];
