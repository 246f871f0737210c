import type { Clock, Timer } from '../../src/ports/clock.ts';

/**
 * Limits how long somebody keeps a place, such as one in the queue of a lock, without being able to use it. A doubt
 * starts with a sign of trouble, and ends with a proof that the work can go on.
 */
export class Doubt {
  readonly limitMs: number;
  readonly #clock: Clock;
  readonly #controller = new AbortController();
  #timer: Timer | undefined;

  constructor(clock: Clock, limitMs: number) {
    this.#clock = clock;
    this.limitMs = limitMs;
  }

  /** Aborted when one doubt has lasted for the limit. */
  get expired(): AbortSignal {
    return this.#controller.signal;
  }

  /** Has no effect during a doubt. */
  start(): void {
    this.#timer ??= this.#clock.after(this.limitMs, () => this.#controller.abort());
  }

  end(): void {
    this.#timer?.stop();
    this.#timer = undefined;
  }
}
