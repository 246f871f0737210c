import type { Core } from '../../../src/raft/core.ts';
import type { ReadGrant } from '../../../src/raft/messages.ts';
import type { State } from '../../../src/raft/state.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import { clientOriginOf, type Responder } from '../../ports/requests.ts';
import { isScanQuery, type Query, readStore } from '../../state/queries.ts';
import type { Work } from '../../state/work.ts';
import {
  isLeaderWaitOver,
  leaderOf,
  leaderWaitDeadline,
  noLeader,
  notLeader,
  type PendingRequest,
  shuttingDown,
} from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import { MAX_SLICE_MS } from '../scheduler.ts';
import { RangeReads } from './range-reads.ts';
import { SharedReads } from './shared-reads.ts';

/** A follower repeats its ReadIndex request after this long, since the request or the response may have been lost. */
const READ_INDEX_RETRY_MS = 500;

/** A callback that runs once everything committed before it has been applied, like a linearizable read. */
interface ReadBarrier {
  readonly op: 'confirm';
  readonly run: () => void;
}

type PendingRead = PendingRequest<Query | ReadBarrier>;

/** A callback that runs when this node has applied a revision, or at the time `until` at the latest. */
interface RevisionWait {
  readonly rev: number;
  readonly until: number;
  readonly run: () => void;
}

/** The reads of one Ready cycle, which share a read index. */
interface ReadBatch {
  readonly reads: readonly PendingRead[];
  readonly startedAt: number;
  /** The id of the first ReadIndex request sent for this batch; 0 before that. */
  firstReadId: number;
  /** The read index, once the leader has confirmed it. */
  index: number | undefined;
}

type Context = Pick<
  ReplicaContext,
  | 'store'
  | 'core'
  | 'state'
  | 'clock'
  | 'scheduler'
  | 'memory'
  | 'ledger'
  | 'leaderTimeout'
  | 'hasHeartbeats'
  | 'scheduleReadyCycle'
>;

/**
 * Serves reads. Linearizable reads are batched per Ready cycle, and each batch waits for its read index (thesis
 * §6.4).
 *
 * Every ReadIndex request has its own id, and a response is valid for all reads that arrived before its request. So
 * when a request to a distant leader is retried, the response to the first attempt still counts, and no read
 * overtakes an earlier one.
 */
export class Reads {
  readonly shared: SharedReads;
  /** When the latest batch that succeeded was started. This node has applied all that was committed before then. */
  confirmedAt = Number.NEGATIVE_INFINITY;
  readonly #context: Context;
  readonly #core: Core;
  readonly #state: State;
  /** The batch that is being collected, and when its first read arrived. */
  #newReads: PendingRead[] = [];
  #batchStartedAt = 0;
  #batches: ReadBatch[] = [];
  /** Reads whose read index has been applied. */
  #readyReads: PendingRead[] = [];
  /** The reads that `#serveQueue` has taken from `#readyReads`, last first. */
  #takenReads: PendingRead[] = [];
  #isServing = false;
  /** Set while the store is being loaded from a snapshot. Even stale reads wait for that. */
  #isPaused = false;
  /** Time spent on stale reads since the last Ready cycle. */
  #staleReadMs = 0;
  readonly #ranges: RangeReads;
  #revisionWaits: RevisionWait[] = [];
  /** The latest ReadIndex request. */
  #lastReadId: number;
  #requestedAt = 0;
  #needsReadIndex = false;

  /** `firstReadId` differs at each start, so that responses to requests from before a restart are ignored. */
  constructor(context: Context, firstReadId: number) {
    this.#context = context;
    this.#core = context.core;
    this.#state = context.state;
    this.#lastReadId = firstReadId;
    this.#ranges = new RangeReads(context);
    this.shared = new SharedReads(context);
  }

  /** Whether a read waits for the leader, or for entries to be applied. */
  get isWaiting(): boolean {
    return this.#batches.length > 0 || this.#revisionWaits.length > 0;
  }

  read(request: Query, responder: Responder): void {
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
   * Serves a stale read immediately, unless stale reads have used up their time slice, since one packet can carry
   * hundreds of expensive reads. In that case this read and all later ones are queued, which preserves their order.
   */
  #readStale(request: Query, responder: Responder): void {
    const { clock } = this.#context;
    if (this.#isServing || this.#isPaused || this.#staleReadMs >= MAX_SLICE_MS) {
      this.#readyReads.push({ request, responder, until: responder.deadline });
      this.#startServing('runSoon');
    } else if (request.op === 'get') this.#serveRead(request, responder);
    else {
      const startedAt = clock.now();
      this.#serveRead(request, responder);
      this.#staleReadMs += clock.now() - startedAt;
    }
  }

