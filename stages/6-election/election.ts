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
 * The methods follow Figure 2 of the paper. The extensions are at the end of the class.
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
  /** How many terms this node has entered since it last heard from a leader, or lasted as one. */
  #termsWithoutLeader: number;
  #ticksAsLeader = 0;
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
    this.#termsWithoutLeader = termsSinceLastEntry(state);
    this.#restartTimer();
  }

  /** Handles the messages of this chapter, and ignores all others. */
  step(from: string, message: Message): void {
    switch (message.type) {
      case 'request-vote':
        if (message.pre) this.#onPreVoteRequest(from, message);
        else this.#onRequestVote(from, message);
        return;
      case 'vote':
        if (message.pre) this.#onPreVote(from, message);
        else this.#onVote(from, message);
        return;
      case 'timeout-now':
        this.#onTimeoutNow(from);
    }
  }

  // Figure 2, "RequestVote RPC": the receiver.

  /** Step 1, the rejection of an earlier term, is in `checkTerm`. This is step 2. */
  #onRequestVote(from: string, request: RequestVote): void {
    const state = this.#state;
    const { term } = state;
    // One vote in a term (§5.2), and none when the term has a leader.
    const canVote = state.votedFor === from || (state.votedFor === null && state.leader === null);
    const granted = canVote && this.isUpToDate(request);
    if (!granted) {
      state.send(from, { type: 'vote', term, pre: false, granted: false });
      return;
    }
    state.setTermAndVote(term, from);
    this.#electionElapsed = 0;
    state.sendWhenDurable(from, { type: 'vote', term, pre: false, granted: true });
  }

  /** The election restriction: whether the candidate's log is at least as up to date as this node's (§5.4.1). */
  isUpToDate({ lastIndex, lastTerm }: RequestVote): boolean {
    const { last: lastEntry } = this.#state.log;
    // The log whose last entry has the later term is more up to date. With equal terms it is the longer log.
    if (lastTerm !== lastEntry.term) return lastTerm > lastEntry.term;
    return lastIndex >= lastEntry.index;
  }

  // Figure 2, "Rules for Servers": all servers.

  /** Applies the term rules of §5.1 before a message is handled. Returns false if the message must be dropped. */
  checkTerm(from: string, message: Message): boolean {
    const { term } = this.#state;
    // Beyond Figure 2: two kinds of messages do not start their term.
    if (message.term > term && this.#isDisruptive(message)) return false;
    if (message.term > term && isAboutFutureTerm(message)) return true;
    if (message.term < term) {
      this.#rejectStaleTerm(from, message);
      return false;
    }
    if (message.term > term) {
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
    if (term > this.#state.term) this.#termsWithoutLeader += 1;
    if (term > this.#state.term) this.#state.setTermAndVote(term, null);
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
      this.#tickBackoff();
      this.#tickTransfer();
      return;
    }
    this.#electionElapsed += 1;
    if (this.#electionElapsed >= this.#effectiveTimeout) this.#onElectionTimeout();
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

  /** Starts an election. `transfer` says that the leader has asked for it. */
  #campaign(transfer: boolean): void {
    const state = this.#state;
    this.#termsWithoutLeader += 1;
    state.role = 'candidate';
    state.setTermAndVote(state.term + 1, state.id);
    this.#restartTimer();
    this.#requestVotes({ term: state.term, pre: false, transfer });
  }

  /** Asks every other voter. */
  #requestVotes({ term, pre, transfer }: Pick<RequestVote, 'term' | 'pre' | 'transfer'>): void {
    const state = this.#state;
    const { index: lastIndex, term: lastTerm } = state.log.last;
    const request: RequestVote = { type: 'request-vote', term, pre, transfer, lastIndex, lastTerm };
    this.#votes.clear();
    for (const voter of state.quorum.voters) {
      // The new term and the candidate's own vote must be durable before the request is sent.
      if (voter !== state.id) state.sendWhenDurable(voter, request);
    }
  }

  /**
   * The candidate's own vote counts only once it is durable. Otherwise it could win, crash, and vote again in that
   * term.
   */
  onDurable(): void {
    const { role, id, isVoteDurable } = this.#state;
    if (role === 'candidate' && isVoteDurable && !this.#votes.has(id)) this.#recordVote(id, true);
  }

  #onVote(from: string, { granted }: RequestVoteResponse): void {
    if (this.#state.role === 'candidate') this.#recordVote(from, granted);
  }

  #recordVote(voter: string, granted: boolean): void {
    const { quorum } = this.#state;
    this.#votes.set(voter, granted);
    if (quorum.hasMajority(id => this.#votes.get(id) === true)) this.#onMajority();
    else if (quorum.isMajorityImpossible(id => this.#votes.get(id) === false)) this.#state.role = 'follower';
  }

  /** `onElected` starts the rules for leaders, which are in the chapters of stages 4 and 5. */
  #becomeLeader(): void {
    this.#state.role = 'leader';
    this.#state.leader = this.#state.id;
    this.#state.transfer = undefined;
    this.#electionElapsed = 0;
    this.#ticksAsLeader = 0;
    this.#onElected();
  }

  // Beyond Figure 2: PreVote, CheckQuorum and leader stickiness.

  #onElectionTimeout(): void {
    if (this.#mayCampaign()) this.requestPreVotes();
    // A node that cannot campaign must still stop redirecting clients to a silent leader.
    else this.#state.leader = null;
  }

  /** Asks the voters whether this node could win. If so, it starts an election. */
  requestPreVotes(): void {
    const state = this.#state;
    state.role = 'pre-candidate';
    state.leader = null;
    this.#restartTimer();
    this.#requestVotes({ term: state.term + 1, pre: true, transfer: false });
    this.#recordVote(state.id, true);
  }

  /** A pre-vote promises nothing, so nothing is written. */
  #onPreVoteRequest(from: string, request: RequestVote): void {
    const { term } = this.#state;
    const granted = request.term > term && this.isUpToDate(request);
    this.#state.send(from, { type: 'vote', term: granted ? request.term : term, pre: true, granted });
  }

  #onPreVote(from: string, { term, granted }: RequestVoteResponse): void {
    const { role, term: currentTerm } = this.#state;
    if (role !== 'pre-candidate' || (granted && term !== currentTerm + 1)) return;
    this.#recordVote(from, granted);
  }

  /** A majority of pre-votes starts the election, and a majority of votes wins it. */
  #onMajority(): void {
    if (this.#state.role === 'pre-candidate') this.#campaign(false);
    else this.#becomeLeader();
  }

  /** Becomes a follower without a leader, for example after losing the quorum (CheckQuorum, thesis §6.2). */
  stepDown(): void {
    this.#becomeFollower(this.#state.term);
  }

  /** Leader stickiness: a node that has recently heard from its leader ignores candidates (thesis §4.2.3). */
  #isDisruptive(message: Message): boolean {
    if (message.type !== 'request-vote' || message.transfer) return false;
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

  /**
   * A leader's backoff ends once it has led for as long as its timeout. If winning were enough, a node whose link keeps
   * breaking would win every election with a short timeout, and lose its quorum before slow disks have stored a write.
   */
  #tickBackoff(): void {
    this.#ticksAsLeader += 1;
    if (this.#ticksAsLeader >= this.#effectiveTimeout) this.#termsWithoutLeader = 0;
  }

  /** The election timeout, as the extensions lengthen or shorten it. */
  get #effectiveTimeout(): number {
    return this.#isSoleVoter ? 0 : this.#electionTimeout * this.#backoffFactor;
  }

  /** Repeats an unanswered RequestVote to a voter that has just connected, since the next election may be far off. */
  onLinkUp(peer: string): void {
    const { role, quorum, term, log } = this.#state;
    if (role !== 'candidate' || !quorum.has(peer) || this.#votes.has(peer)) return;
    const { index: lastIndex, term: lastTerm } = log.last;
    this.#state.sendWhenDurable(peer, {
      type: 'request-vote',
      term,
      pre: false,
      transfer: false,
      lastIndex,
      lastTerm,
    });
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
    const { leader, role } = this.#state;
    if (role === 'follower' && leader === from) this.campaignNow();
  }

  /** Starts an election without PreVote, which leader stickiness does not prevent. Only a voter may campaign. */
  campaignNow(): void {
    if (this.#mayCampaign()) this.#campaign(true);
  }
}

/**
 * The backoff outlasts a restart. Otherwise a node that keeps crashing would raise its term in each short life, faster
 * than slow disks finish an election, and its higher term would end every one. Each leader appends an entry, so the
 * terms after the last entry are those without a known leader.
 */
function termsSinceLastEntry({ term, log }: State): number {
  return term - log.last.term;
}

/** A pre-vote and its grant refer to a term that has not started (thesis §9.6). */
function isAboutFutureTerm(message: Message): boolean {
  if (message.type === 'request-vote') return message.pre;
  return message.type === 'vote' && message.pre && message.granted;
}

/** Whether only a leader sends this type of message. */
export function isFromLeader({ type }: Message): boolean {
  return type === 'append' || type === 'heartbeat' || type === 'install';
}
