import type { Timing } from '../../src/raft/core.ts';
import type { Message, RequestVote, RequestVoteResponse } from '../../src/raft/messages.ts';
import { TwoLeadersError } from '../../src/raft/safety-errors.ts';
import type { State } from '../../src/raft/state.ts';

export interface ElectionOptions {
  readonly timing: Timing;
  /** Evenly distributed in [0, 1). */
  readonly random: () => number;
  /** This node has become the leader of its term. */
  readonly onElected: () => void;
  /** Whether this node may ask for votes. By default it may if it is a voter. */
  readonly mayCampaign?: () => boolean;
}

/**
 * Leader election (§5.2, §5.4.1).
 *
 * The problem: when the only possible leader dies, nothing is ever committed again.
 *
 * The rule: time is divided into terms. A node that has heard nothing from a leader for a random time becomes a candidate: it
 * enters the next term and asks for votes. Each node has one vote in a term, and a majority makes a leader. Two majorities
 * always share a node, so a term has at most one leader.
 *
 * A node votes only for a candidate whose log is at least as up to date as its own. Every committed entry is on a majority of
 * the nodes, so at least one voter has it, and the new leader has it, too. Nothing committed is lost.
 *
 * This is correct only if a vote is durable before the node sends it. A node that forgets its vote could vote twice.
 *
 * Three additions keep a working leader from being replaced (thesis §6.2, §9.6, §4.2.3). A node first asks whether it would
 * get the votes, and raises its term only then (PreVote). A leader that a majority does not answer steps down
 * (CheckQuorum). And a node that hears from its leader refuses to vote for another.
 */
export class Election {
  readonly #state: State;
  readonly #timing: Timing;
  readonly #random: () => number;
  readonly #onElected: () => void;
  readonly #mayCampaign: () => boolean;
  /** Ticks since this node last heard from a leader, gave its vote, or asked for votes. */
  #electionElapsed = 0;
  #electionTimeout = 0;
  /** The answers to this node's current request for votes. */
  readonly #votes = new Map<string, boolean>();

  constructor(
    state: State,
    { timing, random, onElected, mayCampaign = () => state.quorum.has(state.id) }: ElectionOptions,
  ) {
    this.#state = state;
    this.#timing = timing;
    this.#random = random;
    this.#onElected = onElected;
    this.#mayCampaign = mayCampaign;
    this.#restartTimer();
  }

  /** Ticks since this node last heard a leader, and after how many it asks to be elected. */
  get timer(): { readonly elapsed: number; readonly timeout: number } {
    return { elapsed: this.#electionElapsed, timeout: this.#electionTimeout };
  }

  tick(): void {
    if (this.#state.role === 'leader') {
      this.#tickTransfer();
      return;
    }
    this.#electionElapsed += 1;
    if (this.#electionElapsed < this.#electionTimeout && !this.#isSoleVoter) return;
    if (this.#mayCampaign()) this.#campaign(true, false);
    // It cannot be elected. But it must not send clients to a leader that has been silent for so long.
    else this.#state.leader = null;
  }

  /** Whether there is nobody to wait for: this node is a majority by itself, and follows no leader. */
  get #isSoleVoter(): boolean {
    const { role, leader, quorum, id } = this.#state;
    return role === 'follower' && leader === null && quorum.hasMajority(voter => voter === id);
  }

  /**
   * Compares the term of a message with this node's own (§5.1), before the message is handled. Returns false when it must be
   * ignored.
   */
  checkTerm(from: string, message: Message): boolean {
    const { term } = this.#state;
    if (message.term < term) {
      this.#rejectStaleTerm(from, message);
      return false;
    }
    if (message.term > term) {
      if (message.type === 'request-vote' && !message.transfer && this.#hasRecentLeader()) return false;
      // A pre-vote and its grant are about a term that has not begun (thesis §9.6).
      if (message.type === 'request-vote' && message.pre) return true;
      if (message.type === 'vote' && message.pre && message.granted) return true;
      this.#becomeFollower(message.term);
    }
    if (isFromLeader(message)) this.#acceptLeader(from);
    return true;
  }

  /** Answers a message of an old term, so that its sender learns the current one. */
  #rejectStaleTerm(from: string, message: Message): void {
    const { term } = this.#state;
    switch (message.type) {
      case 'append':
        this.#state.send(from, {
          type: 'append-refused',
          term,
          prevIndex: message.prevIndex,
          hint: 0,
          hintTerm: 0,
        });
        return;
      case 'heartbeat':
      case 'install':
        this.#state.send(from, { type: 'heartbeat-answer', term, round: 0 });
        return;
      case 'request-vote':
        this.#state.send(from, { type: 'vote', term, pre: message.pre, granted: false });
        return;
      default:
    }
  }

  /** Handles the messages of this chapter, and ignores all others. */
  step(from: string, message: Message): void {
    switch (message.type) {
      case 'request-vote':
        this.#onRequestVote(from, message);
        return;
      case 'vote':
        this.#onVote(from, message);
        return;
      case 'timeout-now':
        this.#onTimeoutNow(from);
    }
  }

