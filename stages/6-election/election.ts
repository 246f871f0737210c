import type { Timing } from '../../src/raft/core.ts';
import type { Message, RequestVote, RequestVoteResponse } from '../../src/raft/messages.ts';
import { TwoLeadersError } from '../../src/raft/safety-errors.ts';
import type { State } from '../../src/raft/state.ts';

/** With the default timing, the longest election timeout is 8 to 16 s. That leaves room for four fsyncs of 2 s. */
export const MAX_BACKOFF_FACTOR = 16;

export interface ElectionOptions {
  readonly timing: Timing;
  /** Uniformly distributed in [0, 1). */
  readonly random: () => number;
  /** This node has become the leader of its term. */
  readonly onElected: () => void;
  /** Defaults to whether this node is a voter. */
  readonly mayCampaign?: () => boolean;
}

/**
 * Leader election (§5.2, §5.4.1).
 *
 * The problem: when the fixed leader dies, nothing is ever committed again.
 *
 * The rule: time is divided into terms. A node that has not heard from a leader for a randomised timeout becomes a
 * candidate: it enters the next term and requests votes. Each node has one vote per term, and a majority elects the
 * leader. Any two majorities overlap, so a term has at most one leader.
 *
 * A node votes only for a candidate whose log is at least as up to date as its own. Every committed entry is on a
 * majority, so at least one of the winner's voters has it, and therefore the winner does (Leader Completeness).
 *
 * This is correct only if a vote is durable before it is sent. Otherwise a node could restart and vote twice.
 *
 * The methods follow Figure 2 of the paper. On a first reading, take `pre` and `transfer` to be false. They belong to
 * the extensions at the end of the class.
 *
 * Four extensions improve availability. A node checks that it could win before it increments its term (PreVote,
 * thesis §9.6). A leader that loses contact with a majority steps down (CheckQuorum, thesis §6.2). A node that has
 * recently heard from its leader ignores RequestVote (leader stickiness, thesis §4.2.3). And the timeout grows while
 * elections fail, so that nodes with slow disks can finish one (backoff).
 */
export class Election {
  readonly #state: State;
  readonly #timing: Timing;
  readonly #random: () => number;
  readonly #onElected: () => void;
  readonly #mayCampaign: () => boolean;
  /** Ticks since this node last heard from a leader, granted a vote, or campaigned. */
  #electionElapsed = 0;
  #electionTimeout = 0;
  /** How many terms this node has entered since it last knew a leader. */
  #termsWithoutLeader = 0;
  /** The responses in the current campaign. */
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

  // Figure 2, "RequestVote RPC": the receiver.

  /** Step 1, the rejection of an earlier term, is in `checkTerm`. This is step 2. */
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

  // Figure 2, "Rules for Servers": all servers.

  /** Applies the term rules of §5.1 before a message is handled. Returns false if the message must be dropped. */
  checkTerm(from: string, message: Message): boolean {
    const { term } = this.#state;
    if (message.term < term) {
      this.#rejectStaleTerm(from, message);
      return false;
    }
    if (message.term > term) {
      if (message.type === 'request-vote' && !message.transfer && this.#hasRecentLeader()) return false;
      // A pre-vote and its grant refer to a term that has not started (thesis §9.6).
      if (message.type === 'request-vote' && message.pre) return true;
      if (message.type === 'vote' && message.pre && message.granted) return true;
      this.#becomeFollower(message.term);
    }
    if (isFromLeader(message)) this.#acceptLeader(from);
    return true;
  }

  /** Responds to a message from an earlier term, so that its sender learns the current one. */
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

  /** Becomes a follower that does not know its leader yet. */
  #becomeFollower(term: number): void {
    if (term > this.#state.term) {
      this.#state.setTermAndVote(term, null);
      this.#termsWithoutLeader += 1;
    }
    if (this.#state.role === 'leader') this.#restartTimer();
    this.#state.role = 'follower';
    this.#state.leader = null;
    this.#state.progress.clear();
    this.#state.transfer = undefined;
    this.#state.hasQuorum = true;
  }

  // Figure 2, "Rules for Servers": followers.

  /** A follower or a candidate starts an election when its timer runs out. PreVote comes first, and then `#campaign`. */
  tick(): void {
    if (this.#state.role === 'leader') {
      this.#tickTransfer();
      return;
    }
    this.#electionElapsed += 1;
    if (this.#electionElapsed < this.#electionTimeout * this.#backoffFactor && !this.#isSoleVoter) return;
    if (this.#mayCampaign()) this.requestPreVotes();
    // A node that cannot campaign must still stop redirecting clients to a silent leader.
    else this.#state.leader = null;
  }

  #restartTimer(): void {
    const { electionTicks } = this.#timing;
    this.#electionElapsed = 0;
    this.#electionTimeout = electionTicks + Math.floor(this.#random() * (electionTicks + 1));
  }

  /** A message from the leader of this term restarts the timer, and ends a campaign. */
  #acceptLeader(leader: string): void {
    if (this.#state.role === 'leader') throw new TwoLeadersError(this.#state.id, leader, this.#state.term);
    this.#state.role = 'follower';
    this.#state.leader = leader;
    this.#electionElapsed = 0;
    this.#termsWithoutLeader = 0;
  }

  // Figure 2, "Rules for Servers": candidates.

  /** Starts an election, or with `pre` only the PreVote phase. */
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
      // The new term and the candidate's own vote must be durable before the request is sent.
      if (voter !== state.id) state.sendWhenDurable(voter, request);
    }
    if (pre) this.#recordVote(state.id, true);
    else this.#termsWithoutLeader += 1;
  }

