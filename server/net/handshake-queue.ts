import type { Socket } from 'node:net';
import type { Clock } from '../../src/ports/clock.ts';

/** A handshake blocks the event loop for 1 to 3 ms. */
const HANDSHAKES_PER_ITERATION = 4;

interface Handshake {
  readonly socket: Socket;
  readonly start: () => void;
}

/**
 * Paces TLS handshakes, which arrive in hundreds when another node stops. Only a few start in each event-loop
 * iteration, so that heartbeats and renewals do not wait for all of them.
 *
 * A client that waits too long closes its connection and opens another. Its handshake is skipped. Otherwise a node that
 * has once fallen behind would only ever answer clients that have left, and would not recover.
 */
export class HandshakeQueue {
  readonly #clock: Clock;
  /** These wait for one more iteration, since libuv reports the end of a connection only after its data. */
  readonly #arrived: Handshake[] = [];
  readonly #waiting: Handshake[] = [];
  #isScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Never calls `start` if the connection ends first. */
  add(socket: Socket, start: () => void): void {
    this.#arrived.push({ socket, start });
    if (!this.#isScheduled) this.#clock.soon(this.#afterIteration);
    this.#isScheduled = true;
  }

  readonly #afterIteration = (): void => {
    for (let started = 0; started < HANDSHAKES_PER_ITERATION;) {
      const handshake = this.#waiting.shift();
      if (handshake === undefined) break;
      if (!handshake.socket.readable) continue;
      handshake.start();
      started += 1;
    }
    for (const handshake of this.#arrived.splice(0)) this.#waiting.push(handshake);
    this.#isScheduled = this.#waiting.length > 0;
    if (this.#isScheduled) this.#clock.soon(this.#afterIteration);
  };
}
