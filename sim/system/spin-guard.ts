/*
 * A loop whose promises all settle at once, such as a retry without a pause, never returns to the event loop. No timer
 * fires then, not even Mocha's, so a test or a seed would hang without a message. Such a loop nearly always reads the
 * clock or draws a random number, which is where this guard ends it.
 */
import { writeSync } from 'node:fs';
import type { Clock } from '../../src/ports/clock.ts';
import { Violation } from '../checks/violation.ts';

export const NO_SPINNING = 'a loop that retries lets time pass';

/** A round is one pass through the queue of microtasks, so any amount of synchronous or parallel work counts as one. */
const MAX_ROUNDS = 100_000;
/** Counting rounds takes a promise each, which ordinary steps are spared. */
const UNCOUNTED_CALLS = 1_000;

/** A process that uses its clock or its random numbers. */
export interface Suspect {
  readonly name: string;
  /** Gets the violation, even if the loop's caller ignores it. */
  readonly onThrow: (error: unknown) => void;
}

export class SpinGuard {
  #calls = 0;
  #rounds = 0;
  #isRoundCounted = false;
  #caught: { readonly suspect: Suspect; readonly violation: Violation } | undefined;

  /** Makes a function throw once a loop spins. */
  wrap<Args extends unknown[], Result>(suspect: Suspect, call: (...args: Args) => Result) {
    return (...args: Args): Result => {
      this.#calls += 1;
      if (this.#calls > UNCOUNTED_CALLS) this.#checkRound(suspect);
      return call(...args);
    };
  }

  wrapClock(suspect: Suspect, clock: Clock): Clock {
    return { ...clock, now: this.wrap(suspect, clock.now), after: this.wrap(suspect, clock.after) };
  }

  /** The event loop has had its turn. Reports the loop that has spun before it, if any. */
  recordTurn(): void {
    const caught = this.#caught;
    this.#calls = 0;
    this.#rounds = 0;
    this.#caught = undefined;
    caught?.suspect.onThrow(caught.violation);
  }

  #checkRound(suspect: Suspect): void {
    if (!this.#isRoundCounted) {
      this.#isRoundCounted = true;
      this.#rounds += 1;
      void Promise.resolve().then(() => {
        this.#isRoundCounted = false;
      });
    }
    if (this.#rounds <= MAX_ROUNDS) return;
    const details = `${suspect.name} has gone on for ${MAX_ROUNDS} rounds of promises without waiting for an event`;
    this.#caught ??= { suspect, violation: new Violation(NO_SPINNING, details) };
    if (suspect.name !== this.#caught.suspect.name) return;
    if (this.#rounds <= 2 * MAX_ROUNDS) throw this.#caught.violation;
    // The loop swallows exceptions, so nothing else can end it.
    writeSync(2, `${this.#caught.violation.stack}\n`);
    process.exit(1);
  }
}
