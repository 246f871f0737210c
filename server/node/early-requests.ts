import type { Clock, Timer } from '../../src/ports/clock.ts';
import { leaderWaitDeadline } from '../replica/cluster/leadership.ts';

/**
 * Holds requests that reach a node before it has joined a cluster. They wait as long as they would for a leader, so
 * that a new cluster can be used as soon as its nodes are listening.
 */
export class EarlyRequests {
  readonly #clock: Clock;
  readonly #leaderTimeoutMs: number;
  /** The continuations of the waiting requests, in arrival order. */
  readonly #waiting = new Map<() => void, Timer>();

  constructor(clock: Clock, leaderTimeoutMs: number) {
    this.#clock = clock;
    this.#leaderTimeoutMs = leaderTimeoutMs;
  }

  /** Calls `proceed` when the requests are released, or when this one has waited long enough. */
  wait(deadline: number, proceed: () => void): void {
    const now = this.#clock.now();
    const remainingMs = leaderWaitDeadline(deadline, now, this.#leaderTimeoutMs) - now;
    const resume = () => {
      this.#waiting.delete(resume);
      proceed();
    };
    this.#waiting.set(resume, this.#clock.after(Math.max(0, remainingMs), resume));
  }

  /** Lets all waiting requests proceed, because this node has joined a cluster or will not join one soon. */
  release(): void {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const [resume, timer] of waiting) {
      timer.stop();
      resume();
    }
  }
}