  #serveRead(request: Query, responder: Responder): void {
    const outcome = this.shared.find(request, responder) ?? this.#execute(request, responder);
    if (outcome !== undefined) responder.reply(outcome);
  }

  /** Undefined if the read takes long, and gets its reply later. */
  #execute(request: Query, responder: Responder): Outcome | undefined {
    const outcome = isScanQuery(request)
      ? this.#ranges.execute(request, responder)
      : readStore(this.#context.store, request, responder.login, clientOriginOf(responder)?.maxReplyBytes);
    if (outcome !== undefined) this.shared.record(request, responder, outcome);
    return outcome;
  }

  /**
   * A read barrier: runs the callback once everything committed before this call has been applied. On failure the
   * client gets the error instead. Before stage 5 there is no ReadIndex, so the callback runs immediately.
   */
  confirm(responder: Responder, callback: () => void): void {
    if (this.#context.hasHeartbeats) this.#enqueue({ op: 'confirm', run: callback }, responder);
    else callback();
  }

  /** Runs the callback now or, while a snapshot is being loaded, once the store is complete again. */
  whenLoaded(responder: Responder, callback: () => void): void {
    if (!this.#isPaused) callback();
    else
      this.#readyReads.push({
        request: { op: 'confirm', run: callback },
        responder,
        until: responder.deadline,
      });
  }

  /** Runs the callback once a committed revision has been applied here, or at `until` at the latest. */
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

  #enqueue(request: Query | ReadBarrier, responder: Responder): void {
    const { clock, leaderTimeout } = this.#context;
    // The clock is read once per batch.
    if (this.#newReads.length === 0) this.#batchStartedAt = clock.now();
    const until = leaderWaitDeadline(responder.deadline, this.#batchStartedAt, leaderTimeout);
    this.#newReads.push({ request, responder, until });
    // A node with watchers reads once a second, and must still become idle.
    this.#context.scheduleReadyCycle(responder.origin.is === 'node' ? 'routine' : undefined);
  }

  /** Closes the current batch and requests its read index, or retries an earlier request. */
  requestReadIndex(): void {
    this.#staleReadMs = 0;
    if (this.#newReads.length > 0) {
      this.#batches.push({
        reads: this.#newReads,
        startedAt: this.#batchStartedAt,
        firstReadId: 0,
        index: undefined,
      });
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

  /** Schedules a new ReadIndex request if the previous leader left one unanswered. */
  onLeaderChange(): void {
    this.#needsReadIndex ||= this.#isAwaitingReadIndex;
  }

  onReadIndex({ number: readId, index }: ReadGrant): void {
    if (readId > this.#lastReadId) return; // requested before this node restarted
    for (const batch of this.#batches) {
      if (batch.firstReadId > 0 && batch.firstReadId <= readId) batch.index ??= index;
    }
  }

  /** Serves the batches whose read index has been applied. */
  serveUpTo(lastApplied: number): void {
    if (this.#revisionWaits.length > 0) this.#resolveRevisionWaits(Number.NEGATIVE_INFINITY);
    // A restored cluster is about to renumber its revisions.
    if (this.#context.store.isUnstarted) return;
    const isReady = ({ index }: ReadBatch) => index !== undefined && index <= lastApplied;
    if (!this.#batches.some(isReady)) return;
    const ready = this.#batches.filter(isReady);
    for (const { startedAt } of ready) this.confirmedAt = Math.max(this.confirmedAt, startedAt);
    // `flatMap` would copy the reads one by one, which costs a tenth of the time of a pipelined read.
    this.#readyReads = this.#readyReads.concat(...ready.map(({ reads }) => reads));
    this.#batches = this.#batches.filter(batch => !isReady(batch));
    this.#startServing('run');
  }

  #startServing(how: 'run' | 'runSoon'): void {
    if (this.#isServing || !this.#canServe) return;
    this.#isServing = true;
    this.#context.scheduler[how]('reads', this.#serveQueue());
  }

  get #canServe(): boolean {
    return !this.#isPaused && this.#takenReads.length + this.#readyReads.length > 0;
  }

  /** Each read is a step, so that expensive ones do not delay heartbeats. */
  *#serveQueue(): Work<void> {
    while (this.#canServe) {
      if (this.#takenReads.length === 0) this.#takenReads = this.#readyReads.splice(0).reverse();
      const { request, responder } = this.#takenReads.pop() as PendingRead;
      if (request.op === 'confirm') request.run();
      else this.#serveRead(request, responder);
      if (this.#canServe) yield;
    }
    this.#isServing = false;
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  setPaused(isPaused: boolean): void {
    this.#isPaused = isPaused;
    // Clear the cached replies, which would keep values of the replaced store in memory.
    this.shared.clear();
    this.#startServing('runSoon');
  }

  /** Fails reads that have waited too long, and retries an overdue ReadIndex request. */
  sweep(): void {
    const now = this.#context.clock.now();
    this.#resolveRevisionWaits(now);
    this.shared.sweep(now);
    if (this.#batches.length === 0) return;
    const isOverdue = this.#state.role !== 'leader' && now - this.#requestedAt > READ_INDEX_RETRY_MS;
    this.#needsReadIndex ||= isOverdue && this.#isAwaitingReadIndex;
    const mustFail = ({ until }: PendingRead) =>
      isLeaderWaitOver(this.#core, until, now) || !this.#state.hasQuorum;
    this.#batches = this.#batches.flatMap(batch => {
      // Drop expired reads without a reply, since their connection sends the timeout error.
      const unexpired = batch.reads.filter(({ responder }) => responder.deadline > now);
      const reads = unexpired.filter(read => !mustFail(read));
      for (const read of unexpired) if (mustFail(read)) read.responder.reply(failed(noLeader(this.#core)));
      return reads.length > 0 ? [{ ...batch, reads }] : [];
    });
    this.#context.scheduleReadyCycle();
  }

  shutDown(): void {
    const batched = this.#batches.flatMap(({ reads }) => reads);
    const waiting = [
      ...this.#newReads,
      ...batched,
      ...this.#takenReads.splice(0).reverse(),
      ...this.#readyReads,
    ];
    this.#newReads = [];
    this.#batches = [];
    this.#readyReads = [];
    for (const { responder } of waiting) responder.reply(failed(shuttingDown()));
    this.#ranges.shutDown();
    this.shared.clear();
  }
}
