/** Replaces the code of a rule, or, as a pair, replaces a string in the starter file of a bug exercise. */
export type WrongSolution = string | readonly [find: string, replace: string];

const GET_ENTRY =
  'const entry = keys.get(request.key); return { ok: true, key: request.key, rev: keys.rev, ...(entry ?? ABSENT_ENTRY)';
const REJECT_FIELD = 'throw new Error(field.name);';
const UNCHECKED_COMMIT = 'state.commitTo(Math.min(leaderCommit, log.last.index));';
const ACKNOWLEDGEMENT = "(from, { type: 'appended', term, match: matchIndex });";
const VOTE = "(from, { type: 'vote', term, pre: false, granted: true });";
const GRANT = 'state.setTermAndVote(term, from);\n    this.#electionElapsed = 0;\n   ';
const CAMPAIGN = 'term: lastTerm } = state.log.last;';
const NEEDS_SNAPSHOT = "return this.#state.role !== 'leader';";
const TRUNCATE = 'this.log.truncate(from);';
const ACTIVE_COUNT = '[...progress.values()].filter(peer => peer.isActive).length';
const ACKED_ROUND = '(progress.get(voter)?.ackedRound ?? 0)';
const MATCH_INDEX = '(state.progress.get(id)?.matchIndex ?? 0)';

const checkedSet = (args: string, onConflict = 'return renderOutcome(conflict);') =>
  `const conflict = checkConditions(keys, ${args}); if (conflict) { ${onConflict} } const previous =`;
const varintLoop = (add: string, isLast = 'byte < 0x80', end = 'from + count + 1') =>
  `let value = 0;
  for (let count = 0; ; count += 1) {
    const byte = bytes[from + count] ?? 0;
    ${add};
    if (${isLast}) return [value, ${end}];
  }`;
const ADD_BITS = 'value += (byte & 0x7f) * 128 ** count';
const unlessMajority = (test: string) => `if (!quorum.hasMajority(voter => ${test})) return;`;
const unlessCommittable = (test: string) => `if (index <= state.commitIndex || ${test}) return;`;
const withText = (find: string, addition: string): WrongSolution => [find, `${find} ${addition}`];
const medianOf = (ids: string) =>
  `const indexes = ${ids}.map(id => (id === state.id ? state.durableIndex : ${MATCH_INDEX}));
  const index = indexes.sort((a, b) => b - a)[Math.floor(indexes.length / 2)] ?? 0;`;

