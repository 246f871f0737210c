import type { Clock, Timer } from '../../src/ports/clock.ts';
import type { Rng } from '../core/rng.ts';
import type { Timeline } from '../core/timeline.ts';
import type { Preemption } from './tuning.ts';

/** One millisecond in microseconds. */
export const MS = 1_000;

/** Slices end early only while they have taken at most this share of the time, apart from a burst, so that work ends. */
const MAX_BUSY_SHARE = 0.1;
const MAX_BURST_US = 100 * MS;
/** Work takes no simulated time, so without `preemption` a time slice is counted in steps. */
const DEFAULT_STEPS_PER_SLICE = 16;

export interface EventLoopOptions {
  readonly timeline: Timeline;
  readonly rng: Rng;
  /** The rate of the node's clock; 1 means no drift. */
  readonly rate: number;
  /** The wall-clock time at which the timeline starts; the epoch by default. */
  readonly startDate?: number;
  readonly preemption?: Preemption | undefined;
  readonly onThrow: (error: unknown) => void;
  readonly afterCallback?: () => void;
}

/**
 * The event loop of one simulated process. Callbacks run one at a time, and `soon` batches them like `setImmediate`. A
 * paused process defers its callbacks until it resumes. As in Node.js, timers then run before socket reads, and each timer
 * fires once, however often it was due.
 */
export class EventLoop {
  readonly clock: Clock;
  readonly #options: EventLoopOptions;
  readonly #startedAt: number;
  isStopped = false;
  isPaused = false;
  readonly #immediates: (() => void)[] = [];
  readonly #sends: (() => void)[] = [];
  #isCheckScheduled = false;
  /** The time that the slices of this iteration have taken, and when the time of all slices will be made up for. */
  #sliceUs = 0;
  #restedAt = 0;
  #steps = 0;
  #deferredTimers: (() => void)[] = [];
  #deferredIo: (() => void)[] = [];

  constructor(options: EventLoopOptions) {
    this.#options = options;
    this.#startedAt = options.timeline.now;
    this.clock = {
      date: () => (options.startDate ?? 0) + Math.floor(options.timeline.now / MS),
      now: () => ((options.timeline.now - this.#startedAt) / MS) * options.rate,
      soon: run => this.#runSoon(this.#immediates, run),
      sendSoon: run => this.#runSoon(this.#sends, run),
      after: (delayMs, run) => this.#startTimer(delayMs, run, false),
      every: (delayMs, run) => this.#startTimer(delayMs, run, true),
      preempts: () => this.#preempts(),
    };
  }

  #preempts(): boolean {
    const { preemption, rng, timeline } = this.#options;
    this.#steps += 1;
    if (preemption === undefined) return this.#steps % DEFAULT_STEPS_PER_SLICE === 0;
    if (!rng.chance(preemption.probability)) return false;
    if ((this.#restedAt - timeline.now) * MAX_BUSY_SHARE > MAX_BURST_US) return false;
    const sliceUs = 100 + rng.exponential(preemption.meanSliceUs);
    this.#restedAt = Math.max(this.#restedAt, timeline.now) + sliceUs / MAX_BUSY_SHARE;
    this.#sliceUs += sliceUs;
    return true;
  }

  runIoCallback(run: () => void): void {
    if (this.isStopped) return;
    if (this.isPaused) this.#deferredIo.push(run);
    else this.#run(run);
  }

  /** Runs a callback as an event of its own, so that promises settle before and after it, as they do in Node.js. */
  poll(run: () => void): void {
    this.#options.timeline.after(0, () => this.runIoCallback(run));
  }

  /** Ends the process. No callback runs after this. */
  end(): void {
    this.isStopped = true;
    this.#immediates.length = 0;
    this.#sends.length = 0;
    this.#deferredTimers = [];
    this.#deferredIo = [];
  }

  pause(): void {
    this.isPaused = true;
  }

  /** Resumes after a pause. Runs the timers, some I/O events, the `soon` callbacks, and then the remaining events. */
  resume(): void {
    if (!this.isPaused || this.isStopped) return;
    this.isPaused = false;
    const timers = this.#deferredTimers;
    const ioCallbacks = this.#deferredIo;
    this.#deferredTimers = [];
    this.#deferredIo = [];
    const polledCount = this.#options.rng.below(ioCallbacks.length + 1);
    const check = (): void => {
      if (this.#isCheckScheduled) this.#runImmediates();
    };
    ioCallbacks.splice(polledCount, 0, check);
    for (const run of [...timers, ...ioCallbacks]) this.poll(run);
  }

  #run(run: () => void): void {
    if (this.isStopped) return;
    try {
      run();
    } catch (error) {
      this.#options.onThrow(error);
    }
    this.#options.afterCallback?.();
  }

  #runSoon(queue: (() => void)[], run: () => void): void {
    if (this.isStopped) return;
    queue.push(run);
    if (this.#isCheckScheduled) return;
    this.#isCheckScheduled = true;
    const { timeline, rng } = this.#options;
    const delayUs = this.#sliceUs + 20 + rng.exponential(60);
    this.#sliceUs = 0;
    timeline.after(delayUs, () => {
      if (!this.isPaused) this.#runImmediates();
    });
  }

  #runImmediates(): void {
    this.#isCheckScheduled = false;
    for (const run of this.#immediates.splice(0)) this.#run(run);
    for (const run of this.#sends.splice(0)) this.#run(run);
  }

  #startTimer(delayMs: number, run: () => void, isRepeated: boolean): Timer {
    const { timeline, rng, rate } = this.#options;
    let isStopped = false;
    const fire = () => {
      if (isStopped) return;
      if (isRepeated) scheduleNext();
      run();
    };
    const scheduleNext = () => {
      timeline.after((delayMs / rate) * MS + rng.below(1_000), () => {
        if (isStopped || this.isStopped) return;
        if (this.isPaused) this.#deferredTimers.push(fire);
        else this.#run(fire);
      });
    };
    scheduleNext();
    return {
      stop: () => {
        isStopped = true;
      },
    };
  }
}