  #hasRecentLeader(): boolean {
    return this.#state.leader !== null && this.#electionElapsed < this.#timing.electionTicks;
  }

  #acceptLeader(leader: string): void {
    if (this.#state.role === 'leader') throw new TwoLeadersError(this.#state.id, leader, this.#state.term);
    this.#state.role = 'follower';
    this.#state.leader = leader;
    this.#electionElapsed = 0;
  }

  /** Becomes a follower that does not know its leader yet. */
  #becomeFollower(term: number): void {
    if (term > this.#state.term) this.#state.setTermAndVote(term, null);
    if (this.#state.role === 'leader') this.#restartTimer();
    this.#state.role = 'follower';
    this.#state.leader = null;
    this.#state.progress.clear();
    this.#state.transfer = undefined;
    this.#state.hasQuorum = true;
  }

  /** Stops leading, since a majority no longer answers (CheckQuorum, thesis §6.2). */
  stepDown(): void {
    this.#becomeFollower(this.#state.term);
  }

  #restartTimer(): void {
    const { electionTicks } = this.#timing;
    this.#electionElapsed = 0;
    this.#electionTimeout = electionTicks + Math.floor(this.#random() * (electionTicks + 1));
  }

  /** Asks for votes. `pre`: only asks whether this node would get them. */
  #campaign(pre: boolean, transfer: boolean): void {
    const state = this.#state;
    this.#restartTimer();
    state.role = pre ? 'pre-candidate' : 'candidate';
    state.leader = null;
    if (!pre) state.setTermAndVote(state.term + 1, state.id);
    const term = pre ? state.term + 1 : state.term;
    const { index: lastIndex, term: lastTerm } = state.log.last;
    const request: RequestVote = { type: 'request-vote', term, pre, transfer, lastIndex, lastTerm };
    this.#votes.clear();
    for (const voter of state.quorum.voters) {
      // The candidate votes for itself, and must not forget that: the request leaves when its own vote is durable.
      if (voter !== state.id) state.sendWhenDurable(voter, request);
    }
    if (pre) this.#recordVote(state.id, true);
  }

  /** The candidate's own vote counts when it is durable. Otherwise it could lead a term, crash, and not remember it. */
  onDurable(): void {
    const { role, id, isVoteDurable } = this.#state;
    if (role === 'candidate' && isVoteDurable && !this.#votes.has(id)) this.#recordVote(id, true);
  }

  #onRequestVote(from: string, { term, pre, lastIndex, lastTerm }: RequestVote): void {
    const state = this.#state;
    const { last: lastEntry } = state.log;
    // One vote in a term (§5.2), and none when the term has a leader.
    const canVote = pre
      ? term > state.term
      : state.votedFor === from || (state.votedFor === null && state.leader === null);
    // The log whose last entry has the later term is more up to date. With equal terms it is the longer log (§5.4.1).
    const isUpToDate =
      lastTerm > lastEntry.term || (lastTerm === lastEntry.term && lastIndex >= lastEntry.index);
    const granted = canVote && isUpToDate;
    if (!granted) {
      state.send(from, { type: 'vote', term: state.term, pre, granted });
      return;
    }
    if (pre) {
      state.send(from, { type: 'vote', term, pre, granted });
      return;
    }
    state.setTermAndVote(term, from);
    this.#electionElapsed = 0;
    state.sendWhenDurable(from, { type: 'vote', term, pre, granted });
  }

  #onVote(from: string, { term, pre, granted }: RequestVoteResponse): void {
    const { role, term: currentTerm } = this.#state;
    const isCampaigning = pre ? role === 'pre-candidate' : role === 'candidate';
    if (!isCampaigning || (pre && granted && term !== currentTerm + 1)) return;
    this.#recordVote(from, granted);
  }

  #recordVote(voter: string, granted: boolean): void {
    const { role, quorum } = this.#state;
    this.#votes.set(voter, granted);
    if (quorum.hasMajority(id => this.#votes.get(id) === true)) {
      if (role === 'pre-candidate') this.#campaign(false, false);
      else this.#becomeLeader();
    } else if (quorum.isMajorityImpossible(id => this.#votes.get(id) === false)) {
      this.#state.role = 'follower';
    }
  }

  #becomeLeader(): void {
    this.#state.role = 'leader';
    this.#state.leader = this.#state.id;
    this.#state.transfer = undefined;
    this.#electionElapsed = 0;
    this.#onElected();
  }

  /** Begins to transfer leadership (thesis §3.10). When the other node has the whole log, it is told to ask for votes. */
  transferLeadership(to: string): void {
    const { role, quorum, id } = this.#state;
    if (role !== 'leader' || to === id || !quorum.has(to)) return;
    // A second request for the same node does not extend the time. Otherwise repeated requests would stop all writes.
    if (this.#state.transfer?.to === to) return;
    this.#state.transfer = { to, ticks: 0, isTimeoutNowSent: false };
  }

  /**
   * Tells the other node to ask for votes, as soon as it has the whole log and all of it is committed. So every client that
   * waits here for a change has its answer before the new leader begins.
   */
  advanceTransfer(): void {
    const { transfer, progress, log, term, commitIndex } = this.#state;
    if (transfer === undefined || transfer.isTimeoutNowSent || commitIndex < log.last.index) return;
    if (progress.get(transfer.to)?.matchIndex !== log.last.index) return;
    transfer.isTimeoutNowSent = true;
    this.#state.send(transfer.to, { type: 'timeout-now', term });
  }

  /** Cancels a transfer that takes longer than an election timeout, and accepts changes again. */
  #tickTransfer(): void {
    const { transfer } = this.#state;
    if (transfer === undefined) return;
    transfer.ticks += 1;
    if (transfer.ticks >= this.#timing.electionTicks) this.#state.transfer = undefined;
  }

  #onTimeoutNow(from: string): void {
    const { leader, role, quorum, id } = this.#state;
    if (role === 'follower' && leader === from && quorum.has(id)) this.#campaign(false, true);
  }
}

/** What only the leader of a term sends. */
export function isFromLeader({ type }: Message): boolean {
  return type === 'append' || type === 'heartbeat' || type === 'install';
}