/** Plausible mistakes, by exercise and by a description of the mistake. */
export const WRONG_SOLUTIONS: Readonly<Record<string, Readonly<Record<string, WrongSolution>>>> = {
  '0/get': {
    'the revision of the key as that of the store': `${GET_ENTRY}, rev: entry?.mod ?? keys.rev };`,
    'null for an empty value': `${GET_ENTRY}, value: entry?.value || null };`,
    'no fields for an absent key':
      'return { ok: true, rev: keys.rev, key: request.key, ...keys.get(request.key) };',
  },
  '0/compare-and-set': {
    'only the first condition': checkedSet('request.if?.slice(0, 1), request.key'),
    'no default key': checkedSet('request.if, undefined'),
    'an absent key passes': checkedSet('keys.get(request.key) && request.if, request.key'),
    'the rejection is not returned': checkedSet('request.if, request.key', 'renderOutcome(conflict);'),
    'a rejection takes a revision': checkedSet(
      'request.if, request.key',
      'keys.commit(); return renderOutcome(conflict);',
    ),
  },
  '1/retry': {
    'everything is retried': 'const definite = true;',
    'get is the only read': "const definite = !wasSent || request.op === 'get';",
    'set is the only write': "const definite = !wasSent || request.op !== 'set';",
    'only reads are retried': 'const definite = READ_OPS.has(request.op);',
    'only unsent requests are retried': 'const definite = !wasSent;',
  },
  '2/majority': {
    'the leader does not count': 'if (proposal.written.size >= majority) {',
    'one follower is enough': 'if (proposal.written.size >= 1) {',
    'half is enough': 'if ((proposal.written.size + 1) * 2 >= clusterSize) {',
    'always three nodes': 'if (proposal.written.size + 1 >= 3) {',
  },
  '3/varint': {
    'the highest bits first': varintLoop('value = value * 128 + (byte & 0x7f)'),
    'the continuation bit is part of the number': varintLoop('value += byte * 128 ** count'),
    'signed shifts': varintLoop('value |= (byte & 0x7f) << (7 * count)'),
    '0x80 is a last byte': varintLoop(ADD_BITS, 'byte <= 0x80'),
    'at most two bytes': varintLoop(ADD_BITS, 'byte < 0x80 || count === 1'),
    'the length instead of the offset': varintLoop(ADD_BITS, 'byte < 0x80', 'count + 1'),
  },
  '3/utf-8': {
    'fields of every type': `if (!isUtf8(content)) ${REJECT_FIELD}`,
    'a search for the replacement character': `if (field.type === 'string' && content.toString().includes('\\ufffd')) ${REJECT_FIELD}`,
    'only keys': `if (field.name === 'key' && !isUtf8(content)) ${REJECT_FIELD}`,
    'only ASCII': `if (field.type === 'string' && content.some(byte => byte > 127)) ${REJECT_FIELD}`,
    'the field is not named':
      "if (field.type === 'string' && !isUtf8(content)) throw new Error('not UTF-8');",
  },
  '4/consistency-check': {
    'no term check without entries':
      'if (prevIndex > log.last.index || (entries.length > 0 && log.termAt(prevIndex) !== prevTerm)) {',
    'only the last entry can match': 'if (log.last.index !== prevIndex || log.last.term !== prevTerm) {',
    'the term of the last entry': 'if (prevIndex > log.last.index || log.last.term !== prevTerm) {',
    'a later term matches': 'if ((log.termAt(prevIndex) ?? -1) < prevTerm) {',
    'a missing entry matches': 'if (prevIndex <= log.last.index && log.termAt(prevIndex) !== prevTerm) {',
  },
  '4/conflict': {
    'only missing entries':
      'const firstNewOffset = entries.findIndex(entry => entry.index > log.last.index);',
    'only conflicting entries':
      'const firstNewOffset = entries.findIndex(entry => (log.termAt(entry.index) ?? entry.term) !== entry.term);',
    'an entry of a later term stays':
      'const firstNewOffset = entries.findIndex(entry => (log.termAt(entry.index) ?? 0) < entry.term);',
    'only the first entry is compared':
      'const firstNewOffset = entries[0] && log.termAt(prevIndex + 1) !== entries[0].term ? 0 : -1;',
    'the last difference':
      'const firstNewOffset = entries.findLastIndex(entry => log.termAt(entry.index) !== entry.term);',
  },
  '4/majority': {
    'half is enough': 'return values.toSorted((a, b) => b - a)[Math.ceil(values.length / 2) - 1] ?? 0;',
    'sorted as strings': 'return values.toSorted().reverse()[Math.floor(values.length / 2)] ?? 0;',
    'the minimum': 'return values.length === 0 ? 0 : Math.min(...values);',
    'the mean': 'return Math.floor(values.reduce((sum, value) => sum + value, 0) / values.length) || 0;',
    'only equal values count':
      'return values.find(n => values.filter(value => value === n).length * 2 > values.length) ?? 0;',
  },
  '4/unchecked-commit': {
    'no limit': [UNCHECKED_COMMIT, 'state.commitTo(leaderCommit);'],
    'up to prevIndex': [UNCHECKED_COMMIT, 'state.commitTo(Math.min(leaderCommit, prevIndex));'],
    'all verified entries': [UNCHECKED_COMMIT, 'state.commitTo(matchIndex);'],
    'only messages without entries are limited': [
      UNCHECKED_COMMIT,
      'state.commitTo(Math.min(leaderCommit, entries.length > 0 ? log.last.index : prevIndex));',
    ],
  },
  '4/lost-write': {
    'only messages with entries wait': [
      `state.send${ACKNOWLEDGEMENT}`,
      `state[entries.length > 0 ? 'sendWhenDurable' : 'send']${ACKNOWLEDGEMENT}`,
    ],
    'only messages with new entries wait': [
      `state.send${ACKNOWLEDGEMENT}`,
      `state[firstNewOffset !== -1 ? 'sendWhenDurable' : 'send']${ACKNOWLEDGEMENT}`,
    ],
    'only what is durable already is acknowledged': [
      ACKNOWLEDGEMENT,
      "(from, { type: 'appended', term, match: Math.min(matchIndex, state.durableIndex) });",
    ],
  },
  '5/check-quorum': {
    'the leader does not count':
      'this.#state.hasQuorum = quorum.hasMajority(voter => progress.get(voter)?.isActive === true);',
    'one follower is enough': `this.#state.hasQuorum = progress.size === 0 || ${ACTIVE_COUNT} > 0;`,
    'half is enough': `this.#state.hasQuorum = (${ACTIVE_COUNT} + 1) * 2 >= quorum.voters.length;`,
    'learners count': `this.#state.hasQuorum = (${ACTIVE_COUNT} + 1) * 2 > progress.size + 1;`,
    'the previous period counts':
      'this.#state.hasQuorum = quorum.hasMajority(voter => voter === id || progress.get(voter)?.wasActive === true);',
    'a lost quorum stays lost':
      'this.#state.hasQuorum &&= quorum.hasMajority(voter => voter === id || progress.get(voter)?.isActive === true);',
  },
  '5/stale-read': {
    'only a later round': unlessMajority(`voter === id || ${ACKED_ROUND} > roundNumber`),
    'only the same round': unlessMajority(`voter === id || ${ACKED_ROUND} === roundNumber`),
    'only the latest round': unlessMajority(`voter === id || ${ACKED_ROUND} >= this.#round`),
    'any round': unlessMajority(`voter === id || ${ACKED_ROUND} > 0`),
    'the leader does not count': unlessMajority(`${ACKED_ROUND} >= roundNumber`),
    'one follower is enough':
      'if (![...progress.values()].some(peer => peer.ackedRound >= roundNumber)) return;',
  },
  '5/wrong-round': {
    'the round after the right one': ['number: this.#round - 1,', 'number: this.#round + 1,'],
    'exactly the next round': ['>= roundNumber', '=== roundNumber + 1'],
    'only the latest round': ['>= roundNumber', '>= this.#round'],
  },
  '6/later-term': {
    'the role stays': 'this.#state.setTermAndVote(message.term, null);',
    'the term stays': 'this.#becomeFollower(term);',
    'the vote stays':
      "this.#state.setTermAndVote(message.term, this.#state.votedFor); this.#state.role = 'follower';",
    'only messages of a leader': 'if (isFromLeader(message)) this.#becomeFollower(message.term);',
    'the message is dropped': 'this.#becomeFollower(message.term); return false;',
  },
  '6/election-timeout': {
    'drawn once':
      'this.#electionTimeout ||= electionTicks + Math.floor(this.#random() * (electionTicks + 1));',
    'no minimum': 'this.#electionTimeout = Math.floor(this.#random() * 2 * electionTicks);',
    'rounded too early':
      'this.#electionTimeout = electionTicks + Math.floor(this.#random()) * electionTicks;',
    'only two values': 'this.#electionTimeout = electionTicks * (1 + Math.round(this.#random()));',
    'up to three timeouts':
      'this.#electionTimeout = electionTicks + Math.floor(this.#random() * 2 * electionTicks);',
    'a generator that cannot be replayed':
      'this.#electionTimeout = electionTicks + Math.floor(Math.random() * (electionTicks + 1));',
  },
  '6/one-vote': {
    'a repeated request is denied': 'const canVote = state.votedFor === null && state.leader === null;',
    'only the leader is checked': 'const canVote = state.leader === null;',
    'a candidate changes its vote':
      'const canVote = [null, from, state.id].includes(state.votedFor) && state.leader === null;',
  },
  '6/up-to-date': {
    'an equal log is rejected':
      'return lastTerm > lastEntry.term || (lastTerm === lastEntry.term && lastIndex > lastEntry.index);',
    'only the index': 'return lastIndex >= lastEntry.index;',
    'only the term': 'return lastTerm >= lastEntry.term;',
    'both term and index': 'return lastTerm >= lastEntry.term && lastIndex >= lastEntry.index;',
    'either term or index': 'return lastTerm > lastEntry.term || lastIndex >= lastEntry.index;',
    'the current term':
      'return lastTerm > this.#state.term || (lastTerm === this.#state.term && lastIndex >= lastEntry.index);',
  },
  '6/current-term': {
    'the term of the last entry': unlessCommittable('log.last.term !== state.term'),
    'the term of the first uncommitted entry': unlessCommittable(
      'log.termAt(state.commitIndex + 1) !== state.term',
    ),
    'the previous term counts': unlessCommittable('(log.termAt(index) ?? 0) < state.term - 1'),
    'only the last entry': unlessCommittable('index !== log.last.index'),
    'only entries after the no-op': unlessCommittable('index <= state.termStartIndex'),
  },
  '6/no-op': {
    'reads do not wait': 'this.#replication.propose([NO_OP]);',
    'no entry': 'this.state.termStartIndex = this.state.log.last.index;',
    'the index before the no-op':
      'this.state.termStartIndex = this.state.log.last.index; this.#replication.propose([NO_OP]);',
    'the index after the no-op': 'this.state.termStartIndex = this.#replication.propose([NO_OP]) + 1;',
    'only with uncommitted entries':
      'if (this.state.commitIndex < this.state.log.last.index) this.state.termStartIndex = this.#replication.propose([NO_OP]);',
  },
  '6/two-leaders': {
    'denials wait instead': [
      "state.send(from, { type: 'vote', term, pre: false, granted: false",
      "state.sendWhenDurable(from, { type: 'vote', term, pre: false, granted: false",
    ],
    'only the first response waits': [
      `${GRANT} state.send${VOTE}`,
      `const isRepeated = state.votedFor === from; ${GRANT} state[isRepeated ? 'send' : 'sendWhenDurable']${VOTE}`,
    ],
    'a vote that is not durable is dropped': withText(GRANT, 'if (state.isVoteDurable)'),
  },
  '6/old-votes': {
    'cleared only for pre-votes': withText(CAMPAIGN, 'if (pre) this.#votes.clear();'),
    'cleared only for votes': withText(CAMPAIGN, 'if (!pre) this.#votes.clear();'),
    'cleared by a follower': withText('this.#state.progress.clear();', 'this.#votes.clear();'),
    'only the own vote is cleared': withText(CAMPAIGN, 'this.#votes.delete(state.id);'),
  },
  '7/log-after-snapshot': {
    'nothing stays': 'const logMatches = false;',
    'the term of the last entry':
      'const logMatches = this.log.last.index >= index && this.log.last.term === term;',
    'a later term matches': 'const logMatches = (this.log.termAt(index) ?? 0) >= term;',
    'a missing entry matches': 'const logMatches = (this.log.termAt(index) ?? term) === term;',
  },
  '7/log-retention': {
    'held for every node': 'return [matchIndex];',
    'one entry too few': 'return isHeldFor(id) ? [matchIndex + 1] : [];',
    'the whole log': 'return isHeldFor(id) ? [log.base.index] : [];',
    'what was sent counts as received':
      'return isHeldFor(id) ? [(progress.get(id)?.nextIndex ?? 1) - 1] : [];',
    'only while probing': "return isHeldFor(id) && mode === 'probe' ? [matchIndex] : [];",
  },
  '7/stale-snapshot': {
    'the commit index itself': [
      NEEDS_SNAPSHOT,
      "return this.#state.role !== 'leader' && index >= this.#state.commitIndex;",
    ],
    'the end of the log': [
      NEEDS_SNAPSHOT,
      "return this.#state.role !== 'leader' && index > this.#state.log.last.index;",
    ],
    'the last snapshot': [
      NEEDS_SNAPSHOT,
      "return this.#state.role !== 'leader' && index > this.#state.snapshot.index;",
    ],
    'the applied index': [
      NEEDS_SNAPSHOT,
      "return this.#state.role !== 'leader' && index > this.#state.lastApplied;",
    ],
    'a leader installs it too': [NEEDS_SNAPSHOT, 'return index > this.#state.commitIndex;'],
  },
  '8/joint': {
    'one list of all voters': 'return new Quorum([...voters, ...(old ?? [])]);',
    'one set of all voters': 'return new Quorum([...new Set([...voters, ...(old ?? [])])]);',
    'only the old voters': 'return new Quorum(old ?? voters);',
    'an empty second set': 'return new Quorum(voters, old ?? []);',
    'only the voters that leave':
      'return old ? new Quorum(voters, old.filter(id => !voters.includes(id))) : new Quorum(voters);',
  },
  '8/one-change': {
    'a committed joint configuration is stable': 'const isStable = commitIndex >= configurationIndex;',
    'an uncommitted final configuration is stable': 'const isStable = configuration.old === undefined;',
    'a later entry must be committed':
      'const isStable = commitIndex > configurationIndex && configuration.old === undefined;',
    'no later entry may be committed':
      'const isStable = commitIndex === configurationIndex && configuration.old === undefined;',
    'the whole log must be committed':
      'const isStable = commitIndex === this.#state.log.last.index && configuration.old === undefined;',
  },
  '8/truncated-configuration': {
    'only the latest is removed': withText(
      TRUNCATE,
      'if (this.configurationIndex >= from) this.#setConfigurations(this.#configurations.slice(0, -1));',
    ),
    'all are removed': withText(
      TRUNCATE,
      'if (this.configurationIndex >= from) this.#setConfigurations(this.#configurations.slice(0, 1));',
    ),
    'the first truncated entry stays': withText(
      TRUNCATE,
      'this.#setConfigurations(this.#configurations.filter(({ index }) => index <= from));',
    ),
    'the quorum is not updated': withText(
      TRUNCATE,
      'this.#configurations = this.#configurations.filter(({ index }) => index < from);',
    ),
  },
  '8/removed-leader': {
    'only the new voters': medianOf('state.configuration.voters'),
    'one majority of both sets': medianOf('state.quorum.voters'),
    'learners count': medianOf('Object.keys(state.configuration.nodes)'),
    'the leader never counts': `const index = state.quorum.majorityValue(id => ${MATCH_INDEX});`,
    'entries that are not durable count': `const index = state.quorum.majorityValue(id => (id === state.id ? log.last.index : ${MATCH_INDEX}));`,
  },
};
