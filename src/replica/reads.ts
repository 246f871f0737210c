import { TIME_SLICE_MS } from '../ports/clock.ts';
import type { Responder } from '../ports/requests.ts';
import type { Core } from '../raft/core.ts';
import type { ReadGrant } from '../raft/messages.ts';
import type { State } from '../raft/state.ts';
import { readStore } from '../state/queries.ts';
import type { ReadRequest } from '../wire/ops.ts';
import { failed } from '../wire/reply.ts';
import type { ReplicaContext } from './context.ts';
import {
  isLeaderWaitOver,
  leaderOf,
  leaderWaitDeadline,
  noLeader,
  notLeader,
  type PendingRequest,
  shuttingDown,
} from './leadership.ts';
import { RangeReads } from './range-reads.ts';

/** Milliseconds after which a follower asks its leader again, since the question or its answer may be lost. */
const READ_INDEX_RETRY_MS = 500;

/** A callback that runs when a read would be answered: everything that was committed before is applied. */
interface ReadBarrier {
  readonly op: 'confirm';
  readonly run: () => void;
}

type PendingRead = PendingRequest<ReadRequest | ReadBarrier>;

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
  firstReadId: number;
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
  #newReads: PendingRead[] = [];
  #batchStartedAt = 0;
  #batches: ReadBatch[] = [];
  /** Reads that can be answered now. */
  #readyReads: PendingRead[] = [];
  #isServeScheduled = false;
  /** Milliseconds that stale reads have taken since the last turn. */
  #staleReadMs = 0;
  readonly #ranges: RangeReads;
  #revisionWaits: RevisionWait[] = [];
  /** The number of the latest question, and when it was asked. */
  #lastReadId: number;
  #requestedAt = 0;
  /** Whether the present leader has to be asked, for the first time or again. */
  #needsReadIndex = false;

  /** `firstReadId` differs at each start, so that an answer to a question from before a restart is ignored. */
  constructor(context: Context, firstReadId: number) {
    this.#context = context;
    this.#core = context.core;
    this.#state = context.state;
    this.#lastReadId = firstReadId;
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
      responder.reply(failed(notLeader(leaderOf(this.#state))));
      return;
    }
    this.#enqueue(request, responder);
  }

  /**
   * A stale read is answered at once, unless stale reads have used up their time slice: one packet can bring hundreds of
   * expensive ones. Then it is queued, and so are later ones, which keeps the order of a connection.
   */
  #readStale(request: ReadRequest, responder: Responder): void {
    const { clock } = this.#context;
    if (this.#isServeScheduled || this.#staleReadMs >= TIME_SLICE_MS) {
      this.#readyReads.push({ request, responder, until: responder.deadline });
      this.#scheduleServe();
    } else if (request.op === 'get') this.#serveRead(request, responder);
    else {
      const startedAt = clock.now();
      this.#serveRead(request, responder);
      this.#staleReadMs += clock.now() - startedAt;
    }
  }

  #serveRead(request: ReadRequest, responder: Responder): void {
    if (request.op === 'range') this.#ranges.execute(request, responder);
    else responder.reply(readStore(this.#context.store, request, responder.login, responder.maxReplyBytes));
  }

  /**
   * Calls `run` when everything is applied that was committed before this call. If that fails, the client gets the
   * error. Before stage 5 nobody can confirm it, and `run` is called at once.
   */
  confirm(responder: Responder, callback: () => void): void {
    if (this.#context.hasHeartbeats) this.#enqueue({ op: 'confirm', run: callback }, responder);
    else callback();
  }

  /** Calls `run` when a committed revision is applied here, or at the time `until` at the latest. */
  waitForRevision(rev: number, until: number, callback: () => void): void {
    this.#revisionWaits.push({ rev, until, run: callback });
  }

  #resolveRevisionWaits(now: number): void {
    const { rev: appliedRev } = this.#context.store;
    const isDue = ({ rev, until }: RevisionWait) => rev <= appliedRev || until <= now;
    if (!this.#revisionWaits.some(isDue)) return;
    const waits = this.#revisionWaits;
    this.#revisionWaits = waits.filter(wait => !isDue(wait));
    for (const wait of waits) if (isDue(wait)) wait.run();
  }

  #enqueue(request: ReadRequest | ReadBarrier, responder: Responder): void {
    const { clock, leaderTimeout } = this.#context;
    // One look at the clock is enough for all reads of a turn.
    if (this.#newReads.length === 0) this.#batchStartedAt = clock.now();
    this.#newReads.push({
      request,
      responder,
      until: leaderWaitDeadline(responder, this.#batchStartedAt, leaderTimeout),
    });
    this.#context.scheduleTurn();
  }

  /** Asks the leader for an index for the reads of this turn, or again if an answer may be lost. */
  requestReadIndex(): void {
    this.#staleReadMs = 0;
    if (this.#newReads.length > 0) {
      this.#batches.push({ reads: this.#newReads, firstReadId: 0, index: undefined });
      this.#newReads = [];
      this.#needsReadIndex = true;
    }
    if (!this.#needsReadIndex || this.#state.leader === null) return;
    this.#needsReadIndex = false;
    this.#lastReadId += 1;
    this.#requestedAt = this.#context.clock.now();
    for (const batch of this.#batches) if (batch.firstReadId === 0) batch.firstReadId = this.#lastReadId;
    this.#core.heartbeats.requestReadIndex(this.#lastReadId);
  }

  get #isAwaitingReadIndex(): boolean {
    return this.#batches.some(({ index }) => index === undefined);
  }

  /** The leader has changed: reads that wait for the earlier one need a new question. */
  onLeaderChange(): void {
    this.#needsReadIndex ||= this.#isAwaitingReadIndex;
  }

  onReadIndex({ number: readId, index }: ReadGrant): void {
    if (readId > this.#lastReadId) return; // asked before this node was restarted
    for (const batch of this.#batches) {
      if (batch.firstReadId > 0 && batch.firstReadId <= readId) batch.index ??= index;
    }
  }

  /** Answers the reads that waited for an index up to `applied`. */
  serveUpTo(lastApplied: number): void {
    if (this.#revisionWaits.length > 0) this.#resolveRevisionWaits(Number.NEGATIVE_INFINITY);
    const isReady = ({ index }: ReadBatch) => index !== undefined && index <= lastApplied;
    if (!this.#batches.some(isReady)) return;
    this.#readyReads = this.#readyReads.concat(...this.#batches.filter(isReady).map(({ reads }) => reads));
    this.#batches = this.#batches.filter(batch => !isReady(batch));
    this.#serveReadyReads();
  }

  /** Answers reads for a few milliseconds, and continues in a later turn, so that long lists do not delay heartbeats. */
  #serveReadyReads(): void {
    if (this.#isServeScheduled) return;
    const { clock } = this.#context;
    const deadline = clock.now() + TIME_SLICE_MS;
    for (let position = 0; position < this.#readyReads.length; position += 1) {
      const read = this.#readyReads[position];
      if (read?.request.op === 'confirm') read.request.run();
      else if (read !== undefined) this.#serveRead(read.request, read.responder);
      if (clock.now() < deadline) continue;
      this.#readyReads = this.#readyReads.slice(position + 1);
      if (this.#readyReads.length > 0) this.#scheduleServe();
      return;
    }
    this.#readyReads = [];
  }

  #scheduleServe(): void {
    if (this.#isServeScheduled) return;
    this.#isServeScheduled = true;
    this.#context.clock.soon(() => {
      this.#isServeScheduled = false;
      this.#serveReadyReads();
    });
  }

  /** Fails reads that have waited too long, and asks the leader again if its answer may be lost. */
  sweep(): void {
    const now = this.#context.clock.now();
    this.#resolveRevisionWaits(now);
    if (this.#batches.length === 0) return;
    const isOverdue = this.#state.role !== 'leader' && now - this.#requestedAt > READ_INDEX_RETRY_MS;
    this.#needsReadIndex ||= isOverdue && this.#isAwaitingReadIndex;
    const mustFail = (read: PendingRead) => isLeaderWaitOver(this.#core, read, now) || !this.#state.hasQuorum;
    this.#batches = this.#batches.flatMap(batch => {
      // The connection answers reads whose deadline has passed. Here they are only forgotten.
      const unexpired = batch.reads.filter(({ responder }) => responder.deadline > now);
      const reads = unexpired.filter(read => !mustFail(read));
      for (const read of unexpired) if (mustFail(read)) read.responder.reply(failed(noLeader(this.#core)));
      return reads.length > 0 ? [{ ...batch, reads }] : [];
    });
    this.#context.scheduleTurn();
  }

  shutDown(): void {
    const waiting = [...this.#newReads, ...this.#batches.flatMap(({ reads }) => reads), ...this.#readyReads];
    this.#newReads = [];
    this.#batches = [];
    this.#readyReads = [];
    for (const { responder } of waiting) responder.reply(failed(shuttingDown()));
    this.#ranges.shutDown();
  }
}
