import { IndexedQueue } from '../../../src/collections/indexed-queue.ts';
import type { Position } from '../../../src/raft/log.ts';
import { failure } from '../../../src/wire/errors.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import { leaderOf } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import type { PendingWrite } from './pending-write.ts';

type Context = Pick<ReplicaContext, 'state' | 'storage'>;

/** A write that this node appended to its log at `index`, as the leader of `term`. */
export interface LoggedWrite extends Position, Omit<PendingWrite, 'request'> {
  readonly size: number;
  readonly loggedAt: number;
}

/**
 * The writes that are in the log, and wait for their reply. The entry that is applied at a write's index decides it: with
 * the same term it is that write (§5.3, Log Matching), and with another term the write was overwritten. In every other
 * case the write may still commit, and its client is told that the outcome is unknown.
 */
export class LoggedWrites {
  readonly #context: Context;
  readonly #onSettled: (write: LoggedWrite) => void;
  readonly #writes = new IndexedQueue<LoggedWrite>();

  /** `onSettled` is called for each write, just before it gets its reply. */
  constructor(context: Context, onSettled: (write: LoggedWrite) => void) {
    this.#context = context;
    this.#onSettled = onSettled;
  }

  add(write: LoggedWrite): void {
    this.#replyOutcomeUnknown(write.index, 'the leader changed');
    this.#writes.set(write.index, write);
  }

  has({ index, term }: Position): boolean {
    return this.#writes.get(index)?.term === term;
  }

  onApplied({ index, term }: Position, outcome: Outcome | undefined): void {
    const write = this.#take(index);
    if (write === undefined) return;
    if (write.term === term && outcome !== undefined) write.responder.reply(outcome);
    else {
      const message = 'the leader changed, and the write was not applied; try again';
      write.responder.reply(failed(failure('NOT_LEADER', message, { leader: null })));
    }
  }

  /** At a new leader, truncated writes of an earlier term would fill the window of `ProposalQueue` for good. */
  failTruncated(): void {
    for (const [index] of this.#writes)
      if (index > this.#context.state.log.last.index) this.#replyOutcomeUnknown(index, 'the leader changed');
  }

  /** A snapshot does not show whether it includes this node's writes. */
  failCoveredBySnapshot(throughIndex: number): void {
    for (const [index] of this.#writes)
      if (index <= throughIndex) this.#replyOutcomeUnknown(index, 'a snapshot came from another leader');
  }

  /**
   * Fails writes whose outcome this node will not learn in time, because it has lost leadership or its quorum, or its
   * disk is full. The client then gets the reason instead of a timeout.
   */
  sweep(now: number): void {
    const { state, storage } = this.#context;
    const { role, hasQuorum } = state;
    const isLeader = role === 'leader' && hasQuorum;
    if (isLeader && !storage.isFull) return;
    for (const [index, { until }] of this.#writes) {
      if (now <= until && hasQuorum) continue;
      if (isLeader) this.#replyOutcomeUnknown(index, "the leader's disk became full", 'NO_SPACE');
      else if (!hasQuorum) this.#replyOutcomeUnknown(index, 'the leader lost its majority', 'NO_QUORUM');
      else this.#replyOutcomeUnknown(index, 'this node lost leadership');
    }
  }

  shutDown(): void {
    for (const [index] of this.#writes) this.#replyOutcomeUnknown(index, 'this node shut down');
  }

  /** Fails the write at an index, if there is one, with an unknown outcome. */
  #replyOutcomeUnknown(
    index: number,
    reason: string,
    code: 'NO_QUORUM' | 'NO_SPACE' | 'LEADER_LOST' = 'LEADER_LOST',
  ): void {
    const write = this.#take(index);
    if (write === undefined) return;
    const hint = code === 'NO_SPACE' ? 'free some space there, and ' : '';
    const message = `${reason} before the write was committed; it may still be applied: ${hint}check before you retry`;
    // The client can retry at the leader, if one is known.
    const leader = leaderOf(this.#context.state);
    write.responder.reply(failed(failure(code, message, { definite: false, leader })));
  }

  #take(index: number): LoggedWrite | undefined {
    const write = this.#writes.get(index);
    if (write === undefined) return undefined;
    this.#writes.delete(index);
    this.#onSettled(write);
    return write;
  }
}
