import type { Timing } from '../../src/raft/core.ts';
import type { Message, RequestVote, RequestVoteResponse } from '../../src/raft/messages.ts';
import { TwoLeadersError } from '../../src/raft/safety-errors.ts';
import type { State } from '../../src/raft/state.ts';
import { Backoff, MAX_BACKOFF_FACTOR } from './backoff.ts';
import { sendTimeoutNowIfDue, startTransfer, tickTransfer } from './leadership-transfer.ts';

export { MAX_BACKOFF_FACTOR };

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
 * The methods are in the order of an election: timeout, campaign, vote and victory. They are the rules of Figure 2.
 * Seven extensions improve availability, and safety depends on none of them:
 *
 * - PreVote (thesis §9.6): a node checks that it could win before it increments its term.
 * - Leader stickiness (thesis §4.2.3): a node that has recently heard from its leader ignores RequestVote.
 * - CheckQuorum (thesis §6.2): a leader that loses contact with a majority steps down.
 * - Backoff (backoff.ts): the timeout grows while elections fail, so that nodes with slow disks can finish one.
 * - A sole voter does not wait for the timeout.
 * - A candidate repeats its request to a voter that has just connected.
 * - Leadership transfer (leadership-transfer.ts): a leader hands over to a successor, which campaigns at once.
 *
 * PreVote is where it happens, between the timeout and the campaign. The others are at the end of the class.
 */
