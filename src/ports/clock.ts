import { MAX_TIMER_MS } from '../wire/limits.ts';

/**
 * The most milliseconds that one kind of long work may take in a turn of the event loop. Several kinds, and a garbage
 * collection, can fall into one turn. So a request may wait for a multiple of this time.
 */
export const TIME_SLICE_MS = 4;

/** A scheduled call that can be stopped. */
export interface Timer {
  stop(): void;
}

/** Time and timers. A node has no other source of either, so that a simulation can control both. */
export interface Clock {
  /** The time of day, in milliseconds since 1970. It can jump, so it is only for people to read. */
  date(): number;
  /** Milliseconds on a monotonic clock. Only the difference of two values has a meaning. */
  now(): number;
  /** Runs a function once, at the end of this turn of the event loop, after all input that has arrived. */
  soon(callback: () => void): void;
  /** Runs a function once, after this many milliseconds, unless the timer is stopped before. */
  after(milliseconds: number, callback: () => void): Timer;
  /** Runs a function about every so many milliseconds, until the timer is stopped. */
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

  /** 1 is normal. With 0.1 every timer takes ten times as long. */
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

/** The calls of `decideSoon`. They run first at the end of this turn of the event loop. */
let decideQueue: (() => void)[] = [];
/** The calls of `sendSoon`. They run after those of `decideSoon`. */
let sendQueue: (() => void)[] = [];
let isFlushScheduled = false;

/** Runs a function at the end of this turn of the event loop, after all input that has arrived. */
export function decideSoon(callback: () => void): void {
  decideQueue.push(callback);
  scheduleFlush();
}

/**
 * Runs a function after all calls of `decideSoon`, so that all messages of a turn are sent in one write. With a
 * `setImmediate` of its own, the write would wait for the next turn of the event loop.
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
  // Calls that are added to `deciding` from here on run in the next turn.
  const decisions = decideQueue;
  decideQueue = [];
  try {
    for (let callback = decisions.shift(); callback !== undefined; callback = decisions.shift()) callback();
    const sends = sendQueue;
    sendQueue = [];
    for (const callback of sends) callback();
  } finally {
    // After an error the remaining calls still run, in the next turn.
    if (decisions.length > 0) decideQueue = [...decisions, ...decideQueue];
    if (decisions.length > 0 || sendQueue.length > 0) scheduleFlush();
  }
}
