import { MAX_TIMER_MS } from '../wire/limits.ts';

/**
 * How long one kind of background work may run in an event-loop iteration. Several kinds and a garbage collection can
 * share an iteration, so a request may wait for a multiple of this.
 */
export const TIME_SLICE_MS = 4;

export interface Timer {
  stop(): void;
}

/** Time and timers. A node has no other source of either, so that a simulation can control both. */
export interface Clock {
  /** Wall-clock time in milliseconds since the epoch. It can jump, so never use it for timeouts. */
  date(): number;
  /** Monotonic time in milliseconds. */
  now(): number;
  /** Runs a callback at the end of this event-loop iteration, after all pending input. */
  soon(callback: () => void): void;
  /** Like `setTimeout`. */
  after(milliseconds: number, callback: () => void): Timer;
  /** Like `setInterval`. */
  every(milliseconds: number, callback: () => void): Timer;
}

/** The clock and the event loop of the process. Its timers do not keep the process alive. */
export const systemClock: Clock = {
  date: () => Date.now(),
  now: () => performance.now(),
  soon: decideSoon,
  after(milliseconds, callback) {
    const timer = setTimeout(callback, Math.min(milliseconds, MAX_TIMER_MS)).unref();
    return { stop: () => clearTimeout(timer) };
  },
  every(milliseconds, callback) {
    const timer = setInterval(callback, Math.min(milliseconds, MAX_TIMER_MS)).unref();
    return { stop: () => clearInterval(timer) };
  },
};

/**
 * A clock whose timers can be slowed down while they run, so that a person can follow what a node does. `now` is not
 * slowed down.
 */
export class PacedClock implements Clock {
  readonly date: Clock['date'];
  readonly now: Clock['now'];
  readonly soon: Clock['soon'];
  readonly #clock: Clock;
  readonly #intervalRestarts = new Set<() => void>();
  #pace = 1;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.date = clock.date.bind(clock);
    this.now = clock.now.bind(clock);
    this.soon = clock.soon.bind(clock);
  }

  /** Sets the timer speed: 1 is real time, and 0.1 is ten times slower. */
  set pace(pace: number) {
    if (pace === this.#pace) return;
    this.#pace = pace;
    for (const restartInterval of this.#intervalRestarts) restartInterval();
  }

  after(milliseconds: number, callback: () => void): Timer {
    return this.#clock.after(milliseconds / this.#pace, callback);
  }

  every(milliseconds: number, callback: () => void): Timer {
    let timer: Timer | undefined;
    const restartInterval = () => {
      timer?.stop();
      timer = this.#clock.every(milliseconds / this.#pace, callback);
    };
    this.#intervalRestarts.add(restartInterval);
    restartInterval();
    return {
      stop: () => {
        this.#intervalRestarts.delete(restartInterval);
        timer?.stop();
      },
    };
  }
}

let decideQueue: (() => void)[] = [];
let sendQueue: (() => void)[] = [];
let isFlushScheduled = false;

/** Runs a callback at the end of this event-loop iteration, after all pending input. */
export function decideSoon(callback: () => void): void {
  decideQueue.push(callback);
  scheduleFlush();
}

/**
 * Runs a callback after all `decideSoon` callbacks, so that the messages of one iteration leave in one write. A
 * separate `setImmediate` would delay the write until the next iteration.
 */
export function sendSoon(callback: () => void): void {
  sendQueue.push(callback);
  scheduleFlush();
}

function scheduleFlush(): void {
  if (isFlushScheduled) return;
  isFlushScheduled = true;
  setImmediate(flushQueues);
}

function flushQueues(): void {
  isFlushScheduled = false;
  // Callbacks added to `decideQueue` from here on run in the next iteration.
  const decisions = decideQueue;
  decideQueue = [];
  try {
    for (let callback = decisions.shift(); callback !== undefined; callback = decisions.shift()) callback();
    const sends = sendQueue;
    sendQueue = [];
    for (const callback of sends) callback();
  } finally {
    // If a callback throws, the remaining ones run in the next iteration.
    if (decisions.length > 0) decideQueue = [...decisions, ...decideQueue];
    if (decisions.length > 0 || sendQueue.length > 0) scheduleFlush();
  }
}
