import type { Socket } from 'node:net';
import type { Clock } from '../../src/ports/clock.ts';

/** The longest that a connection waits for others to join its batch, checked after each event-loop iteration. */
const MAX_WAIT_MS = 10;

/**
 * Holds new connections back while more keep arriving, and then starts reading them together. libuv accepts one
 * connection per event-loop iteration. When thousands of clients connect at once, their first reads would otherwise
 * arrive one by one, and each would need a ReadIndex round of its own.
 */
export class AcceptBatch {
  readonly #clock: Clock;
  readonly #waiting: (() => void)[] = [];
  #startedAt = 0;
  #hasGrown = false;
  #isScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#waiting.length;
  }

  /** The socket must be paused, so that it has no events before it is admitted. */
  add(socket: Socket, admit: (socket: Socket) => void): void {
    if (this.size === 0) this.#startedAt = this.#clock.now();
    this.#waiting.push(() => admit(socket.resume()));
    this.#hasGrown = true;
    if (!this.#isScheduled) this.#clock.soon(this.#afterIteration);
    this.#isScheduled = true;
  }

  readonly #afterIteration = (): void => {
    this.#isScheduled = this.#hasGrown && this.#clock.now() - this.#startedAt < MAX_WAIT_MS;
    this.#hasGrown = false;
    if (this.#isScheduled) this.#clock.soon(this.#afterIteration);
    else this.admitAll();
  };

  admitAll(): void {
    for (const admit of this.#waiting.splice(0)) admit();
  }
}