  /**
   * The candidate's own vote counts only once it is durable. Otherwise it could win, crash, and vote again in that
   * term.
   */
  onDurable(): void {
    const { role, id, isVoteDurable } = this.#state;
    if (role === 'candidate' && isVoteDurable && !this.#votes.has(id)) this.#recordVote(id, true);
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

  /** `onElected` starts the rules for leaders, which are in the chapters of stages 4 and 5. */
  #becomeLeader(): void {
    this.#state.role = 'leader';
    this.#state.leader = this.#state.id;
    this.#state.transfer = undefined;
    this.#electionElapsed = 0;
    this.#termsWithoutLeader = 0;
    this.#onElected();
  }

  // Beyond Figure 2: PreVote, CheckQuorum and leader stickiness.

  /** Asks the voters whether this node could win. If so, it starts an election. */
  requestPreVotes(): void {
    this.#campaign(true, false);
  }

  /** Becomes a follower without a leader, for example after losing the quorum (CheckQuorum, thesis §6.2). */
  stepDown(): void {
    this.#becomeFollower(this.#state.term);
  }

  /** Leader stickiness: such a node ignores candidates (thesis §4.2.3). */
  #hasRecentLeader(): boolean {
    return this.#state.leader !== null && this.#electionElapsed < this.#timing.electionTicks;
  }

  /** A leaderless node that is a majority by itself need not wait for the election timeout. */
  get #isSoleVoter(): boolean {
    const { role, leader, quorum, id } = this.#state;
    return role === 'follower' && leader === null && quorum.hasMajority(voter => voter === id);
  }

  // Beyond Figure 2: backoff.

  /**
   * An election takes two fsyncs in sequence: the candidate's vote, and then the voters'. If they outlast a fixed
   * timeout, every election is abandoned before its votes arrive. So each election that fails doubles the timeout of
   * the next, at the candidate and at the voters, which must not interrupt it either.
   *
   * PreVote writes nothing, and does not back off. Otherwise a node would be slow to notice that a majority is back.
   */
  get #backoffFactor(): number {
    if (this.#state.role === 'pre-candidate') return 1;
    const failedElections = Math.max(0, this.#termsWithoutLeader - 1);
    return Math.min(2 ** failedElections, MAX_BACKOFF_FACTOR);
  }

  /** The election timer, in ticks, as the lab's page shows it. */
  get timer(): { readonly elapsed: number; readonly timeout: number } {
    return { elapsed: this.#electionElapsed, timeout: this.#electionTimeout * this.#backoffFactor };
  }

  // Beyond Figure 2: leadership transfer.

  /** Starts a leadership transfer (thesis §3.10). `advanceTransfer` completes it once the target has caught up. */
  transferLeadership(to: string): void {
    const { role, quorum, id } = this.#state;
    if (role !== 'leader' || to === id || !quorum.has(to)) return;
    // Repeating the request must not extend the deadline, or retries could block writes indefinitely.
    if (this.#state.transfer?.to === to) return;
    this.#state.transfer = { to, ticks: 0, isTimeoutNowSent: false };
  }

  /**
   * Sends TimeoutNow once the target has the whole log and all of it is committed, so that pending writes get their
   * replies before the leader changes.
   */
  advanceTransfer(): void {
    const { transfer, progress, log, term, commitIndex } = this.#state;
    if (transfer === undefined || transfer.isTimeoutNowSent || commitIndex < log.last.index) return;
    if (progress.get(transfer.to)?.matchIndex !== log.last.index) return;
    transfer.isTimeoutNowSent = true;
    this.#state.send(transfer.to, { type: 'timeout-now', term });
  }

  /** Aborts a transfer that takes longer than an election timeout, which unblocks writes. */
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

/** Whether only a leader sends this type of message. */
export function isFromLeader({ type }: Message): boolean {
  return type === 'append' || type === 'heartbeat' || type === 'install';
}
