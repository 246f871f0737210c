import type { Clock, Timer } from '../../src/ports/clock.ts';

/**
 * A clock whose timers can be slowed down while they run, so that a person can follow what a node does. `now` is not
 * slowed down.
 */
export class PacedClock implements Clock {
  readonly date: Clock['date'];
  readonly now: Clock['now'];
  readonly soon: Clock['soon'];
  readonly sendSoon: Clock['sendSoon'];
  readonly preempts: Clock['preempts'];
  readonly #clock: Clock;
  readonly #intervalRestarts = new Set<() => void>();
  #pace = 1;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.date = clock.date.bind(clock);
    this.now = clock.now.bind(clock);
    this.soon = clock.soon.bind(clock);
    this.sendSoon = clock.sendSoon.bind(clock);
    this.preempts = clock.preempts?.bind(clock);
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
