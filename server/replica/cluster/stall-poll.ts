import type { Timing } from '../../../src/raft/core.ts';
import type { Message } from '../../../src/raft/messages.ts';
import type { ExtendedRequestVote, ExtendedVote, Standstill } from '../../peers/heartbeat-extensions.ts';
import type { ReplicaContext } from '../context.ts';
import type { Health } from './health.ts';

/** Longer than the longest election timeout without a back-off, so that ordinary elections come first. */
const PATIENCE_ELECTION_TIMEOUTS = 3;

type Context = Pick<ReplicaContext, 'core' | 'state' | 'transport' | 'scheduleReadyCycle'>;

/** It ends when the term or the commit index changes. */
interface Wait {
  readonly for: Standstill;
  readonly term: number;
  readonly commitIndex: number;
  ticks: number;
  /** The voters that have answered the latest poll, and so are waiting too, each with the first term in which it can vote. */
  readonly supporters: Map<string, number>;
}

/**
 * Lets a healthy majority stop waiting for broken nodes.
 *
 * Raft's timers can keep it waiting in two ways. A leader reaches only some of its nodes, and keeps its quorum of
 * heartbeats through a node whose disk hangs. Or elections that needed such a disk have raised the back-off. No single
 * node can tell either from a cluster that is merely slow, which an election would only disturb.
 *
 * So a node that has waited too long asks the others, with a PreVote that changes nothing. If a majority is waiting
 * although their own disks are not the reason, it starts an election at once. A working leader cannot be deposed in this
 * way, since it commits whatever a majority has stored. Safety does not depend on when a node campaigns.
 *
 * A leader that has lost its majority asks without waiting. A follower that was only paused then finds the question when
 * it resumes, and elects that leader again before its next pause. A more patient CheckQuorum would save these elections,
 * but a leader that is really cut off would go on counting down leases, and its heartbeats could hold up a successor.
 */
export class StallPoll {
  readonly #context: Context;
  readonly #health: Health;
  readonly #electionTicks: number;
  readonly #random: () => number;
  #wait: Wait | undefined;
  /** The last term in which this node led. */
  #ledTerm: number | undefined;

  constructor(context: Context, health: Health, { electionTicks }: Timing, random: () => number) {
    this.#context = context;
    this.#health = health;
    this.#electionTicks = electionTicks;
    this.#random = random;
  }

  /** What this node waits for, having done its own part. */
  get #standstill(): Standstill | undefined {
    const { role, leader, term, log, commitIndex, durableIndex, isVoteDurable } = this.#context.state;
    if (role === 'leader' || !isVoteDurable) return undefined;
    if (leader === null) return this.#health.isDiskFast ? 'election' : undefined;
    // A leader commits the entries of earlier terms only with one of its own (§5.4.2).
    const hasUncommittedEntry = durableIndex > commitIndex && log.termAt(durableIndex) === term;
    return hasUncommittedEntry || this.#health.isUnheard ? 'commit' : undefined;
  }

  /** Undefined unless the wait goes on, and has taken too long. */
  get #overdue(): Standstill | undefined {
    const wait = this.#ongoingWait;
    const patienceTicks = this.#hasResigned ? 0 : PATIENCE_ELECTION_TIMEOUTS * this.#electionTicks;
    return wait && wait.ticks >= patienceTicks ? wait.for : undefined;
  }

  /** Whether this node has stepped down as the leader, and knows of no election since. */
  get #hasResigned(): boolean {
    const { role, term } = this.#context.state;
    return role !== 'leader' && term === this.#ledTerm;
  }

  get #ongoingWait(): Wait | undefined {
    const { term, commitIndex } = this.#context.state;
    const wait = this.#wait;
    return wait?.term === term && wait.commitIndex === commitIndex && wait.for === this.#standstill
      ? wait
      : undefined;
  }

  tick(): void {
    const { state, core } = this.#context;
    const { role, term, commitIndex } = state;
    if (role === 'leader') this.#ledTerm = term;
    const standstill = this.#standstill;
    this.#wait =
      this.#ongoingWait ??
      (standstill && { for: standstill, term, commitIndex, ticks: 0, supporters: new Map() });
    if (this.#wait !== undefined) this.#wait.ticks += 1;
    const overdue = this.#overdue;
    // The stages with a fixed leader have no election timer.
    if (overdue === undefined || core.election.timer === undefined || !core.membership.mayCampaign) return;
    const hasJustResigned = this.#hasResigned && this.#wait?.ticks === 1;
    // About twice per election timeout, at random, so that two nodes rarely split the vote.
    if (hasJustResigned || this.#random() * this.#electionTicks < 2) this.#poll(overdue);
  }

  #poll(awaits: Standstill): void {
    const { state, transport } = this.#context;
    const { index: lastIndex, term: lastTerm } = state.log.last;
    const request: ExtendedRequestVote = {
      type: 'request-vote',
      term: state.term + 1,
      pre: true,
      transfer: false,
      lastIndex,
      lastTerm,
      awaits,
    };
    this.#wait?.supporters.clear();
    for (const voter of state.quorum.voters) if (voter !== state.id) transport.send(voter, request);
  }

  /** Returns true if the message belongs to a poll, and so is not for the core. */
  step(from: string, message: Message): boolean {
    if (message.type === 'request-vote' && 'awaits' in message)
      this.#onPoll(from, message as ExtendedRequestVote);
    else if (message.type === 'vote' && 'waiting' in message) this.#onAgreement(from, message.term);
    else return false;
    return true;
  }

  /** Answers only if this node agrees. */
  #onPoll(from: string, request: ExtendedRequestVote): void {
    const { state, core, transport } = this.#context;
    const { term, awaits } = request;
    if (!this.#isWaitingToo(from, awaits) || !core.election.isUpToDate(request)) return;
    // A broken node may keep raising the term of only some voters. The answer lets the others skip those terms.
    if (term <= state.term && this.#standstill !== 'election') return;
    const vote: ExtendedVote = {
      type: 'vote',
      term: Math.max(term, state.term + 1),
      pre: true,
      granted: true,
      waiting: true,
    };
    transport.send(from, vote);
  }

  /** The back-off is there for slow disks, so only fast ones may cut it short. */
  #isWaitingToo(asker: string, awaits: Standstill | undefined): boolean {
    const { leader } = this.#context.state;
    if (leader === null) return awaits === 'commit' || this.#standstill !== undefined;
    // A leader that asks has stepped down, which a follower that keeps pausing is slow to notice by itself.
    return this.#overdue !== undefined || (asker === leader && this.#health.isDiskFast);
  }

  #onAgreement(from: string, term: number): void {
    const { state, core, scheduleReadyCycle } = this.#context;
    const wait = this.#wait;
    if (wait === undefined || this.#overdue === undefined || term <= state.term) return;
    wait.supporters.set(from, term);
    if (!state.quorum.hasMajority(voter => voter === state.id || wait.supporters.has(voter))) return;
    // The election takes the term after the latest one that a supporter has entered.
    const latestTerm = Math.max(...wait.supporters.values()) - 1;
    if (latestTerm > state.term) this.#adoptTerm(latestTerm, from);
    core.election.campaignNow();
    scheduleReadyCycle();
  }

  /**
   * Enters a term that a supporter has entered. The core learns of a later term only from a message (§5.1), and a
   * supporter's answer does not qualify, since a granted pre-vote is about a term that has not started. So the core gets a
   * denied pre-vote, which nobody has sent. It makes this node a follower in that term, and has no other effect.
   */
  #adoptTerm(term: number, from: string): void {
    this.#context.core.step(from, { type: 'vote', term, pre: true, granted: false });
  }
}
