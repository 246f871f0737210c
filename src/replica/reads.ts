import { readStore } from '../state/queries.ts';
import { TIME_SLICE } from '../ports/clock.ts';
import type { Responder } from '../ports/requests.ts';
import type { Core } from '../raft/core.ts';
import type { ReadGrant } from '../raft/messages.ts';
import type { State } from '../raft/state.ts';
import type { ReadRequest } from '../wire/ops.ts';
import { failed } from '../wire/reply.ts';
import type { ReplicaContext } from './context.ts';
import {
  isHopeless,
  leaderOf,
  noLeader,
  notLeader,
  shuttingDown,
  untilOf,
  type Waiting,
} from './leadership.ts';
import { RangeReads } from './range-reads.ts';

/** Milliseconds after which a follower asks its leader again, since the question or its answer may be lost. */
const READ_TIMEOUT = 500;

/** A callback that runs when a read would be answered: everything that was committed before is applied. */
interface Confirmation {
  readonly op: 'confirm';
  readonly run: () => void;
}

type PendingRead = Waiting<ReadRequest | Confirmation>;

/** A callback that runs when this node has applied a revision, or at the time `until` at the latest. */
interface RevisionWait {
  readonly rev: number;
  readonly until: number;
  readonly run: () => void;
}

/** The reads of one turn, which wait together. */
interface ReadBatch {
  readonly reads: readonly PendingRead[];
  /** The number of the first question to the leader for these reads; 0 before it is asked. */
  first: number;
  /** The answer of the leader: the reads may be answered when this index is applied. */
  index: number | undefined;
}

type Context = Pick<
  ReplicaContext,
  'store' | 'core' | 'state' | 'clock' | 'leaderTimeout' | 'hasHeartbeats' | 'scheduleTurn'
>;

/**
 * The reads that are under way. The reads of one turn are a batch. It waits for the index that the leader names for
 * it (ReadIndex).
 *
 * Each question to the leader has its own number. An answer is valid for all reads that came before its question. So
 * if the question is repeated, because the leader is far away, the answer to the first one still counts. And no read
 * is answered before an earlier one.
 */
export class Reads {
  readonly #context: Context;
  readonly #core: Core;
  readonly #state: State;
  /** Reads for this turn, and when the first of them came. */
  #reads: PendingRead[] = [];
  #turnAt = 0;
  #batches: ReadBatch[] = [];
  /** Reads that can be answered now. */
  #answerable: PendingRead[] = [];
  #isAnswering = false;
  /** Milliseconds that stale reads have taken since the last turn. */
  #staleReadMs = 0;
  readonly #ranges: RangeReads;
  #revisionWaits: RevisionWait[] = [];
  /** The number of the latest question, and when it was asked. */
  #number: number;
  #askedAt = 0;
  /** Whether the present leader has to be asked, for the first time or again. */
  #isDue = false;

  /** `firstNumber` differs at each start, so that an answer to a question from before a restart is ignored. */
  constructor(context: Context, firstNumber: number) {
    this.#context = context;
    this.#core = context.core;
    this.#state = context.state;
    this.#number = firstNumber;
    this.#ranges = new RangeReads(context);
  }

  /** Whether a read waits for the leader, or for entries to be applied. */
  get isWaiting(): boolean {
    return this.#batches.length > 0 || this.#revisionWaits.length > 0;
  }

