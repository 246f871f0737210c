import type { Exercise } from '../exercise.ts';

const REPLICATION_SOURCE = 'stages/4-log-replication/replication.ts';
const PAPER_TESTS = { file: 'stages/4-log-replication/paper' };
const HEARTBEAT_TESTS = { file: 'stages/5-heartbeats/paper' };
/** Clusters under random faults, with elections. The properties of Figure 3 are checked after every step. */
const SCHEDULE_TESTS = { file: 'stages/6-election/schedules' };

/** Stages 4 and 5: the log, and time. */
export const REPLICATION_EXERCISES: readonly Exercise[] = [
  {
    name: '4/entry-before',
    kind: 'write the rule',
    title: 'accept entries only after one that both logs have',
    paper: '§5.3, the paragraph on the consistency check; Figure 2, AppendEntries 2',
    story:
      'A leader sends entries, and names the one just before them by its index and term. The follower was away for a while. Perhaps it lacks that entry, or has one of another leader in its place. If it appended the new entries all the same, its log would have a gap or a false past.',
    file: REPLICATION_SOURCE,
    rule: 'the leader names the entry before its new ones by `prevIndex` and `prevTerm`. Reject the request unless that proves that the two logs are identical up to there.',
    code: 'if (log.termAt(prevIndex) !== prevTerm) {',
    stub: 'if (prevIndex > log.last.index) {',
    tests: [PAPER_TESTS, SCHEDULE_TESTS],
    hints: [
      'The condition in your file finds a log that is too short. It does not find a log that is long enough and wrong.',
      'Two entries with the same index and the same term are the same entry. So comparing the two numbers is enough.',
      '`log.termAt(index)` returns the term of an entry, and undefined where there is none.',
    ],
    production:
      'One comparison does both, since a missing entry has the term `undefined`. By induction it makes whole logs equal: the entry before matches, and the one before that was compared when it came. This is the Log Matching Property. The rejection also says where the search should go on, so that the leader skips a whole term with each message.',
  },
  {
    name: '4/conflict',
    kind: 'write the rule',
    title: 'replace only the entries that conflict',
    paper: '§5.3; Figure 2, AppendEntries 3 and 4',
    story:
      'Entries arrive, and the follower may have some of them already. The simplest way would be to cut the log off there and to append what came. Your file does that. But messages can be late: an old one brings entries 1 to 3, while the log has been acknowledged up to 9.',
    file: REPLICATION_SOURCE,
    rule: 'make this log agree with `entries`, without losing an entry that the leader may have counted. The code below replaces the log from position `firstNewOffset` of `entries` on; with -1 it changes nothing.',
    code: 'const firstNewOffset = entries.findIndex(entry => log.termAt(entry.index) !== entry.term);',
    stub: 'const firstNewOffset = entries.length > 0 ? 0 : -1;',
    tests: [PAPER_TESTS, { scenario: 'old messages change nothing' }, SCHEDULE_TESTS],
    hints: [
      'Entries that match must stay, and so must those after them.',
      'Go through `entries`, and compare the term of each with the term at the same index of this log.',
      '`entries.findIndex(…)` returns exactly what is needed, -1 included.',
    ],
    production:
      'A follower that cuts off what it has acknowledged can lose a committed entry: the leader has counted it. Figure 2 says "if an existing entry conflicts", and the word "if" matters as soon as messages are reordered or repeated.',
  },
  {
    name: '4/majority',
    kind: 'write the rule',
    title: 'find how far most of the logs go',
    paper: '§5.3, "committed"; Figure 2, Leaders, last rule',
    story:
      'The leader knows for each log up to where it agrees with its own, for example 7, 7, 4, 9 and 5. An entry is safe when more than half of the nodes have it. Up to which index is that true?',
    file: 'src/raft/configuration.ts',
    rule: '`values` has the last matching index of each voter. Return the highest index that is safe, or 0 if there are no voters.',
    code: `  let highest = 0;
  for (const candidate of values) {
    if (candidate <= highest) continue;
    let count = 0;
    for (const value of values) if (value >= candidate) count += 1;
    if (count * 2 > values.length) highest = candidate;
  }
  return highest;`,
    stub: '  return Math.max(0, ...values);',
    tests: [{ file: 'stages/4-log-replication/log' }, PAPER_TESTS, SCHEDULE_TESTS],
    hints: [
      'In the example it is 7: three of five logs have the entry 7, and only one has 9.',
      'Sort the numbers. Which position has the answer?',
      'Sorted from high to low, it is at Math.floor(length / 2). With 4 nodes, three of them must have the entry.',
    ],
    production:
      'Production does not sort, because this runs for every answer, and sorting copies the list. For three or five nodes, comparing each with each is faster. Both are correct, and the tests accept both.',
  },
  {
    name: '4/unchecked-commit',
    kind: 'find the bug',
    title: 'nodes apply different entries',
    paper: '§5.3; Figure 2, AppendEntries RPC',
    story:
      'A follower has some entries that a former leader left there. The new leader has not compared them yet. All messages arrive, no disk fails, and still two nodes apply different commands at the same index.',
    mutant: 'a follower commits entries that no message has verified',
    tests: [PAPER_TESTS, SCHEDULE_TESTS],
    hints: [
      'The bug is at a follower. Read `#onAppendEntries` from its beginning to its end, and compare it with the five steps of Figure 2.',
      'A message proves that the two logs are equal up to its own last entry. It says nothing about the entries after that.',
      'Which index may the commit index of the leader not exceed here? It has a name in this method.',
    ],
    production:
      'The commit index follows the leader only up to `matchIndex`, the last entry that this message has compared. A heartbeat that brings no entries proves nothing about the entries after `prevIndex`, although the log may have some.',
  },
  {
    name: '4/acknowledged-and-lost',
    kind: 'find the bug',
    title: 'an acknowledged write is gone after a power cut',
    paper: '§5.3; Figure 2',
    story:
      'A client has got its "ok". Then the power fails, and when all nodes are back, the write does not exist. The leader counted correctly. But some of what it counted was not true any more.',
    mutant: 'entries are acknowledged before they are durable',
    tests: [PAPER_TESTS, SCHEDULE_TESTS],
    hints: [
      'The leader believes what followers say. When may a follower say that it has an entry?',
      '`State` has two ways to send a message. Read what their comments promise.',
      'Look at the last line of `#onAppendEntries`.',
    ],
    production:
      'An acknowledgement waits for the fsync of its entries. The leader sends entries while its own disk still writes them, since that promises nothing. So a write costs one fsync of time, and not two. `npm run chaos -- --durability` proves the order with a trace of system calls.',
  },
  {
    name: '5/count-answers',
    kind: 'write the rule',
    title: 'notice that a majority no longer answers',
    paper: '§8, last paragraph; thesis §6.2',
    story:
      'A leader is cut off together with one follower. It still leads, as far as it knows, and its clients wait for ever. It needs to notice that it cannot commit anything.',
    file: 'stages/5-heartbeats/heartbeats.ts',
    rule: 'decide whether this leader could still commit, judging by the voters that it has heard from since the last check. `progress` has a record for each other node.',
    code: `this.#state.hasQuorum = quorum.hasMajority(
      voter => voter === id || progress.get(voter)?.isActive === true,
    );`,
    stub: 'this.#state.hasQuorum = true;',
    tests: [HEARTBEAT_TESTS, { file: 'stages/6-election/paper' }],
    hints: [
      '`quorum.hasMajority(test)` tells whether the voters that pass a test are a majority.',
      '`progress.get(voter)?.isActive` is true when that node has sent something since the last count.',
      'The leader has no record in `progress`, but it is a voter too.',
    ],
    production:
      'In stage 5 such a leader rejects requests at once, with an error that says why. From stage 6 on it steps down, so that its clients look for the leader that the other side may have elected.',
  },
  {
    name: '5/stale-read',
    kind: 'write the rule',
    title: 'answer a read only when no newer leader can exist',
    paper: '§8, last paragraph; thesis §6.4',
    story:
      'A leader was paused for a minute. Meanwhile the others have elected another one, and a client has changed a key there. Now the old leader wakes up, and somebody asks it for that key. It has an answer at hand, and the answer is old.',
    file: 'stages/5-heartbeats/heartbeats.ts',
    rule: 'the reads arrived just before heartbeat round `roundNumber` started. Return, and so keep them waiting, unless the responses prove that this node still led at that time. `progress` has a record for each other node.',
    code: `if (!quorum.hasMajority(voter => voter === id || (progress.get(voter)?.ackedRound ?? 0) >= roundNumber))
        return;`,
    stub: 'if (!quorum.hasMajority(voter => voter === id || progress.has(voter))) return;',
    tests: [
      HEARTBEAT_TESTS,
      { file: 'stages/5-heartbeats/schedules' },
      { scenario: 'a leader that was paused during an election returns no stale reads' },
    ],
    hints: [
      'Each heartbeat has the number of its round, and each answer repeats it. An answer to round 7 proves that the node followed this leader after round 7 began.',
      'The read came before the round began. So the answer must be to that round or a later one.',
      '`ackedRound` in `progress` is the latest round that a node has responded to. The leader needs no response from itself.',
    ],
    production:
      'One round confirms all reads that came before it, so thousands of reads cost one heartbeat to each node. Nothing is written to the log. Production uses no clocks for this: a lease of the leader would save the round, but a clock that runs too slowly would then return old values.',
  },
  {
    name: '5/wrong-round',
    kind: 'find the bug',
    title: 'some reads are stale',
    paper: '§8, last paragraph; thesis §6.4, step 3',
    story:
      'The rule of the exercise before is there, and it is correct. Still some reads return old values. It happens when a read arrives while the answers to a heartbeat are on their way.',
    mutant: 'a read is confirmed by a round that began before it',
    tests: [HEARTBEAT_TESTS, { file: 'stages/5-heartbeats/schedules' }],
    hints: [
      'An answer proves something about the moment in which its round began. When was that, and when did the read come?',
      'Follow the number of a round: where it is raised, where it is sent, and where it is noted for the reads.',
      'Look at what `broadcast` notes for the reads that wait.',
    ],
    production:
      'The reads are bound to the round that begins after they came. Its number is the one that the heartbeats of the same Ready cycle carry. An earlier answer may have left its node before the new leader was elected.',
  },
];
