import type { Clock, Timer } from '../../src/ports/clock.ts';

/** An interval timer that is later than this shows that the process was paused. */
const MAX_LATENESS_MS = 80;

/**
 * A clock for timeouts, which stands still while the process is paused or its event loop is blocked. The client can
 * neither send nor read in that time, and afterwards Node.js runs timers before it reads sockets. So a timeout that
 * counted the pause would blame a healthy node. Never use it for a lease, which expires during a pause too.
 *
 * A late interval timer reveals a pause. `Exchange` runs such a timer whenever a request is pending.
 */
export class AwakeClock implements Clock {
  readonly date: Clock['date'];
  readonly soon: Clock['soon'];
  readonly sendSoon: Clock['sendSoon'];
  readonly #clock: Clock;
  /** When each interval timer is due. */
  readonly #dueTimes = new Map<Timer, number>();
  /** The clock does not pass this time until the next interval timer has run. */
  #limit = Number.POSITIVE_INFINITY;
  #pausedMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.date = clock.date.bind(clock);
    this.soon = clock.soon.bind(clock);
    this.sendSoon = clock.sendSoon.bind(clock);
  }

  now(): number {
    const now = this.#clock.now() - this.#pausedMs;
    if (now <= this.#limit) return now;
    this.#pausedMs += now - this.#limit;
    return this.#limit;
  }

  after(milliseconds: number, callback: () => void): Timer {
    const dueAt = this.now() + milliseconds;
    const fireIfDue = (): void => {
      const remainingMs = dueAt - this.now();
      if (remainingMs < 1) callback();
      else timer = this.#clock.after(remainingMs, fireIfDue);
    };
    let timer = this.#clock.after(milliseconds, fireIfDue);
    return { stop: () => timer.stop() };
  }

  every(milliseconds: number, callback: () => void): Timer {
    const timer = this.#clock.every(milliseconds, () => {
      this.#expect(timer, milliseconds);
      callback();
    });
    this.#expect(timer, milliseconds);
    return {
      stop: () => {
        timer.stop();
        this.#expect(timer, undefined);
      },
      unref: () => timer.unref?.(),
      ref: () => timer.ref?.(),
    };
  }

  /** Records when a timer is next due. An undefined delay means that it has stopped. */
  #expect(timer: Timer, delayMs: number | undefined): void {
    const now = this.now();
    if (delayMs === undefined) this.#dueTimes.delete(timer);
    else this.#dueTimes.set(timer, now + delayMs);
    this.#limit = Math.min(...this.#dueTimes.values()) + MAX_LATENESS_MS;
  }
}
