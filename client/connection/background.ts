/*
 * A socket, timer or loop keeps the `AsyncLocalStorage` context in which it was started. The request that happens to open
 * a connection would so own all later reconnections and events, in logs and traces, and keep its state in memory.
 */
import { AsyncResource } from 'node:async_hooks';
import type { Clock } from '../../src/ports/clock.ts';

/** The context in which the library was loaded. That of `connect` would not do: a client may be created on first use. */
export const backgroundScope = new AsyncResource('raftline');

/** Runs work that outlives the present call, or that serves other callers too. */
export function inBackground<T>(work: () => T): T {
  return backgroundScope.runInAsyncScope(work);
}

/** Returns a function that runs work in the present context. The application's listeners may need its stores. */
export function captureScope(): <T>(work: () => T) => T {
  const scope = new AsyncResource('raftline');
  return work => scope.runInAsyncScope(work);
}

/** A clock whose callbacks run in the background. */
export function backgroundClock(clock: Clock): Clock {
  return {
    date: () => clock.date(),
    now: () => clock.now(),
    // One immediate runs the callbacks of the whole process, in the context of whoever came first.
    soon: callback => clock.soon(() => inBackground(callback)),
    sendSoon: callback => clock.sendSoon(() => inBackground(callback)),
    after: (milliseconds, callback) => inBackground(() => clock.after(milliseconds, callback)),
    every: (milliseconds, callback) => inBackground(() => clock.every(milliseconds, callback)),
  };
}
