import type { ChapterExercise } from '../exercise.ts';

const testsIn = (stage: string, ...names: string[]) =>
  names.map(name => ({ file: `stages/${stage}/${name}` }));
const safetyTestsIn = (stage: string) => testsIn(stage, 'scenarios', 'schedules', 'search');

const HINTS = [
  'A chapter does no I/O. It changes `this.#state`, and queues messages with `send` or `sendWhenDurable`.',
  'Any message can be late, repeated or lost. Check each handler against all three.',
  'A node can crash before its fsync. Does it send anything that it could have forgotten after a restart?',
];

const REPLICATION: ChapterExercise = {
  name: '4/chapter',
  kind: 'write the chapter',
  title: 'write log replication',
  paper: '§5.3 and §5.4.2; Figure 2, AppendEntries and Leaders',
  story:
    'Write both sides of AppendEntries, and the commit rule. Flow control is given: it decides when the leader sends, and how much. Your chapter must also be safe under the changing leaders of stage 6.',
  file: 'stages/4-log-replication/replication.ts',
  tasks: [
    {
      method: '#onAppendEntries',
      rule: "steps 2 to 5 of the receiver. Change the log through `state`, and respond with 'appended' or 'append-refused'. A rejection needs a hint, and the index before `prevIndex` is always a valid one. Its `hintTerm` is 0 if the log has no such entry.",
      before: ['= request', 'const state', 'const { log', '#checkCommittedEntries', 'log.base.index'],
    },
    {
      method: 'advanceCommitIndex',
      rule: "the last rule for leaders. `state.quorum` knows the voters and their majorities, and `state.progress` has each follower's `matchIndex`. The leader's own disk has the log only up to `state.durableIndex`.",
    },
    {
      method: 'becomeLeader',
      rule: 'initialize the volatile state on leaders: `progress` has a `Progress` for each of the `peers`.',
      before: ['const { log', 'termStartIndex', 'progress.clear'],
      after: ['advanceCommitIndex'],
    },
    {
      method: 'propose',
      rule: 'the rule for a command from a client. An entry is its proposal with an index and a term, and `state.append` has it written to disk. `broadcast` sends it later.',
      before: ['const { log', 'BrokenInvariantError'],
    },
    {
      method: '#makeAppendEntries',
      rule: 'the arguments of AppendEntries. `entries` may be empty. The log has the entry before them.',
    },
    {
      method: '#onAppendAccepted',
      rule: 'AppendEntries was successful. Update the follower through `progress.acknowledge`, which also informs flow control. More entries may now be committed.',
      before: ['const progress', 'progress === undefined', 'log.last.index', 'progress.mode'],
    },
    {
      method: '#onAppendRejected',
      rule: 'AppendEntries failed because of log inconsistency. Pass the new `nextIndex` to `progress.becomeProbe`. You may ignore the hint.',
      before: [
        'const progress',
        'progress === undefined',
        'progress.mode',
        'const { log',
        '#onSnapshotNeeded',
      ],
    },
  ],
  tests: testsIn('4-log-replication', 'reactions', 'reactions-of-leaders', 'paper', 'append-entries'),
  safetyTests: [...testsIn('4-log-replication', 'scenarios', 'schedules'), ...safetyTestsIn('6-election')],
  serverTests: testsIn('4-log-replication', 'server'),
  hints: HINTS,
  production:
    'It follows Figure 2, except after a rejection. There the follower and the leader each skip all entries that cannot match, so a repair takes a round trip for each term, and not for each entry.',
};

const HEARTBEATS: ChapterExercise = {
  name: '5/chapter',
  kind: 'write the chapter',
  title: 'write heartbeats and linearizable reads',
  paper: '§5.2 and §8; thesis §6.4',
  story:
    'Write the rounds of heartbeats, and the reads that they confirm. The timers, CheckQuorum, the detection of lost entries and the shortcuts for reads at followers are given.',
  file: 'stages/5-heartbeats/heartbeats.ts',
  tasks: [
    {
      method: '#onHeartbeat',
      rule: "follow the leader's commit index, and acknowledge the round.",
      before: ['const { id', 'LostEntriesError'],
    },
    {
      method: '#sendHeartbeat',
      rule: 'send a heartbeat of the current round. It has no consistency check, so it must not make the follower commit an entry that may differ from the one here.',
    },
    {
      method: '#confirmReads',
      rule: "remove the confirmed rounds from `#unconfirmedRounds`. Grant this node's reads with `state.grantRead`, and those of other nodes with 'read-index-answer'.",
    },
    {
      method: 'broadcast',
      rule: 'a round is due when `#ticksSinceRound` reaches `heartbeatTicks`. It has the next number, and goes to each node in `state.progress`. It takes `#pendingReads` into `#unconfirmedRounds`, but only if this leader knows what is committed (§8, and `state.termStartIndex`). A sole voter gets no responses.',
    },
    {
      method: '#onHeartbeatResponse',
      rule: 'keep `progress.ackedRound` up to date. The response may complete a majority.',
      before: ['const progress', 'progress === undefined', 'isFull'],
    },
    {
      method: 'requestReadIndex',
      rule: "a leader adds the batch to `#pendingReads`. Another node sends 'read-index' to its leader, if it knows one.",
    },
  ],
  tests: testsIn('5-heartbeats', 'reactions', 'paper', 'heartbeats'),
  safetyTests: [...testsIn('5-heartbeats', 'scenarios', 'schedules'), ...safetyTestsIn('6-election')],
  serverTests: testsIn('5-heartbeats', 'server'),
  hints: HINTS,
  production:
    'One round confirms every read that has arrived since the last one. The leader also records which commit index each heartbeat carried, which saves an empty AppendEntries.',
};

