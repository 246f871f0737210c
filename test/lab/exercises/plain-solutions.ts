import { brokenSourceOf, type Exercise } from '../../../lab/exercises/exercise.ts';

export type Bodies = Readonly<Record<string, string>>;

/** The learner's file, with these bodies in place of their placeholders. */
export function chapterWith(exercise: Exercise, bodies: Bodies): string {
  return brokenSourceOf(exercise).replace(
    /(?:return )?notWritten\('(.+)'\);/g,
    (placeholder, method: string) => bodies[method] ?? placeholder,
  );
}

/** Solutions without our optimisations, which differ from our chapters where the paper allows it. */
export const PLAIN_SOLUTIONS: Readonly<Record<string, Bodies>> = {
  '4/chapter': {
    '#onAppendEntries': `
      if (log.termAt(prevIndex) !== prevTerm) {
        const hint = prevIndex - 1;
        return state.send(from, { type: 'append-refused', term, prevIndex, hint, hintTerm: log.termAt(hint) ?? 0 });
      }
      for (const entry of entries) {
        if (entry.index <= log.last.index && log.termAt(entry.index) !== entry.term) state.truncate(entry.index);
        if (entry.index > log.last.index) state.append([entry]);
      }
      const match = prevIndex + entries.length;
      if (leaderCommit > state.commitIndex) state.commitTo(Math.min(leaderCommit, match));
      state.sendWhenDurable(from, { type: 'appended', term, match });`,
    advanceCommitIndex: `
      const { id, log, term, quorum, progress, durableIndex, commitIndex } = this.#state;
      for (let n = commitIndex + 1; n <= durableIndex; n += 1) {
        const isStored = quorum.hasMajority(voter => voter === id || (progress.get(voter)?.matchIndex ?? 0) >= n);
        if (isStored && log.termAt(n) === term) this.#state.commitTo(n);
      }`,
    becomeLeader: 'for (const peer of peers) progress.set(peer, new Progress(log.last.index + 1));',
    propose: `
      for (const proposal of proposals) this.#state.append([{ ...proposal, term, index: log.last.index + 1 }]);
      return log.last.index - proposals.length + 1;`,
    '#makeAppendEntries': `
      const { term, log, commitIndex: commit } = this.#state;
      return { type: 'append', term, prevIndex: nextIndex - 1, prevTerm: log.termAt(nextIndex - 1) ?? 0, entries, commit };`,
    '#onAppendAccepted': 'progress.acknowledge(matchIndex); this.advanceCommitIndex();',
    '#onAppendRejected': 'progress.becomeProbe(progress.nextIndex - 1);',
  },
  '5/chapter': {
    '#onHeartbeat': `
      this.#state.commitTo(leaderCommit);
      this.#state.sendWhenDurable(from, { type: 'heartbeat-answer', term: this.#state.term, round });`,
    '#sendHeartbeat': `
      const { term, commitIndex } = this.#state;
      const commit = Math.min(commitIndex, progress.matchIndex);
      this.#state.send(to, { type: 'heartbeat', term, round: this.#round, commit });`,
    '#confirmReads': `
      const { id, term, quorum, progress } = this.#state;
      const acked = quorum.majorityValue(voter => (voter === id ? this.#round : (progress.get(voter)?.ackedRound ?? 0)));
      for (const { index, reads } of this.#unconfirmedRounds.filter(round => round.number <= acked))
        for (const [node, number] of reads)
          if (node) this.#state.send(node, { type: 'read-index-answer', term, number, index });
          else this.#state.grantRead({ number, index });
      this.#unconfirmedRounds = this.#unconfirmedRounds.filter(round => round.number > acked);`,
    broadcast: `
      const { commitIndex: index, termStartIndex, progress } = this.#state;
      if (this.#pendingReads.size > 0 && index >= termStartIndex) {
        this.#unconfirmedRounds.push({ number: this.#round + 1, index, reads: new Map(this.#pendingReads) });
        this.#pendingReads.clear();
      } else if (this.#ticksSinceRound < this.#timing.heartbeatTicks) return;
      this.#round += 1;
      this.#ticksSinceRound = 0;
      for (const peer of progress) this.#sendHeartbeat(...peer);
      this.#confirmReads();`,
    '#onHeartbeatResponse':
      'if (round > progress.ackedRound) progress.ackedRound = round; this.#confirmReads();',
    requestReadIndex: `
      const { id, leader, term } = this.#state;
      if (leader === id) this.#pendingReads.set(undefined, number);
      else if (leader) this.#state.send(leader, { type: 'read-index', term, number });`,
  },
  '6/chapter': {
    '#restartTimer': `
      this.#electionElapsed = 0;
      this.#electionTimeout = this.#timing.electionTicks * (1 + this.#random());`,
    '#compareTerms': `
      if (message.term > term) this.#becomeFollower(message.term);
      if (message.term < term) this.#rejectStaleTerm(from, message);
      else if (isFromLeader(message)) this.#acceptLeader(from);
      return message.term >= term;`,
    '#becomeFollower': `
      if (term !== this.#state.term) this.#state.setTermAndVote(term, null);
      this.#state.role = 'follower';
      this.#state.leader = null;`,
    isUpToDate: `
      const { term, index } = this.#state.log.last;
      return (lastTerm - term || lastIndex - index) >= 0;`,
    '#onRequestVote': `
      const { term, votedFor } = this.#state;
      const granted = (votedFor === null || votedFor === from) && this.isUpToDate(request);
      if (granted) {
        this.#state.setTermAndVote(term, from);
        this.#restartTimer();
      }
      this.#state.sendWhenDurable(from, { type: 'vote', term, pre: false, granted });`,
    '#acceptLeader': "this.#state.role = 'follower'; this.#state.leader = leader; this.#restartTimer();",
    tick: 'if (++this.#electionElapsed <= this.#effectiveTimeout) return;',
    '#requestVotes': `
      const { id, quorum, log: { last } } = this.#state;
      const fields = { term, pre, transfer, lastIndex: last.index, lastTerm: last.term };
      this.#votes.clear();
      for (const to of quorum.voters) if (to !== id) this.#state.sendWhenDurable(to, { type: 'request-vote', ...fields });`,
    '#recordVote': `
      if (granted) this.#votes.set(voter, true);
      return this.#state.quorum.hasMajority(id => this.#votes.has(id));`,
    '#campaign': `
      state.setTermAndVote(state.term + 1, state.id);
      state.role = 'candidate';
      this.#restartTimer();
      this.#requestVotes({ term: state.term, pre: false, transfer });`,
    onDurable:
      "if (this.#state.role === 'candidate' && this.#state.isVoteDurable && this.#recordVote(this.#state.id, true)) this.#becomeLeader();",
    '#onVote':
      "if (granted && this.#state.role === 'candidate' && this.#recordVote(from, true)) this.#becomeLeader();",
    '#becomeLeader': "this.#state.role = 'leader'; this.#state.leader = this.#state.id; this.#onElected();",
  },
  '7/chapter': {
    compact: 'this.#state.compact(snapshot);',
    compactLog: 'this.#state.compactLog(throughIndex); return log.base;',
    '#onAppendAccepted': `
      if (matchIndex < (progress.pendingSnapshot?.snapshot.index ?? 0)) return true;
      progress.acknowledge(matchIndex);
      this.startSending(progress);
      return true;`,
    needsSnapshot: "return this.#state.role === 'follower' && this.#state.commitIndex < index;",
    '#onInstallSnapshot': `
      if (message.lastIndex > this.#state.commitIndex) this.#state.receiveChunk(message);
      else this.#state.sendWhenDurable(from, { type: 'appended', term: message.term, match: message.lastIndex });`,
    acknowledgeChunks: `
      const { id, leader, term } = this.#state;
      if (leader && leader !== id)
        this.#state.sendWhenDurable(leader, { type: 'installed', term, lastIndex, lastTerm, offset });`,
    restore: `
      const { leader, term } = this.#state;
      if (leader) this.#state.sendWhenDurable(leader, { type: 'appended', term, match: snapshot.index });
      return this.#state.restore(snapshot, configuration);`,
    startSending: 'progress.becomeSnapshot({ snapshot, offset: 0, next: 0, retries: 0 });',
    '#sendChunk': `
      const fields = { term: this.#state.term, lastIndex: snapshot.index, lastTerm: snapshot.term, offset };
      this.#state.send(to, { type: 'install', ...fields, chunk: [], bytes: 0, hash: '' });`,
  },
  '8/chapter': {
    mayCampaign: `
      const { id, quorum, committedConfiguration: { voters, old = [] } } = this.#state;
      return quorum.has(id) || [...voters, ...old].includes(id);`,
    advance: `
      const { id, configuration, configurationIndex, commitIndex } = this.#state;
      if (configurationIndex > commitIndex) return;
      if (configuration.old) this.#appendConfiguration(finalConfiguration(configuration));
      else if (!configuration.voters.includes(id)) this.#startRetiring();`,
    changeBlocker: `
      const state = this.#state;
      if (state.role !== 'leader') return 'not-leading';
      if (state.log.termAt(state.commitIndex) !== state.term) return 'no-op';
      if (this.#pendingChange || state.configuration.old || state.configurationIndex > state.commitIndex) return 'change';
      return state.transfer && 'transfer';`,
    '#appendConfiguration': `
      this.#replication.propose([{ command: configuration, size }]);
      for (const id of this.#state.peers) progress.set(id, progress.get(id) ?? new Progress(1));`,
    proposeChange: `
      const rounds = new Map<string, CatchUpRound>();
      for (const id of to.voters) if (!force && !from.voters.includes(id)) rounds.set(id, newRound());
      this.#pendingChange = { to, rounds };
      this.#enterJointIfCaughtUp();`,
    stepDownIfRemoved: 'if (this.#isRetiring) this.#election.stepDown();',
    '#enterJointIfCaughtUp': `
      if (this.laggingVoters?.length || this.#state.transfer) return;
      this.#appendConfiguration(jointConfiguration(configuration, this.#pendingChange.to));
      this.cancelChange();`,
  },
};
