import { getOwn } from '../../../src/collections/get-own.ts';
import type { Timing } from '../../../src/raft/core.ts';
import { bestSuccessor } from '../../../src/raft/progress.ts';
import { failure } from '../../../src/wire/errors.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import type { Responder } from '../../ports/requests.ts';
import type { ReplicaContext } from '../context.ts';
import type { LeaderPreference } from './leader-preference.ts';
import { electionTimeoutOf, leaderOf, leaderWaitDeadline, notLeader } from './leadership.ts';

/**
 * How often a leader whose disk or memory is full retries a transfer. An attempt holds up writes for one election timeout,
 * and two failed attempts must leave time to keep the promise of availability.
 */
const RESIGN_INTERVAL_ELECTION_TIMEOUTS = 3;

type Context = Pick<
  ReplicaContext,
  'core' | 'state' | 'store' | 'storage' | 'transport' | 'clock' | 'leaderTimeout' | 'scheduleReadyCycle'
>;

interface PendingTransfer {
  readonly to: string;
  /** False if the request named no target, so that any other leader satisfies it. */
  readonly isTargetRequired: boolean;
  readonly responder: Responder;
  /** How long the request may wait for the log to commit, and where that ended when the attempt began. */
  readonly until: number;
  lastIndex: number;
  isWaitingForCommit: boolean;
}

/** Transfers leadership: on request, before this node stops, and when its disk or memory is full. */
export class LeadershipTransfers {
  readonly #context: Context;
  readonly #preference: LeaderPreference;
  readonly #resignIntervalMs: number;
  #pending: PendingTransfer | undefined;
  #nextAttemptAt = 0;
  /** The voters that this leader has asked to take over since it became full. */
  readonly #triedSuccessors = new Set<string>();

  constructor(context: Context, preference: LeaderPreference, timing: Timing) {
    this.#resignIntervalMs = RESIGN_INTERVAL_ELECTION_TIMEOUTS * electionTimeoutOf(timing);
    this.#preference = preference;
    this.#context = context;
  }

  /** Leader only: replies once the target is the leader, or the transfer has failed. */
  startTransfer({ to: requested }: RequestOf<'transfer-leader'>, responder: Responder): void {
    const { state, clock, leaderTimeout } = this.#context;
    const { id, quorum, configuration } = state;
    const to = requested ?? this.#pickSuccessor(() => true);
    if (to === undefined || !quorum.has(to)) {
      const voters = quorum.voters.join(', ');
      const message =
        to === undefined
          ? 'there is no other voter to transfer leadership to'
          : `${to} is not one of the voters, ${voters}`;
      responder.reply(failed(failure('UNKNOWN_NODE', message)));
    } else if (to === id) {
      responder.reply(this.#successOutcome(to));
    } else if (this.#pending !== undefined) {
      const message = `a leadership transfer to ${this.#pending.to} (${getOwn(configuration.nodes, this.#pending.to)}) is already in progress; try again`;
      responder.reply(failed(failure('CHANGE_IN_PROGRESS', message)));
    } else {
      // Long enough to detect a stalled link, and then to elect another leader.
      const until = leaderWaitDeadline(responder.deadline, clock.now(), 2 * leaderTimeout);
      const isTargetRequired = requested !== undefined;
      this.#pending = { to, isTargetRequired, responder, until, lastIndex: 0, isWaitingForCommit: false };
      this.#attempt(this.#pending);
    }
  }

  #attempt(pending: PendingTransfer): void {
    const { core, state, scheduleReadyCycle } = this.#context;
    pending.lastIndex = state.log.last.index;
    pending.isWaitingForCommit = false;
    core.election.transferLeadership(pending.to);
    scheduleReadyCycle();
  }

  /** Starts a transfer to the best connected voter. Returns false if there is none, or this node is not the leader. */
  resign(isEligible: (id: string) => boolean = () => true): boolean {
    const { core, state, transport, scheduleReadyCycle } = this.#context;
    if (state.role !== 'leader') return false;
    const to = this.#pickSuccessor(id => transport.isUp(id) && isEligible(id));
    if (to === undefined) return false;
    this.#preference.restartWait(to);
    core.election.transferLeadership(to);
    scheduleReadyCycle();
    return true;
  }

  #pickSuccessor(isEligible: (id: string) => boolean): string | undefined {
    const { progress, quorum } = this.#context.state;
    return bestSuccessor(progress, id => quorum.has(id) && isEligible(id));
  }

  #successOutcome(id: string): Outcome {
    const { state, store } = this.#context;
    const address = getOwn(state.configuration.nodes, id) ?? null;
    return { ok: true, rev: store.rev, leader: { id, address } };
  }

  /** Checks pending transfers, and resigns if the disk or memory is full. Called periodically. */
  sweep(): void {
    this.#resignIfFull();
    const pending = this.#pending;
    if (pending === undefined) return;
    const { role, leader, transfer } = this.#context.state;
    const isUndecided = role === 'leader' ? transfer !== undefined : leader === null;
    if (isUndecided || (role === 'leader' && this.#retryAfterCommit(pending))) return;
    this.#pending = undefined;
    pending.responder.reply(this.#outcomeOf(pending));
  }

  /**
   * An attempt fails through no fault of its target if the leader cannot commit its log in time, as on a slow or
   * stalled link. The request then waits until the log is committed or the leader is replaced, without blocking writes.
   * Returns whether it is still pending.
   */
  #retryAfterCommit(pending: PendingTransfer): boolean {
    const { state, clock } = this.#context;
    if (clock.now() >= pending.until) return false;
    if (state.commitIndex < pending.lastIndex) pending.isWaitingForCommit = true;
    else if (pending.isWaitingForCommit) this.#attempt(pending);
    else return false;
    return true;
  }

  #outcomeOf({ to, isTargetRequired, isWaitingForCommit }: PendingTransfer): Outcome {
    const { state } = this.#context;
    const { id, leader } = state;
    const hasMoved = leader !== null && leader !== id;
    if (hasMoved && (leader === to || !isTargetRequired)) return this.#successOutcome(leader);
    if (hasMoved && isWaitingForCommit) return failed(notLeader(leaderOf(state)));
    const message = isWaitingForCommit
      ? `the leader ${id} cannot hand over to ${to} until its log is committed: check the status of the cluster, and try again`
      : `${to} did not take over within an election timeout; the leader is ${leader}: check the status of ${to}, and try again`;
    return failed(failure('TIMEOUT', message));
  }

  /**
   * A leader whose disk or memory is full hands over to a node that has the whole log, which shows it has space. It tries
   * such nodes in turn, since the best one may be unable to take over.
   */
  #resignIfFull(): void {
    const { state, storage, clock } = this.#context;
    const { role, isFull, transfer, log, progress } = state;
    const [now, tried] = [clock.now(), this.#triedSuccessors];
    if (role !== 'leader' || !(isFull || storage.isFull)) {
      tried.clear();
      return;
    }
    if (transfer !== undefined || now < this.#nextAttemptAt) return;
    const hasCapacity = (id: string) => {
      const peer = progress.get(id);
      return peer?.matchIndex === log.last.index && !peer.isFull;
    };
    if (!this.resign(id => hasCapacity(id) && !tried.has(id))) {
      if (!this.resign(hasCapacity)) return;
      tried.clear();
    }
    if (state.transfer !== undefined) tried.add(state.transfer.to);
    this.#nextAttemptAt = now + this.#resignIntervalMs;
  }
}
