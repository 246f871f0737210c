/*
 * A node has one thread, and heartbeats must leave on time. So all work that takes more than a moment is a generator
 * (`Work`), which the scheduler runs in time slices, one per event-loop iteration.
 */
import type { Clock, TimeSlice } from '../../src/ports/clock.ts';
import type { Work } from '../state/work.ts';

/** How long all long work together may delay a message or a request that has just arrived. */
export const LATENCY_BUDGET_MS = 8;
/** No kind of work takes more than this, so that another kind can start in the same iteration. */
export const MAX_SLICE_MS = LATENCY_BUDGET_MS / 2;

/** The kinds of long work. Those that have a backlog divide the latency budget in proportion to these weights. */
const PRIORITIES = {
  /** Every write and every linearizable read waits for committed entries to be applied. */
  apply: 4,
  /** Applying pauses while live watchers are far behind. */
  liveWatches: 4,
  reads: 4,
  validation: 2,
  laggingWatches: 2,
  watchProofs: 1,
  longReads: 1,
  snapshot: 1,
  backup: 1,
};

export type WorkKind = keyof typeof PRIORITIES;

/** Work that has not asked for another slice within this time was abandoned, or waits for something else. */
const BACKLOG_TIMEOUT_MS = 100;

export class Scheduler {
  readonly #clock: Clock;
  /** The kinds of work that used up their last slice, and when that slice ended. */
  readonly #backlog = new Map<WorkKind, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs work to its end: one slice now, and one in each of the following iterations. */
  run<Result>(kind: WorkKind, work: Work<Result>, onDone?: (result: Result) => void): void {
    const step = this.startSlice(kind).advance(work);
    if (step.done) onDone?.(step.value);
    else this.runSoon(kind, work, onDone);
  }

  /** Like `run`, but the first slice waits until pending input has been handled. */
  runSoon<Result>(kind: WorkKind, work: Work<Result>, onDone?: (result: Result) => void): void {
    this.#clock.soon(() => this.run(kind, work, onDone));
  }

  /**
   * Starts one slice, or a fraction of one. This is for work that may only continue at a certain point, such as within a
   * Ready cycle. Its owner keeps the generator, and arranges the next slice.
   */
  startSlice(kind: WorkKind, fraction = 1): Slice {
    const now = this.#clock.now();
    this.#backlog.delete(kind);
    const deadline = now + fraction * this.#shareOf(kind, now);
    return new Slice(this.#clock, deadline, () => this.#backlog.set(kind, deadline));
  }

  /** Whether work of this kind has used up its last slice. */
  hasBacklog(kind: WorkKind): boolean {
    return this.#backlog.has(kind);
  }

  #shareOf(kind: WorkKind, now: number): number {
    let total = PRIORITIES[kind];
    for (const [other, endedAt] of this.#backlog) {
      if (now - endedAt < BACKLOG_TIMEOUT_MS) total += PRIORITIES[other];
      else this.#backlog.delete(other);
    }
    return Math.min(MAX_SLICE_MS, (LATENCY_BUDGET_MS * PRIORITIES[kind]) / total);
  }
}

export class Slice implements TimeSlice {
  readonly #clock: Clock;
  readonly #deadline: number;
  readonly #onUsedUp: () => void;

  constructor(clock: Clock, deadline: number, onUsedUp: () => void) {
    this.#clock = clock;
    this.#deadline = deadline;
    this.#onUsedUp = onUsedUp;
  }

  isOver(): boolean {
    const isOver = this.#clock.now() >= this.#deadline || this.#clock.preempts?.() === true;
    if (isOver) this.#onUsedUp();
    return isOver;
  }

  /** Runs steps until the work is done or the slice is over, but at least one. */
  advance<Result>(work: Work<Result>): IteratorResult<unknown, Result> {
    for (;;) {
      const step = work.next();
      if (step.done || this.isOver()) return step;
    }
  }
}