export class Election {
  readonly #state: State;
  readonly #timing: Timing;
  readonly #random: () => number;
  readonly #onElected: () => void;
  readonly #mayCampaign: () => boolean;
  readonly #backoff: Backoff;
  /** Ticks since this node last heard from a leader, granted a vote, or campaigned. */
  #electionElapsed = 0;
  #electionTimeout = 0;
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
    this.#backoff = new Backoff(state);
    this.#restartTimer();
  }

  // 1. The timeout (Figure 2, "Rules for Servers": followers and candidates).

  /** A follower or a candidate starts an election when its timer runs out. */
  tick(): void {
    if (this.#state.role === 'leader') {
      this.#tickAsLeader();
      return;
    }
    this.#electionElapsed += 1;
    if (this.#electionElapsed < this.#effectiveTimeout) return;
    if (this.#mayCampaign()) this.requestPreVotes();
    // A node that cannot campaign must still stop redirecting clients to a silent leader.
    else this.#state.leader = null;
  }

  #restartTimer(): void {
    const { electionTicks } = this.#timing;
    this.#electionElapsed = 0;
    this.#electionTimeout = electionTicks + Math.floor(this.#random() * (electionTicks + 1));
  }

  // PreVote: a trial of the election, which changes no term and no vote. Figure 2 goes straight on to the campaign.

  /** Asks the voters whether this node could win. If so, it starts an election. */
  requestPreVotes(): void {
    const state = this.#state;
    state.role = 'pre-candidate';
    state.leader = null;
    this.#restartTimer();
    this.#requestVotes({ term: state.term + 1, pre: true, transfer: false });
    if (this.#recordVote(state.id, true)) this.#campaign(false);
  }

  /** A pre-vote promises nothing, so nothing is written. */
  #onPreVoteRequest(from: string, request: RequestVote): void {
    const { id, role, term, log } = this.#state;
    const granted = request.term > term && this.isUpToDate(request);
    // Two nodes that time out together would both campaign, and split the vote. So the node with the older log gives
    // way. If their logs are equal, the higher id does.
    const hasSameLog = request.lastIndex === log.last.index && request.lastTerm === log.last.term;
    if (granted && role === 'pre-candidate' && (!hasSameLog || from < id)) this.#state.role = 'follower';
    this.#state.send(from, { type: 'vote', term: granted ? request.term : term, pre: true, granted });
  }

  #onPreVote(from: string, { term, granted }: RequestVoteResponse): void {
    const { role, term: currentTerm } = this.#state;
    if (role !== 'pre-candidate' || (granted && term !== currentTerm + 1)) return;
    if (this.#recordVote(from, granted)) this.#campaign(false);
  }

  // 2. The campaign (Figure 2, "Rules for Servers": candidates).

  /** Starts an election. `transfer` says that the leader has asked for it. */
  #campaign(transfer: boolean): void {
    const state = this.#state;
    state.role = 'candidate';
    state.setTermAndVote(state.term + 1, state.id);
    this.#restartTimer();
    this.#requestVotes({ term: state.term, pre: false, transfer });
    this.#backoff.update();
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

  // 3. The vote (Figure 2, "Rules for Servers": all servers, and "RequestVote RPC").

  /**
   * Every message is subject to these rules of §5.1 before it is handled, so a voter first enters the candidate's term.
   * Returns false if the message must be dropped.
   */
  #compareTerms(from: string, message: Message): boolean {
    const { term } = this.#state;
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

  /** Step 1, the rejection of an earlier term, is in `#compareTerms`. This is step 2. */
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

  // 4. The victory (Figure 2, "Rules for Servers": candidates).

  /**
   * The candidate's own vote counts only once it is durable. Otherwise it could win, crash, and vote again in that
   * term.
   */
  onDurable(): void {
    const { role, id, isVoteDurable } = this.#state;
    if (role !== 'candidate' || !isVoteDurable || this.#votes.has(id)) return;
    if (this.#recordVote(id, true)) this.#becomeLeader();
  }

  #onVote(from: string, { granted }: RequestVoteResponse): void {
    if (this.#state.role !== 'candidate') return;
    if (this.#recordVote(from, granted)) this.#becomeLeader();
  }

  /** Counts a response, and returns true if a majority has granted the request. */
  #recordVote(voter: string, granted: boolean): boolean {
    const { quorum } = this.#state;
    this.#votes.set(voter, granted);
    if (quorum.hasMajority(id => this.#votes.get(id) === true)) return true;
    if (quorum.isMajorityImpossible(id => this.#votes.get(id) === false)) this.#state.role = 'follower';
    return false;
  }

  /** `onElected` starts the rules for leaders, which are in the chapters of stages 4 and 5. */
  #becomeLeader(): void {
    this.#state.role = 'leader';
    this.#state.leader = this.#state.id;
    this.#electionElapsed = 0;
    this.#onElected();
  }

  /** The other nodes learn of the winner from its messages. Such a message restarts the timer, and ends a campaign. */
  #acceptLeader(leader: string): void {
    if (this.#state.role === 'leader') throw new TwoLeadersError(this.#state.id, leader, this.#state.term);
    this.#state.role = 'follower';
    this.#state.leader = leader;
    this.#electionElapsed = 0;
  }

  // How a message reaches these rules: raft.ts calls `checkTerm`, and then `step`.

  /** Returns false if the message must be dropped. */
  checkTerm(from: string, message: Message): boolean {
    // Beyond Figure 2: two kinds of messages do not start their term.
    if (message.term > this.#state.term && this.#isDisruptive(from, message)) return false;
    if (message.term > this.#state.term && isAboutFutureTerm(message)) return true;
    const isCurrent = this.#compareTerms(from, message);
    this.#backoff.update();
    return isCurrent;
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

  // The other extensions.

  /** Leader stickiness: a node that has recently heard from its leader ignores candidates (thesis §4.2.3). */
  #isDisruptive(from: string, message: Message): boolean {
    if (message.type !== 'request-vote' || message.transfer) return false;
    // A leader that asks for votes has stepped down, so there is nobody to protect.
    if (from === this.#state.leader) return false;
    return this.#state.leader !== null && this.#electionElapsed < this.#timing.electionTicks;
  }

  /** Becomes a follower without a leader, for example after losing the quorum (CheckQuorum, thesis §6.2). */
  stepDown(): void {
    this.#becomeFollower(this.#state.term);
  }

  /** The election timeout, as the backoff lengthens it. A sole voter has none. */
  get #effectiveTimeout(): number {
    return this.#isSoleVoter ? 0 : this.#electionTimeout * this.#backoff.factor;
  }

  /** A leaderless node that is a majority by itself need not wait for the election timeout. */
  get #isSoleVoter(): boolean {
    const { role, leader, quorum, id } = this.#state;
    return role === 'follower' && leader === null && quorum.hasMajority(voter => voter === id);
  }

  /** The election timer, in ticks, as the lab's page shows it. */
  get timer(): { readonly elapsed: number; readonly timeout: number } {
    return { elapsed: this.#electionElapsed, timeout: this.#electionTimeout * this.#backoff.factor };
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

  /** A leader has no election timer, but its backoff and its transfer end with time. */
  #tickAsLeader(): void {
    this.#backoff.tickAsLeader(this.#effectiveTimeout);
    tickTransfer(this.#state, this.#timing);
  }

  /** Starts a leadership transfer. `advanceTransfer` completes it once the target has caught up. */
  transferLeadership(to: string): void {
    startTransfer(this.#state, to);
  }

  advanceTransfer(): void {
    sendTimeoutNowIfDue(this.#state);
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

/** A pre-vote and its grant refer to a term that has not started (thesis §9.6). */
function isAboutFutureTerm(message: Message): boolean {
  if (message.type === 'request-vote') return message.pre;
  return message.type === 'vote' && message.pre && message.granted;
}

/** Whether only a leader sends this type of message. */
export function isFromLeader({ type }: Message): boolean {
  return type === 'append' || type === 'heartbeat' || type === 'install';
}
