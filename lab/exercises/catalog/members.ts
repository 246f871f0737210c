import type { Exercise } from '../exercise.ts';

const PAPER_TESTS = { file: 'stages/8-membership/paper' };
/** Clusters under random faults, which compact their logs, and then also change their members. */
const SNAPSHOT_SCHEDULE_TESTS = { file: 'stages/7-compaction/schedules' };
const MEMBERSHIP_SCHEDULE_TESTS = { file: 'stages/8-membership/schedules' };

/** Stages 7 and 8: snapshots, and membership changes. */
export const MEMBER_EXERCISES: readonly Exercise[] = [
  {
    name: '7/what-stays',
    kind: 'write the rule',
    title: 'keep the entries after a snapshot, if they are the right ones',
    paper: '§7, the paragraph on InstallSnapshot; Figure 13, steps 6 and 7',
    story:
      'A follower has got a snapshot up to entry 80 from its leader. Its own log goes up to 90. Are the last ten entries the continuation of that snapshot, or are they left over from a leader that had lost its majority?',
    file: 'src/raft/state.ts',
    rule: 'decide whether this log continues the snapshot, whose last entry has `index` and `term`. If it does, the entries after the snapshot stay. Otherwise the whole log is discarded.',
    code: 'const logMatches = this.log.termAt(index) === term;',
    stub: 'const logMatches = this.log.last.index >= index;',
    tests: [
      { file: 'stages/7-compaction/follower-install' },
      { scenario: 'a snapshot that conflicts with the log replaces the whole log' },
      SNAPSHOT_SCHEDULE_TESTS,
    ],
    hints: [
      'You know this comparison from stage 4: a message names the entry before its entries.',
      '`this.log.termAt(index)` is the term of the entry that this log has there.',
      'The end of the log says nothing here. Only the entry at the index of the snapshot does.',
    ],
    production:
      'The snapshot is the entry before, and the Log Matching Property does the rest. The entries that stay may have been acknowledged to the leader. If the follower discarded them, a committed entry could lose its majority.',
  },
  {
    name: '7/for-the-others',
    kind: 'write the rule',
    title: 'keep the log for a node that is catching up',
    paper: '§7, second half',
    story:
      'A leader has made a snapshot, and removes the entries that the snapshot replaces. A follower was about to get just these entries. So it gets a snapshot instead. While that is on its way, the leader makes the next snapshot and removes the entries after the first. The follower needs another snapshot, and so on for ever.',
    file: 'stages/7-compaction/snapshots.ts',
    rule: 'return a list with the highest index up to which the log can be discarded without making this follower need a snapshot, or an empty list if nothing is to be retained for it. See `LogRetention`.',
    code: 'return isHeldFor(id) ? [matchIndex] : [];',
    stub: 'return [];',
    tests: [
      { file: 'stages/7-compaction/log-compaction' },
      { scenario: 'the log is kept for a node that is catching up' },
      { scenario: 'the log is kept for a slow node only up to a limit' },
      SNAPSHOT_SCHEDULE_TESTS,
    ],
    hints: [
      'The line before does the same for a node that is getting a snapshot: it names the index of that snapshot.',
      'The log is not held for a node that is down, or it would grow for as long as that node is away.',
      'Entries that were sent may still be lost. Only acknowledged ones count.',
    ],
    production:
      'The log is kept for every node that is reachable and behind, up to 1 GiB (`serve --catch-up-bytes`). This limit matters as much as the rule: one slow node must not fill the disk of the leader.',
  },
  {
    name: '7/back-in-time',
    kind: 'find the bug',
    title: 'a node goes back in time',
    paper: '§7; Figure 13',
    story:
      'A follower has applied entry 90. Then a snapshot arrives that was sent a while ago, and it ends at entry 80. The node takes it.',
    mutant: 'a snapshot that is behind the log is installed',
    tests: [
      { file: 'stages/7-compaction/follower-install' },
      { scenario: 'a snapshot that conflicts with the log replaces the whole log' },
      SNAPSHOT_SCHEDULE_TESTS,
    ],
    hints: [
      'Somebody has to ask whether the snapshot has anything new. Which method is that?',
      'What does this node know for certain, and up to which index? All of that is in its own state already.',
      'Look at `needsSnapshot`: compare the index of the snapshot with the commit index.',
    ],
    production:
      'Only a snapshot that goes beyond the commit index is installed. The question is asked when the transfer is complete, since the log may have grown in the meantime. `State.restore` checks it once more, and stops the node rather than roll it back.',
  },
  {
    name: '8/joint',
    kind: 'write the rule',
    title: 'need two majorities while the members change',
    paper: '§6, "joint consensus"',
    story:
      'Three voters become five. The nodes cannot all learn of it at the same moment. For a while, two of the old three are a majority to some, and three of the new five to others. Each group could elect its own leader.',
    file: 'src/raft/configuration.ts',
    rule: 'return the quorum of a configuration. While `old` is set, the change from those voters to `voters` is under way, and no two groups may be able to decide independently.',
    code: 'return old === undefined ? new Quorum(voters) : new Quorum(voters, old);',
    stub: 'return new Quorum(voters);',
    tests: [
      PAPER_TESTS,
      { scenario: 'the new voters alone cannot commit a joint configuration' },
      { scenario: 'the old voters alone cannot commit a joint configuration' },
      MEMBERSHIP_SCHEDULE_TESTS,
    ],
    hints: [
      'A majority of all voters together is not enough: it may have none of the old ones.',
      'Read the constructor of `Quorum` below.',
      'Each set of voters is one argument. An empty set never has a majority.',
    ],
    production:
      'All decisions ask the same `Quorum`: elections, commits and reads. So joint consensus is in one place, and stage 4 counts with the same code as stage 8.',
  },
  {
    name: '8/one-change',
    kind: 'write the rule',
    title: 'allow one membership change at a time',
    paper: '§6; thesis §4.1',
    story:
      'The change from {1,2,3} to {3,4,5} is under way, and somebody asks for {5,6,7}. Two majorities must always share a node. Do those of the first and the last set?',
    file: 'stages/8-membership/membership.ts',
    rule: 'decide whether the last membership change is over, so that the next one may start. Ordinary writes must not delay it.',
    code: 'const isStable = commitIndex >= configurationIndex && configuration.old === undefined;',
    stub: 'const isStable = true;',
    tests: [PAPER_TESTS, MEMBERSHIP_SCHEDULE_TESTS],
    hints: [
      'A change takes two entries: the joint configuration, and then the final one.',
      '`configurationIndex` is the entry of the latest configuration, and `configuration.old` is set while it is joint.',
      'The change is over when the second of its two entries can no longer be lost.',
    ],
    production:
      'Before this rule there is another one: the leader must have committed an entry of its own term. Without that, its latest configuration may be one that is about to be lost. The first version of the one-server change lacked it, and nobody noticed for a year (Ongaro, raft-dev 2015).',
  },
  {
    name: '8/taken-back',
    kind: 'find the bug',
    title: 'a configuration that no log has any more still decides',
    paper: '§6',
    story:
      'A leader appends a new configuration, and is cut off before anybody else has it. The next leader replaces that entry. One node still counts majorities by a configuration that no log has any more.',
    mutant: 'a truncated configuration still counts',
    tests: [PAPER_TESTS, MEMBERSHIP_SCHEDULE_TESTS],
    hints: [
      'A configuration counts from the moment in which it is in the log. For how long?',
      'Which method removes entries from the log? What else has to go with them?',
      '`#configurations` has one item for each configuration in the log. Compare `append` with `truncate`.',
    ],
    production:
      'The configurations are kept beside the log, and are removed together with their entries. Then the one before counts again. This is why a node needs more than the latest configuration.',
  },
  {
    name: '8/removed-leader',
    kind: 'write the rule',
    title: 'a removed leader does not count itself',
    paper: '§6, "the cluster leader may not be part of the new configuration"; thesis §4.2.2',
    story:
      'The new configuration leaves out the leader itself. It leads until that configuration is committed. Your file counts as Figure 2 does, for members that never change: this leader, and every node that it sends to. But now some of these nodes have no vote.',
    file: 'stages/4-log-replication/replication.ts',
    rule: 'find the highest index that is durable on enough nodes to be committed under the current configuration, which may be joint, have learners, or lack this leader.',
    code: `    const index = state.quorum.majorityValue(id =>
      id === state.id ? state.durableIndex : (state.progress.get(id)?.matchIndex ?? 0),
    );`,
    stub: `    const numbers = [state.durableIndex, ...[...state.progress.values()].map(({ matchIndex }) => matchIndex)];
    const index = numbers.sort((a, b) => b - a)[Math.floor(numbers.length / 2)] ?? 0;`,
    tests: [
      PAPER_TESTS,
      { scenario: 'a removed leader does not count itself, and steps down' },
      { scenario: 'a learner does not count for a majority' },
      MEMBERSHIP_SCHEDULE_TESTS,
    ],
    hints: [
      'Do not ask who gets the log. Ask who votes: `state.quorum` knows.',
      '`majorityValue` takes a function from the id of a voter to a number, and returns what a majority has reached. It never asks about a node without a vote.',
      'Of this node, `state.durableIndex` counts, and of another one its `matchIndex` in `state.progress`.',
    ],
    production:
      'There is no special case for a removed leader, nor for learners: the quorum asks its voters, and nobody else. After the configuration is committed, the leader hands over to the best voter, and steps down. You have now written the rules that hold raftline together.',
  },
];