  read(request: ReadRequest, responder: Responder): void {
    if (request.read === 'stale') {
      this.#readStale(request, responder);
      return;
    }
    if (request.forward === false && this.#state.role !== 'leader') {
      responder.answer(failed(notLeader(leaderOf(this.#state))));
      return;
    }
    this.#wait(request, responder);
  }

  /**
   * A stale read is answered at once, unless stale reads have used up their time slice: one packet can bring hundreds of
   * expensive ones. Then it is queued, and so are later ones, which keeps the order of a connection.
   */
  #readStale(request: ReadRequest, responder: Responder): void {
    const { clock } = this.#context;
    if (this.#isAnswering || this.#staleReadMs >= TIME_SLICE) {
      this.#answerable.push({ request, responder, until: responder.deadline });
      this.#answerSoon();
    } else if (request.op === 'get') this.#answer(request, responder);
    else {
      const start = clock.now();
      this.#answer(request, responder);
      this.#staleReadMs += clock.now() - start;
    }
  }

  #answer(request: ReadRequest, responder: Responder): void {
    if (request.op === 'range') this.#ranges.answer(request, responder);
    else responder.answer(readStore(this.#context.store, request, responder.login, responder.room));
  }

  /**
   * Calls `run` when everything is applied that was committed before this call. If that fails, the client gets the
   * error. Before stage 5 nobody can confirm it, and `run` is called at once.
   */
  confirm(responder: Responder, run: () => void): void {
    if (this.#context.hasHeartbeats) this.#wait({ op: 'confirm', run }, responder);
    else run();
  }

  /** Calls `run` when a committed revision is applied here, or at the time `until` at the latest. */
  reach(rev: number, until: number, run: () => void): void {
    this.#revisionWaits.push({ rev, until, run });
  }

  #endRevisionWaits(now: number): void {
    const { rev: applied } = this.#context.store;
    const isDue = ({ rev, until }: RevisionWait) => rev <= applied || until <= now;
    if (!this.#revisionWaits.some(isDue)) return;
    const waits = this.#revisionWaits;
    this.#revisionWaits = waits.filter(each => !isDue(each));
    for (const each of waits) if (isDue(each)) each.run();
  }

  #wait(request: ReadRequest | Confirmation, responder: Responder): void {
    const { clock, leaderTimeout } = this.#context;
    // One look at the clock is enough for all reads of a turn.
    if (this.#reads.length === 0) this.#turnAt = clock.now();
    this.#reads.push({ request, responder, until: untilOf(responder, this.#turnAt, leaderTimeout) });
    this.#context.scheduleTurn();
  }

  /** Asks the leader for an index for the reads of this turn, or again if an answer may be lost. */
  ask(): void {
    this.#staleReadMs = 0;
    if (this.#reads.length > 0) {
      this.#batches.push({ reads: this.#reads, first: 0, index: undefined });
      this.#reads = [];
      this.#isDue = true;
    }
    if (!this.#isDue || this.#state.leader === null) return;
    this.#isDue = false;
    this.#number += 1;
    this.#askedAt = this.#context.clock.now();
    for (const batch of this.#batches) if (batch.first === 0) batch.first = this.#number;
    this.#core.heartbeats.read(this.#number);
  }

  get #isWaiting(): boolean {
    return this.#batches.some(({ index }) => index === undefined);
  }

  /** The leader has changed: reads that wait for the earlier one need a new question. */
  onLeaderChange(): void {
    this.#isDue ||= this.#isWaiting;
  }

  granted({ number, index }: ReadGrant): void {
    if (number > this.#number) return; // asked before this node was restarted
    for (const batch of this.#batches) {
      if (batch.first > 0 && batch.first <= number) batch.index ??= index;
    }
  }

  /** Answers the reads that waited for an index up to `applied`. */
  answerUpTo(applied: number): void {
    if (this.#revisionWaits.length > 0) this.#endRevisionWaits(Number.NEGATIVE_INFINITY);
    const isAnswerable = ({ index }: ReadBatch) => index !== undefined && index <= applied;
    if (!this.#batches.some(isAnswerable)) return;
    this.#answerable = this.#answerable.concat(
      ...this.#batches.filter(isAnswerable).map(({ reads }) => reads),
    );
    this.#batches = this.#batches.filter(batch => !isAnswerable(batch));
    this.#answerSome();
  }

  /** Answers reads for a few milliseconds, and continues in a later turn, so that long lists do not delay heartbeats. */
  #answerSome(): void {
    if (this.#isAnswering) return;
    const { clock } = this.#context;
    const end = clock.now() + TIME_SLICE;
    for (let count = 0; count < this.#answerable.length; count += 1) {
      const read = this.#answerable[count];
      if (read?.request.op === 'confirm') read.request.run();
      else if (read !== undefined) this.#answer(read.request, read.responder);
      if (clock.now() < end) continue;
      this.#answerable = this.#answerable.slice(count + 1);
      if (this.#answerable.length > 0) this.#answerSoon();
      return;
    }
    this.#answerable = [];
  }

  #answerSoon(): void {
    if (this.#isAnswering) return;
    this.#isAnswering = true;
    this.#context.clock.soon(() => {
      this.#isAnswering = false;
      this.#answerSome();
    });
  }

  /** Fails reads that have waited too long, and asks the leader again if its answer may be lost. */
  sweep(): void {
    const now = this.#context.clock.now();
    this.#endRevisionWaits(now);
    if (this.#batches.length === 0) return;
    const isOverdue = this.#state.role !== 'leader' && now - this.#askedAt > READ_TIMEOUT;
    this.#isDue ||= isOverdue && this.#isWaiting;
    const isLost = (read: PendingRead) => isHopeless(this.#core, read, now) || !this.#state.hasQuorum;
    this.#batches = this.#batches.flatMap(batch => {
      // The connection answers reads whose deadline has passed. Here they are only forgotten.
      const open = batch.reads.filter(({ responder }) => responder.deadline > now);
      const reads = open.filter(read => !isLost(read));
      for (const read of open) if (isLost(read)) read.responder.answer(failed(noLeader(this.#core)));
      return reads.length > 0 ? [{ ...batch, reads }] : [];
    });
    this.#context.scheduleTurn();
  }

  shutDown(): void {
    const waiting = [...this.#reads, ...this.#batches.flatMap(({ reads }) => reads), ...this.#answerable];
    this.#reads = [];
    this.#batches = [];
    this.#answerable = [];
    for (const { responder } of waiting) responder.answer(failed(shuttingDown()));
    this.#ranges.shutDown();
  }
}
