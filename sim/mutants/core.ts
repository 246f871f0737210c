import type { Mutant } from './mutant.ts';

const ELECTION_FILE = 'stages/6-election/election.ts';
const REPLICATION_FILE = 'stages/4-log-replication/replication.ts';
const HEARTBEATS_FILE = 'stages/5-heartbeats/heartbeats.ts';

/** Bugs in elections, replication and linearizable reads. */
export const CORE_MUTANTS: readonly Mutant[] = [
  {
    name: 'a vote is sent before it is durable',
    file: ELECTION_FILE,
    find: "state.sendWhenDurable(from, { type: 'vote'",
    replace: "state.send(from, { type: 'vote'",
    caughtBy: 'no node votes twice in a term, even after a restart',
  },
  {
    name: 'a candidate asks for votes before its own vote is durable',
    file: ELECTION_FILE,
    find: 'state.sendWhenDurable(voter, request)',
    replace: 'state.send(voter, request)',
    caughtBy: 'no node votes twice in a term, even after a restart',
  },
  {
    name: 'the longer log counts as the more up to date',
    file: ELECTION_FILE,
    find: 'lastTerm !== lastEntry.term',
    replace: 'false',
    caughtBy: 'a longer log of an older term does not lead',
  },
  {
    name: 'votes of an earlier campaign count',
    file: ELECTION_FILE,
    find: 'this.#votes.clear();',
    replace: '',
    caughtBy: 'a leader that was paused during an election returns no stale reads',
  },
  {
    name: 'the election timeout does not back off',
    file: 'stages/6-election/backoff.ts',
    find: '2 ** failedElections',
    replace: '1',
    caughtBy: {
      file: 'test/sim/slow-disks.test.ts',
      title: 'replaces its leader with fsyncs of 2000, 2000, 2000 ms',
    },
  },
  {
    name: 'entries are acknowledged before they are durable',
    file: REPLICATION_FILE,
    find: "state.sendWhenDurable(from, { type: 'appended', term, match: matchIndex });",
    replace: "state.send(from, { type: 'appended', term, match: matchIndex });",
    caughtBy: 'a new leader commits the entries that it has, without any request',
  },
  {
    name: 'a leader counts its own entries before they are durable',
    file: REPLICATION_FILE,
    find: 'id === state.id ? state.durableIndex',
    replace: 'id === state.id ? log.last.index',
    caughtBy: 'nothing is lost when all nodes lose power, again and again',
  },
  {
    name: 'an old message truncates entries that match',
    file: REPLICATION_FILE,
    find: 'const firstNewOffset = entries.findIndex(entry => log.termAt(entry.index) !== entry.term);',
    replace: 'const firstNewOffset = entries.length > 0 ? 0 : -1;',
    caughtBy: 'old messages change nothing',
  },
  {
    name: 'entries that conflict are not truncated',
    file: REPLICATION_FILE,
    find: 'const firstNewOffset = entries.findIndex(entry => log.termAt(entry.index) !== entry.term);',
    replace: 'const firstNewOffset = entries.findIndex(entry => entry.index > log.last.index);',
    caughtBy: 'a configuration that is truncated no longer counts',
  },
  {
    name: 'the term before the entries is not compared',
    file: REPLICATION_FILE,
    find: 'if (log.termAt(prevIndex) !== prevTerm)',
    replace: 'if (log.termAt(prevIndex) === undefined)',
    caughtBy: 'an entry of an earlier term is not committed by counting (Figure 8)',
  },
  {
    name: 'a follower skips the check of the previous term for an empty append',
    file: REPLICATION_FILE,
    find: 'if (log.termAt(prevIndex) !== prevTerm)',
    replace: 'if (entries.length > 0 ? log.termAt(prevIndex) !== prevTerm : prevIndex > log.last.index)',
    caughtBy: {
      file: 'test/stages/4-log-replication/append-entries.test.ts',
      title:
        'a follower rejects an empty AppendEntries whose previous entry has another term, and commits nothing',
    },
  },
  {
    name: 'a follower commits entries that no message has verified',
    file: REPLICATION_FILE,
    find: 'state.commitTo(Math.min(leaderCommit, matchIndex));',
    replace: 'state.commitTo(Math.min(leaderCommit, log.last.index));',
    caughtBy: 'a follower commits no more than a message has verified',
  },
  {
    name: "a heartbeat has a commit index beyond the follower's log",
    file: HEARTBEATS_FILE,
    find: 'const commit = Math.min(state.commitIndex, progress.matchIndex);',
    replace: 'const commit = state.commitIndex;',
    caughtBy: 'a longer log of an older term does not lead',
  },
  {
    name: 'a read is confirmed by a round that began before it',
    file: HEARTBEATS_FILE,
    find: 'number: this.#round,',
    replace: 'number: this.#round - 1,',
    caughtBy: 'replies to an earlier heartbeat round do not confirm a read',
  },
];
