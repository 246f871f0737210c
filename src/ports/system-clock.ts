import { performance } from 'node:perf_hooks';
import timers from 'node:timers';
import { MAX_TIMER_MS } from '../wire/limits.ts';
import type { Clock, Timer } from './clock.ts';
import { withSharedInterval } from './shared-interval.ts';

// Taken from `node:timers`, so that the client keeps real time when an application's tests fake the global timers.
const { clearTimeout, setImmediate, setInterval, setTimeout } = timers;

const unmockedNow = performance.now.bind(performance);

/** A test may have mocked either clock, and after Jest's `resetAllMocks` a mock returns undefined. */
function date(): number {
  const time = Date.now();
  return Number.isFinite(time) ? time : Math.floor(performance.timeOrigin + unmockedNow());
}

function now(): number {
  return performance.now() ?? unmockedNow();
}

/** The default tick. A node's other periodic work runs at multiples of it. */
const SHARED_INTERVAL_MS = 50;

function createSystemClock(keepsProcessAlive: boolean): Clock {
  const toTimer = (timeout: NodeJS.Timeout): Timer => {
    if (!keepsProcessAlive) timeout.unref();
    return { stop: () => clearTimeout(timeout), unref: () => timeout.unref(), ref: () => timeout.ref() };
  };
  return {
    date,
    now,
    soon,
    sendSoon,
    after: (milliseconds, callback) => toTimer(setTimeout(callback, Math.min(milliseconds, MAX_TIMER_MS))),
    every: (milliseconds, callback) => toTimer(setInterval(callback, Math.min(milliseconds, MAX_TIMER_MS))),
  };
}

/** The real clock of a node. Its timers do not keep the process alive; the node's ports do. */
export const systemClock: Clock = withSharedInterval(createSystemClock(false), SHARED_INTERVAL_MS);

/** The real clock of a client. Its timers keep the process alive, since the application is waiting for them. */
export const foregroundClock: Clock = createSystemClock(true);

let decideQueue: (() => void)[] = [];
let sendQueue: (() => void)[] = [];
let isFlushScheduled = false;

function soon(callback: () => void): void {
  decideQueue.push(callback);
  scheduleFlush();
}

function sendSoon(callback: () => void): void {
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
