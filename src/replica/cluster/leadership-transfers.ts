import { getOwn } from '../../collections/get-own.ts';
import type { Responder } from '../../ports/requests.ts';
import { bestSuccessor } from '../../raft/progress.ts';
import { failure } from '../../wire/errors.ts';
import type { RequestOf } from '../../wire/ops.ts';
import { failed, type Outcome } from '../../wire/reply.ts';
import type { ReplicaContext } from '../context.ts';

/** How often a leader whose disk or memory is full retries a transfer. */
const RESIGN_INTERVAL_MS = 5_000;

type Context = Pick<
  ReplicaContext,
  'core' | 'state' | 'store' | 'storage' | 'transport' | 'clock' | 'scheduleReadyCycle'
>;

/** Transfers leadership: on request, before this node stops, and when its disk or memory is full. */
export class LeadershipTransfers {
  readonly #context: Context;
  #pending: { readonly to: string; readonly responder: Responder } | undefined;
  #nextAttemptAt = 0;

  constructor(context: Context) {
    this.#context = context;
  }

  /** Leader only: replies once the target is the leader, or the transfer has failed. */
  startTransfer({ to: requested }: RequestOf<'transfer-leader'>, responder: Responder): void {
    const { core, state, scheduleReadyCycle } = this.#context;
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
      this.#pending = { to, responder };
      core.election.transferLeadership(to);
      scheduleReadyCycle();
    }
  }

  /** Starts a transfer to the best connected voter. Returns false if there is none, or this node is not the leader. */
  resign(isEligible: (id: string) => boolean = () => true): boolean {
    const { core, state, transport, scheduleReadyCycle } = this.#context;
    if (state.role !== 'leader') return false;
    const to = this.#pickSuccessor(id => transport.isUp(id) && isEligible(id));
    if (to === undefined) return false;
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
    if (isUndecided) return;
    this.#pending = undefined;
    if (leader === pending.to) pending.responder.reply(this.#successOutcome(pending.to));
    else {
      const message = `${pending.to} did not take over within an election timeout; the leader is ${leader}: check the status of ${pending.to}, and try again`;
      pending.responder.reply(failed(failure('TIMEOUT', message)));
    }
  }

  /** A leader whose disk or memory is full hands over to a node that has the whole log, which shows it has space. */
  #resignIfFull(): void {
    const { state, storage, clock } = this.#context;
    const { isFull, transfer, log, progress } = state;
    const now = clock.now();
    if (!(isFull || storage.isFull) || transfer !== undefined || now < this.#nextAttemptAt) return;
    const hasCapacity = (id: string) => {
      const peer = progress.get(id);
      return peer?.matchIndex === log.last.index && !peer.isFull;
    };
    if (this.resign(hasCapacity)) this.#nextAttemptAt = now + RESIGN_INTERVAL_MS;
  }
}
