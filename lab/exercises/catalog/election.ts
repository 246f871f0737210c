import type { Exercise } from '../exercise.ts';

const PAPER_TESTS = { file: 'stages/6-election/paper' };
const ELECTION_SOURCE = 'stages/6-election/election.ts';
/** Clusters under random faults. The properties of Figure 3 are checked after every step. */
const SCHEDULE_TESTS = { file: 'stages/6-election/schedules' };

/** Stage 6: terms and votes. */
export const ELECTION_EXERCISES: readonly Exercise[] = [
  {
    name: '6/later-term',
    kind: 'write the rule',
    title: 'enter a later term as soon as you hear of it',
    paper: '§5.1, "Terms act as a logical clock"; Figure 2, All Servers',
    story:
      'Terms are the clock of Raft. Each message carries one, and so every node learns how late it is. A leader that was away learns in this way that its time is over.',
    file: ELECTION_SOURCE,
    rule: 'the message shows that a later term has begun. Bring this node up to date, whatever its role, before the message is handled.',
    code: 'this.#becomeFollower(message.term);',
    stub: '',
    tests: [PAPER_TESTS, SCHEDULE_TESTS],
    hints: [
      'This must happen before the message is handled: the vote of the new term is still free.',
      'Term, vote, role and leader all change. One private method of this class does all of that.',
    ],
    production:
      'One line in one place, before any chapter sees the message. A message of an earlier term never gets that far, and its sender is told the current term. There are two exceptions, which protect a working leader: a PreVote request changes no term, and a node that hears its leader ignores candidates.',
  },
  {
    name: '6/patience',
    kind: 'write the rule',
    title: 'randomize the election timeout',
    paper: '§5.2, the paragraph on randomized election timeouts',
    story:
      'The leader dies. All followers have heard its last heartbeat at the same moment, so they time out at the same moment, too. Each votes for itself, and nobody wins. Then they try again, all at the same moment.',
    file: ELECTION_SOURCE,
    rule: 'choose how many ticks this node waits, between one and two times `electionTicks`, so that split votes do not repeat. The simulator must be able to replay the choice.',
    code: 'this.#electionTimeout = electionTicks + Math.floor(this.#random() * (electionTicks + 1));',
    stub: 'this.#electionTimeout = electionTicks;',
    tests: [PAPER_TESTS],
    hints: [
      'The shortest time stays as it is: a node must not time out while its leader works.',
      '`this.#random` is the injected generator. Its values are evenly distributed in [0, 1).',
      'Add a random number of ticks, from 0 to `electionTicks`, each time the timer restarts.',
    ],
    production:
      'A new timeout is drawn whenever the node begins to wait, so two unlucky nodes do not stay in step. The core has no random number generator of its own: `random` is injected, so the simulator can replay every election exactly.',
  },
  {
    name: '6/one-vote',
    kind: 'write the rule',
    title: 'vote once in a term',
    paper: '§5.2; Figure 2, RequestVote 2',
    story:
      'Two nodes want to lead the same term. Each needs a majority, and two majorities always share a node. Everything depends on that node.',
    file: ELECTION_SOURCE,
    rule: 'decide whether the vote of this term is available to the candidate `from`. Requests can be repeated, responses can be lost, and a term that has a leader needs no more votes.',
    code: ': state.votedFor === from || (state.votedFor === null && state.leader === null);',
    stub: ': true;',
    tests: [PAPER_TESTS, SCHEDULE_TESTS],
    hints: [
      '`state.votedFor` is the candidate that has the vote of this term, or null.',
      'A candidate asks again when it hears nothing. The second answer has to be the same as the first.',
      'There are two cases: the vote is already with this candidate, or it is unused and `state.leader` is unknown.',
    ],
    production:
      'The vote is a field of the state that is on the disk. `State.setTermAndVote` checks the rule once more, and throws when a second vote would be given: a cluster with two leaders in one term loses data, so the node stops instead.',
  },
  {
    name: '6/up-to-date',
    kind: 'write the rule',
    title: 'vote only for a candidate whose log is at least as up to date',
    paper: '§5.4.1, last paragraph',
    story:
      'A node was away while others committed entries. Now it is back, and it is the first to time out. If it became the leader, it would make all logs equal to its own, and what was committed would be gone.',
    file: ELECTION_SOURCE,
    rule: 'vote only for a candidate whose log is at least as up to date as that of this node. The log of the candidate ends with `lastIndex` and `lastTerm`, and this one with `lastEntry`.',
    code: `const isUpToDate =
      lastTerm > lastEntry.term || (lastTerm === lastEntry.term && lastIndex >= lastEntry.index);`,
    stub: 'const isUpToDate = true;',
    tests: [PAPER_TESTS, SCHEDULE_TESTS, { scenario: 'a longer log of an older term does not lead' }],
    hints: [
      'The longer log is not always the better one. A leader without a majority can append many entries that nobody will ever commit.',
      'Compare the terms of the last entries first. The later one wins, however short its log is.',
      'With equal terms the longer log wins, and with equal length, too, the vote is given: "at least as up to date".',
    ],
    production:
      'Every committed entry is on a majority of the nodes, and a candidate needs the votes of a majority. So one voter has the entry, and it rejects every candidate that lacks it. Nobody has to know which entries are committed. That is the idea by which Raft needs no transfer of entries to a new leader.',
  },
  {
    name: '6/own-term',
    kind: 'write the rule',
    title: 'count only entries of your own term',
    paper: '§5.4.2 and Figure 8',
    story:
      'A new leader finds an entry of an earlier leader in its log, and copies it to the others. Now a majority has it. Is it committed? Figure 8 has the answer, and it is the most famous trap of Raft.',
    file: 'stages/4-log-replication/replication.ts',
    rule: 'a majority has the log up to `index`. Return, and so commit nothing, unless that is progress and no later leader can overwrite the entry there.',
    code: 'if (index <= state.commitIndex || log.termAt(index) !== state.term) return;',
    stub: 'if (index <= state.commitIndex) return;',
    tests: [
      { file: 'stages/4-log-replication/paper' },
      { scenario: 'an entry of an earlier term is not committed by counting (Figure 8)' },
      SCHEDULE_TESTS,
    ],
    hints: [
      'In (c) of Figure 8 a majority has entry 2 of term 2. In (d) it is overwritten all the same. Who won that election, and why could it?',
      'An entry of the own term protects all entries before it: nobody without it can win an election any more.',
      'Compare the term of the entry at `index` with the term of this leader.',
    ],
    production:
      'An earlier entry is committed together with the first entry of the own term. So that this does not have to wait for a client, each leader begins with an entry that does nothing. That is the next exercise.',
  },
  {
    name: '6/no-op',
    kind: 'write the rule',
    title: 'begin a term with an entry that does nothing',
    paper: '§8, "First, a leader must have the latest information on which entries are committed"',
    story:
      'All clients are asleep. A leader dies, and a new one is elected. Its log has entries that the old one had committed, and it may not commit them by counting, as you know. Without a new write it would never find out, and no read could be answered.',
    file: 'stages/6-election/raft.ts',
    rule: 'make sure that this leader learns which entries are committed, even if no client writes, and that it serves no read until then.',
    code: 'this.state.termStartIndex = this.#replication.propose([NO_OP]);',
    stub: '',
    tests: [PAPER_TESTS, SCHEDULE_TESTS],
    hints: [
      'An entry of the own term commits all entries before it. This file imports one that does nothing.',
      'Reads wait until the entry at `termStartIndex` of the state is committed.',
      '`propose` takes a list, and returns the index of the first entry.',
    ],
    production:
      'The entry costs a few bytes in each term. Three rules rest on it: earlier entries are committed with it, reads wait for it, and from stage 8 on no membership change starts before it.',
  },
  {
    name: '6/two-leaders',
    kind: 'find the bug',
    title: 'two nodes lead the same term',
    paper: '§5.2; Figure 2',
    story:
      'The rule "one vote in a term" is there, and it is correct. But after a power cut, a node votes a second time in the same term, and two leaders are elected.',
    mutant: 'a vote is sent before it is durable',
    tests: [PAPER_TESTS, SCHEDULE_TESTS],
    hints: [
      'How can a node forget its vote, if the vote is written to the disk?',
      'It has told the candidate, and then the power failed. Was the vote on the disk at that moment?',
      '`State` has two ways to send. Compare the responses in `#onRequestVote`.',
    ],
    production:
      'Only a granted vote waits for the disk. A rejection promises nothing, and is sent at once. The candidate follows the same rule: it asks for votes only when its own vote is durable.',
  },
  {
    name: '6/old-votes',
    kind: 'find the bug',
    title: 'a leader that nobody has elected',
    paper: '§5.2; Figure 2, Candidates',
    story:
      'A candidate gets one vote, and no more. It tries again in the next term, and gets one vote there, from somebody else. Now it leads.',
    mutant: 'votes of an earlier campaign count',
    tests: [PAPER_TESTS, SCHEDULE_TESTS],
    hints: [
      'A majority has to vote in the same term.',
      'Where are the votes kept that a candidate has got, and what happens to them when it campaigns again?',
      '`#votes` must hold only the responses to the current request. Read `#campaign`.',
    ],
    production:
      'Every request for votes begins with no votes at all, the own one included: that one counts when it is durable. PreVote responses do not count as votes either.',
  },
];
