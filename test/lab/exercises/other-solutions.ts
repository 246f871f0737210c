import type { Bodies } from './plain-solutions.ts';

/** Solutions that decide otherwise than both our chapters and the plain solutions, wherever Raft leaves a choice. */
export const OTHER_SOLUTIONS: Readonly<Record<string, Bodies>> = {
  // A rejection skips the follower's whole term, as §5.3 describes it, and the commit rule searches from the end.
  '4/chapter': {
    '#onAppendEntries': `
      const termThere = log.termAt(prevIndex);
      if (termThere !== prevTerm) {
        let hint = Math.min(prevIndex - 1, log.last.index);
        while (hint > state.commitIndex && log.termAt(hint) === termThere) hint -= 1;
        return state.sendWhenDurable(from, { type: 'append-refused', term, prevIndex, hint, hintTerm: log.termAt(hint) ?? 0 });
      }
      const conflict = entries.find(entry => entry.index <= log.last.index && log.termAt(entry.index) !== entry.term);
      if (conflict) state.truncate(conflict.index);
      state.append(entries.filter(entry => entry.index > log.last.index));
      const match = entries.at(-1)?.index ?? prevIndex;
      state.commitTo(Math.min(match, leaderCommit));
      state.sendWhenDurable(from, { type: 'appended', term, match });`,
    advanceCommitIndex: `
      const { id, log, term, quorum, progress, durableIndex, commitIndex } = this.#state;
      for (let n = log.last.index; n > commitIndex && log.termAt(n) === term; n -= 1)
        if (quorum.hasMajority(voter => (voter === id ? durableIndex : (progress.get(voter)?.matchIndex ?? 0)) >= n))
          return this.#state.commitTo(n);`,
    becomeLeader: 'peers.forEach(peer => progress.set(peer, new Progress(log.last.index + 1)));',
    propose: `
      const first = log.last.index + 1;
      this.#state.append(proposals.map((proposal, offset) => ({ ...proposal, term, index: first + offset })));
      return first;`,
    '#makeAppendEntries': `
      const { term, log, commitIndex } = this.#state;
      const prevIndex = nextIndex - 1;
      const commit = Math.min(commitIndex, prevIndex + entries.length);
      return { type: 'append', term, prevIndex, prevTerm: log.termAt(prevIndex) ?? 0, entries, commit };`,
    '#onAppendAccepted': `
      const isNews = matchIndex > progress.matchIndex;
      progress.acknowledge(matchIndex);
      if (isNews) this.advanceCommitIndex();`,
    '#onAppendRejected': 'progress.becomeProbe(Math.min(hint + 1, prevIndex));',
  },
  // New reads wait for the round in flight, and share the next one (thesis §6.4).
  '5/chapter': {
    '#onHeartbeat': `
      this.#state.send(from, { type: 'heartbeat-answer', term: this.#state.term, round });
      if (leaderCommit > this.#state.commitIndex) this.#state.commitTo(leaderCommit);`,
    '#sendHeartbeat': `
      const { term, commitIndex } = this.#state;
      const commit = progress.matchIndex < commitIndex ? progress.matchIndex : commitIndex;
      this.#state.send(to, { type: 'heartbeat', term, round: this.#round, commit });`,
    '#confirmReads': `
      const { id, term, quorum, progress } = this.#state;
      this.#unconfirmedRounds = this.#unconfirmedRounds.filter(({ number: round, index, reads }) => {
        if (!quorum.hasMajority(voter => voter === id || (progress.get(voter)?.ackedRound ?? 0) >= round)) return true;
        for (const [node, number] of reads)
          if (node === undefined) this.#state.grantRead({ number, index });
          else this.#state.send(node, { type: 'read-index-answer', term, number, index });
        return false;
      });`,
    broadcast: `
      const { commitIndex: index, termStartIndex, progress } = this.#state;
      const hasReads = this.#pendingReads.size > 0 && index >= termStartIndex;
      const isDue = this.#ticksSinceRound >= this.#timing.heartbeatTicks;
      if (!isDue && !(hasReads && this.#unconfirmedRounds.length === 0)) return;
      this.#round += 1;
      this.#ticksSinceRound = 0;
      if (hasReads) {
        this.#unconfirmedRounds.push({ number: this.#round, index, reads: this.#pendingReads });
        this.#pendingReads = new Map();
      }
      for (const peer of progress) this.#sendHeartbeat(...peer);
      this.#confirmReads();`,
    '#onHeartbeatResponse': `
      if (round <= progress.ackedRound) return;
      progress.ackedRound = round;
      this.#confirmReads();`,
    requestReadIndex: `
      const { role, leader, term } = this.#state;
      if (role === 'leader') return void this.#pendingReads.set(undefined, number);
      if (leader !== null) this.#state.sendWhenDurable(leader, { type: 'read-index', term, number });`,
  },
  // The timer keeps its timeout until the next campaign, and a vote that is repeated is not written again.
  '6/chapter': {
    '#restartTimer': `
      const { electionTicks } = this.#timing;
      this.#electionTimeout = Math.round(electionTicks + this.#random() * electionTicks);
      this.#electionElapsed = 0;`,
    '#compareTerms': `
      switch (Math.sign(message.term - term)) {
        case -1:
          this.#rejectStaleTerm(from, message);
          return false;
        case 1:
          this.#becomeFollower(message.term);
      }
      if (isFromLeader(message)) this.#acceptLeader(from);
      return true;`,
    '#becomeFollower': `
      Object.assign(this.#state, { role: 'follower', leader: null });
      this.#votes.clear();
      if (term > this.#state.term) this.#state.setTermAndVote(term, null);`,
    isUpToDate: `
      const { last } = this.#state.log;
      return !(last.term > lastTerm || (last.term === lastTerm && last.index > lastIndex));`,
    '#onRequestVote': `
      const state = this.#state;
      if (state.votedFor === null && this.isUpToDate(request)) state.setTermAndVote(state.term, from);
      const granted = state.votedFor === from;
      if (granted) this.#electionElapsed = 0;
      state.sendWhenDurable(from, { type: 'vote', term: state.term, pre: false, granted });`,
    '#acceptLeader': `
      if (this.#state.role !== 'follower') this.#becomeFollower(this.#state.term);
      this.#state.leader = leader;
      this.#electionElapsed = 0;`,
    tick: `
      this.#electionElapsed += 1;
      if (this.#electionElapsed < this.#effectiveTimeout) return;`,
    '#requestVotes': `
      const { id, quorum, log: { last } } = this.#state;
      const request = { type: 'request-vote', term, pre, transfer, lastIndex: last.index, lastTerm: last.term } as const;
      this.#votes.clear();
      for (const to of quorum.voters.filter(voter => voter !== id).reverse())
        if (pre) this.#state.send(to, request);
        else this.#state.sendWhenDurable(to, request);`,
    '#recordVote': `
      if (!this.#votes.get(voter)) this.#votes.set(voter, granted);
      return granted && this.#state.quorum.hasMajority(id => this.#votes.get(id) === true);`,
    '#campaign': `
      const term = state.term + 1;
      this.#restartTimer();
      state.setTermAndVote(term, state.id);
      state.role = 'candidate';
      this.#requestVotes({ term, pre: false, transfer });`,
    onDurable: `
      const { role, isVoteDurable, votedFor } = this.#state;
      if (isVoteDurable && role === 'candidate' && votedFor !== null && this.#recordVote(votedFor, true)) this.#becomeLeader();`,
    '#onVote':
      "if (this.#state.role === 'candidate' && this.#recordVote(from, granted)) this.#becomeLeader();",
    '#becomeLeader': `
      this.#votes.clear();
      Object.assign(this.#state, { role: 'leader', leader: this.#state.id });
      this.#onElected();`,
  },
  // A candidate installs a snapshot too, and a stale one is acknowledged up to the commit index.
  '7/chapter': {
    compact: 'if (snapshot.index > this.#state.snapshot.index) this.#state.compact(snapshot);',
    compactLog: `
      this.#state.compactLog(retainedIndexes.reduce((lowest, index) => Math.min(lowest, index), throughIndex));
      return this.#state.log.base;`,
    needsSnapshot: "return !(this.#state.role === 'leader' || index <= this.#state.commitIndex);",
    '#onInstallSnapshot': `
      const { term, commitIndex: match } = this.#state;
      if (this.needsSnapshot({ index: message.lastIndex, term: message.lastTerm })) this.#state.receiveChunk(message);
      else this.#state.sendWhenDurable(from, { type: 'appended', term, match });`,
    acknowledgeChunks: `
      const { role, leader, term } = this.#state;
      if (role !== 'leader' && leader !== null) this.#state.send(leader, { type: 'installed', term, lastIndex, lastTerm, offset });`,
    restore: `
      const state = this.#state;
      const logContinues = state.restore(snapshot, configuration);
      if (state.leader) state.sendWhenDurable(state.leader, { type: 'appended', term: state.term, match: state.commitIndex });
      return logContinues;`,
    startSending: `
      const { index, term } = snapshot;
      progress.becomeSnapshot({ snapshot: { index, term }, offset: 0, next: 0, retries: 0 });`,
    '#sendChunk': `
      const { term } = this.#state;
      this.#state.send(to, { type: 'install', term, lastIndex: snapshot.index, lastTerm: snapshot.term, offset, chunk: [], bytes: 0, hash: '' });`,
    '#onAppendAccepted': `
      progress.acknowledge(matchIndex);
      if (matchIndex >= (progress.pendingSnapshot?.snapshot.index ?? 0)) this.startSending(progress);
      return true;`,
  },
  // A change starts only with the next Ready cycle, and a removed leader hands over before it steps down.
  '8/chapter': {
    mayCampaign: `
      const { id, configurations, committedConfigurationIndex } = this.#state;
      return configurations
        .filter(({ index }) => index >= committedConfigurationIndex)
        .flatMap(({ configuration }) => configuration.voters.concat(configuration.old ?? []))
        .includes(id);`,
    advance: `
      const { id, configuration, committedConfiguration, log, commitIndex, term } = this.#state;
      if (configuration !== committedConfiguration || log.termAt(commitIndex) !== term) return;
      if (configuration.old !== undefined) return this.#appendConfiguration(finalConfiguration(configuration));
      if (!configuration.voters.includes(id)) this.#startRetiring();`,
    changeBlocker: `
      const { role, commitIndex, termStartIndex, configuration, committedConfiguration, transfer } = this.#state;
      const blockers = [
        role !== 'leader' && 'not-leading',
        commitIndex < termStartIndex && 'no-op',
        (this.#pendingChange !== undefined || configuration !== committedConfiguration || configuration.old !== undefined) && 'change',
        transfer !== undefined && 'transfer',
      ] as const;
      return blockers.find(blocker => blocker !== false);`,
    proposeChange: `
      const waitedFor = to.voters.filter(id => !force && !from.voters.includes(id));
      this.#pendingChange = { to, rounds: new Map(waitedFor.map(id => [id, newRound()])) };`,
    '#appendConfiguration': `
      const index = this.#replication.propose([{ command: configuration, size }]);
      for (const id of this.#state.peers) if (!progress.has(id)) progress.set(id, new Progress(index));`,
    '#enterJointIfCaughtUp': `
      if (this.#state.transfer !== undefined || (this.laggingVoters ?? []).length > 0) return;
      const joint = jointConfiguration(configuration, this.#pendingChange.to);
      this.#pendingChange = undefined;
      this.#appendConfiguration(joint);`,
    stepDownIfRemoved: `
      const isHandingOver = this.#state.transfer?.isTimeoutNowSent === false;
      if (this.#isRetiring && !isHandingOver) this.#election.stepDown();`,
  },
};
