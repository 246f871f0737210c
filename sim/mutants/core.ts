import type { Mutant } from './mutant.ts';

const ELECTION_FILE = 'stages/6-election/election.js';
const REPLICATION_FILE = 'stages/4-log-replication/replication.js';
const HEARTBEATS_FILE = 'stages/5-heartbeats/heartbeats.js';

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
    name: 'two votes in one term',
    file: ELECTION_FILE,
    find: 'state.votedFor === from || (state.votedFor === null && state.leader === null)',
    replace: 'true',
    caughtBy: 'no node votes twice in a term, even after a restart',
  },
  {
    name: 'a node votes for a candidate whose log is behind',
    file: ELECTION_FILE,
    find: 'const granted = canVote && isUpToDate;',
    replace: 'const granted = canVote;',
    caughtBy: 'a longer log of an older term does not lead',
  },
  {
    name: 'the longer log counts as the more up to date',
    file: ELECTION_FILE,
    find: 'lastTerm > lastEntry.term || (lastTerm === lastEntry.term && lastIndex >= lastEntry.index)',
    replace: 'lastIndex >= lastEntry.index',
    caughtBy: 'a longer log of an older term does not lead',
  },
  {
    name: 'a node does not adopt a higher term',
    file: ELECTION_FILE,
    find: 'this.#becomeFollower(message.term);',
    replace: "if (message.type !== 'append') this.#becomeFollower(message.term);",
    caughtBy: 'a new leader commits the entries that it has, without any request',
  },
  {
    name: 'votes of an earlier campaign count',
    file: ELECTION_FILE,
    find: 'this.#votes.clear();',
    replace: '',
    caughtBy: 'a leader that was paused during an election returns no stale reads',
  },
  {
    name: 'a node votes against a leader that it still hears',
    file: ELECTION_FILE,
    find: '!message.transfer && this.#hasRecentLeader()',
    replace: 'false',
    caughtBy: 'no node votes against a leader that it still hears',
  },
  {
    name: 'a node raises its term without a pre-vote',
    file: ELECTION_FILE,
    find: 'this.#campaign(true, false);',
    replace: 'this.#campaign(false, false);',
    caughtBy: 'a node that was isolated returns without an election',
  },
  {
    name: 'entries of earlier terms are committed by counting',
    file: REPLICATION_FILE,
    find: 'if (index <= state.commitIndex || log.termAt(index) !== state.term)',
    replace: 'if (index <= state.commitIndex)',
    caughtBy: 'an entry of an earlier term is not committed by counting (Figure 8)',
  },
  {
    name: 'a leader begins without a no-op',
    file: 'stages/8-membership/raft.js',
    find: 'this.state.termStartIndex = this.#replication.propose([NO_OP]);',
    replace: '',
    caughtBy: 'a new leader commits the entries that it has, without any request',
  },
  {
    name: 'a leader reads before its no-op is committed',
    file: HEARTBEATS_FILE,
    find: 'this.#pendingReads.size > 0 && state.commitIndex >= state.termStartIndex',
    replace: 'this.#pendingReads.size > 0',
    caughtBy: 'a read at a new leader waits for its no-op',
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
      file: 'test/stages/4-log-replication/append-entries.test.js',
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
    name: 'the commit index decreases',
    file: 'src/raft/state.js',
    find: 'if (index > this.#commitIndex)',
    replace: '',
    caughtBy: 'old messages change nothing',
  },
  {
    name: 'a read is answered without a majority',
    file: HEARTBEATS_FILE,
    find: 'if (!quorum.hasMajority(voter => voter === id',
    replace: 'if (!quorum.hasMajority(voter => true',
    caughtBy: 'a leader that was paused during an election returns no stale reads',
  },
  {
    name: "a follower's read is granted without a majority",
    file: HEARTBEATS_FILE,
    find: 'quorum.hasMajority(voter => voter === id || voter === from)',
    replace: 'true',
    caughtBy: 'a follower in a minority with its leader returns no stale reads',
  },
  {
    name: 'a read is confirmed by a round that began before it',
    file: HEARTBEATS_FILE,
    find: 'number: this.#round,',
    replace: 'number: this.#round - 1,',
    caughtBy: 'replies to an earlier heartbeat round do not confirm a read',
  },
  {
    name: 'a read of an earlier term is confirmed by answers in a later one',
    file: HEARTBEATS_FILE,
    find: `this.#ticksSinceLeader = 0;
        this.#pendingReads = new Map();
        this.#unconfirmedRounds = [];`,
    replace: 'this.#ticksSinceLeader = 0;\n        this.#pendingReads = new Map();',
    caughtBy: 'replies in a later term do not confirm a read of an earlier one',
  },
  {
    name: 'a leader sends any number of messages to a node that does not respond',
    file: REPLICATION_FILE,
    find: 'progress.inFlight < MAX_INFLIGHT_MESSAGES &&',
    replace: '',
    caughtBy: 'a leader sends only a limited amount to a node that does not respond',
  },
  {
    name: 'a leader sends any number of bytes to a node that does not respond',
    file: REPLICATION_FILE,
    find: 'progress.inFlightBytes < MAX_INFLIGHT_BYTES &&',
    replace: '',
    caughtBy: 'a leader sends only a limited amount to a node that does not respond',
  },
  {
    name: 'a leader that had lost its majority steps down whenever it is elected',
    file: ELECTION_FILE,
    find: 'this.#state.hasQuorum = true;',
    replace: '',
    caughtBy: 'a leader that had lost its majority can lead again',
  },
  {
    name: 'a follower counts the vote that it gave itself as a candidate',
    file: ELECTION_FILE,
    find: "role === 'candidate' && isVoteDurable",
    replace: 'isVoteDurable',
    // Only a sole voter can win with its own vote alone, and no scenario runs a second leader at the same time.
    caughtBy: {
      file: 'test/stages/6-election/paper.test.js',
      title: 'a candidate that has become a follower does not count its own vote any more',
    },
  },
];