const ELECTION: ChapterExercise = {
  name: '6/chapter',
  kind: 'write the chapter',
  title: 'write leader election',
  paper: '§5.1, §5.2 and §5.4.1; Figure 2, RequestVote and Rules for Servers',
  story:
    'Write the rules for terms, votes and candidates. PreVote, leader stickiness, backoff and leadership transfer are given, and call your methods.',
  file: 'stages/6-election/election.ts',
  tasks: [
    {
      method: '#restartTimer',
      rule: 'restart `#electionElapsed`, and draw `#electionTimeout` with `#random`, between one and two times `#timing.electionTicks`.',
    },
    {
      method: '#compareTerms',
      rule: 'the message has an earlier, the same or a later term. `#rejectStaleTerm` is given. If the message comes from the current leader (see `isFromLeader`), call `#acceptLeader`.',
      before: ['const { term'],
    },
    {
      method: '#becomeFollower',
      rule: 'update the term, the vote, the role and the leader in `this.#state`. `term` may also be the current term, when a leader steps down.',
      before: ['#restartTimer', 'progress.clear', '.transfer', 'hasQuorum'],
    },
    { method: 'isUpToDate', rule: 'compare the ends of the two logs.' },
    {
      method: '#onRequestVote',
      rule: "grant or deny the vote, and respond with 'vote'. The request has this node's term, and `pre` is false. Mind the persistent state and the election timer.",
    },
    {
      method: '#acceptLeader',
      rule: 'follow this leader, and record it in `this.#state.leader`.',
      before: ['TwoLeadersError'],
    },
    {
      method: 'tick',
      rule: 'count the tick, and return unless `#effectiveTimeout` ticks have elapsed.',
      before: ['#tickAsLeader'],
      after: ['#mayCampaign'],
    },
    {
      method: '#requestVotes',
      rule: 'begin a new count in `#votes`, and send RequestVote with these fields. `state.quorum` has the voters. A request vouches for the term, the vote and the log, so it waits for the disk as a response does.',
    },
    {
      method: '#recordVote',
      rule: 'count the response in `#votes`, and return whether this node has won. `state.quorum` knows what a majority is. A pre-candidate counts its pre-votes here too.',
    },
    {
      method: '#campaign',
      rule: "the four steps on conversion to candidate. The last one is `#requestVotes`, without `pre`. Leave the counting of this node's own vote to `onDurable`.",
      before: ['const state'],
      after: ['#backoff'],
    },
    {
      method: 'onDurable',
      rule: 'this runs after every fsync, in any role. `state.isVoteDurable` says whether the term and the vote are on disk. Count the vote with `#recordVote`, and call `#becomeLeader` if it wins the election.',
    },
    {
      method: '#onVote',
      rule: "count this vote in the same way. The response has this node's term, but the election may be over.",
    },
    {
      method: '#becomeLeader',
      rule: 'update the role and the leader in `this.#state`, and then call `#onElected`.',
      before: ['#electionElapsed'],
    },
  ],
  tests: testsIn('6-election', 'reactions', 'paper', 'stale-terms', 'election'),
  safetyTests: safetyTestsIn('6-election'),
  serverTests: testsIn('6-election', 'server'),
  hints: HINTS,
  production:
    'It follows Figure 2, with two shortcuts. A node that knows the leader of its term denies its vote, which saves a write. A candidate that a majority has rejected becomes a follower without waiting for its timeout.',
};

