import { currentPlatform } from '../../client/connection/platform.ts';
import { sleep as sleepOn } from '../../src/ports/clock.ts';

/*
 * Commands take their time from the platform, as their clients do, so that both can run in a simulation. Only code that
 * manages real processes and signals uses real timers.
 */

export function currentDate(): Date {
  return new Date(currentPlatform().clock.date());
}

/** Monotonic time in milliseconds. */
export function monotonicNow(): number {
  return currentPlatform().clock.now();
}

/** Resolves after this many milliseconds, or at once when the signal is aborted. */
export function sleep(milliseconds: number, signal?: AbortSignal): Promise<void> {
  return sleepOn(currentPlatform().clock, milliseconds, signal);
}