const SNAPSHOTS: ChapterExercise = {
  name: '7/chapter',
  kind: 'write the chapter',
  title: 'write InstallSnapshot',
  paper: '§7; Figure 13',
  story:
    'Write the compaction of the log, and both sides of InstallSnapshot. The host reads and writes the files. Pipelining, resumed transfers and the retention of the log for followers are given.',
  file: 'stages/7-compaction/snapshots.ts',
  tasks: [
    {
      method: 'compact',
      rule: 'record the snapshot in `state`. The log stays until `compactLog` is called.',
    },
    {
      method: 'compactLog',
      rule: 'discard entries through `state`: none after `throughIndex`. To spare followers another snapshot, you may also keep the entries after the lowest of the `retainedIndexes`.',
      before: ['const { progress', 'const neededIndexes', 'const retainedIndexes'],
    },
    {
      method: 'needsSnapshot',
      rule: 'the host has a whole snapshot, and asks whether to install it. Meanwhile, this node may have caught up, or have become the leader.',
    },
    {
      method: '#onInstallSnapshot',
      rule: "steps 2 to 4: `state.receiveChunk` hands the chunk to the host. If this node has committed all that the snapshot covers, tell the leader with 'appended' instead how far the logs are known to match.",
      before: ['checkCommitted'],
    },
    {
      method: 'acknowledgeChunks',
      rule: "step 4: respond to the leader with 'installed'. Since the chunk arrived, this node may have lost its leader, or have become one.",
    },
    {
      method: 'restore',
      rule: "steps 6 to 8, which `state.restore` applies to the log. Then tell the leader, if one is known, with 'appended' how far the logs match.",
    },
    {
      method: 'startSending',
      rule: 'start a new transfer of the newest snapshot from its first byte, with `progress.becomeSnapshot`.',
      before: ['const { snapshot', '= progress', 'const shouldResume', 'if (shouldResume'],
    },
    { method: '#sendChunk', rule: "the arguments of InstallSnapshot. Leave the host's fields empty." },
    {
      method: '#onAppendAccepted',
      rule: 'the follower is receiving `progress.pendingSnapshot`, and this leader has discarded the entry after `matchIndex`. If `matchIndex` covers that snapshot, the follower has installed it: call `progress.acknowledge`, and `startSending` a newer one. Otherwise the response is late. Return true in both cases, so that log replication does not see the message.',
      before: ['const progress', 'log.base.index'],
    },
  ],
  tests: testsIn('7-compaction', 'reactions', 'install-snapshot', 'safety-errors'),
  safetyTests: safetyTestsIn('7-compaction'),
  serverTests: testsIn('7-compaction', 'server'),
  hints: HINTS,
  production:
    'A follower acknowledges an installed snapshot as if it had appended the entries. So the leader returns to log replication by the rule that it already has.',
};

const MEMBERSHIP: ChapterExercise = {
  name: '8/chapter',
  kind: 'write the chapter',
  title: 'write joint consensus',
  paper: '§6; thesis §4.1 to §4.3',
  story:
    'Write a membership change, from the request to the retirement of a removed leader. The timing of the catch-up, the grace period of removed nodes and the choice of a successor are given.',
  file: 'stages/8-membership/membership.ts',
  tasks: [
    {
      method: 'mayCampaign',
      rule: 'decide from `state.configurations` and `state.committedConfigurationIndex`. A joint configuration has two sets of voters.',
      before: ['#isReportedRemoved'],
    },
    {
      method: 'advance',
      rule: 'a joint configuration is followed by its `finalConfiguration`. After that, a leader that is no longer a voter calls `#startRetiring`.',
      before: ['#enterJointIfCaughtUp'],
    },
    {
      method: 'changeBlocker',
      rule: "return the first that applies: 'not-leading'; 'no-op' until the entry at `state.termStartIndex` is committed; 'change' while an earlier change is pending or incomplete; 'transfer' during a leadership transfer.",
    },
    {
      method: 'proposeChange',
      rule: 'the nodes that gain a vote must first catch up, unless `force` is set. Record the `#pendingChange`, with a `newRound` for each node to wait for. `#enterJointIfCaughtUp` goes on from there.',
      before: ['const { configuration', 'cannot change', 'has no voters', 'haveSameVoters', 'const newRound'],
    },
    {
      method: '#appendConfiguration',
      rule: 'propose the configuration as a command of this `size`. The leader replicates to the nodes in `progress`, and must not forget what it knows about them.',
      before: ['const { progress', 'const size'],
      after: ['#updateRemovedNodes'],
    },
    {
      method: '#enterJointIfCaughtUp',
      rule: 'once there are no `laggingVoters`, and no leadership transfer is under way, the change is no longer pending, and its first phase begins.',
      before: ['=== undefined', 'const { progress', '.rounds'],
    },
    {
      method: 'stepDownIfRemoved',
      rule: 'a leader that `#isRetiring` steps down through `#election`. It may first wait while `state.transfer` has not sent its TimeoutNow.',
    },
  ],
  tests: testsIn('8-membership', 'reactions', 'dead-member', 'paper', 'membership'),
  safetyTests: [...testsIn('8-membership', 'leader-crashes'), ...safetyTestsIn('8-membership')],
  serverTests: testsIn('8-membership', 'server'),
  hints: [
    'The leader keeps no record of the phase. The latest configuration, and whether it is committed, tell it.',
    'Only a joint configuration has `old`. `state.configurationIndex` is the index of the latest one.',
    'A new leader may find a change half done, and has to finish it.',
  ],
  production:
    'The phase of a change follows from the log alone, so a new leader finishes it with the same code. It first commits its no-op.',
};

/** Stages 4 to 8: all of the paper's rules in a chapter. */
export const CHAPTER_EXERCISES: readonly ChapterExercise[] = [
  REPLICATION,
  HEARTBEATS,
  ELECTION,
  SNAPSHOTS,
  MEMBERSHIP,
];
