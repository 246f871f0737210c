/*
 * Backpressure for large replies. A request reserves the estimated size of its reply before it is executed, and
 * releases it once the reply is sent. It waits while its connection or the node has too much reserved, so replies are
 * built only as fast as clients read them. Estimates can be wrong, so the `replies` account has the hard limit.
 */
import type { Clock } from '../../src/ports/clock.ts';

/** Replies below this size need no reservation, since the limits on pending requests bound their total. */
export const LARGE_REPLY_BYTES = 4_096;
/** The maximum bytes that one connection may reserve. The cap is lower if the account is small. */
const MAX_RESERVED_BYTES_PER_CONNECTION = 4_194_304;
/** A reply up to this size is "ordinary". Such replies have headroom, so a slowly read huge one cannot block them. */
const MAX_ORDINARY_REPLY_BYTES = 4_194_304;
/** The fraction of the limit that ordinary replies can always reserve, even if huge ones have taken all of it. */
const HEADROOM_RATIO = 0.25;

/** Frees a reservation, or stops waiting for it. Only the first call has an effect. */
export type Release = () => void;

/** The reservations of all connections of a node. */
export class ReplyReservations {
  readonly maxConnectionBytes: number;
  readonly #maxBytes: number;
  readonly #clock: Clock;
  /** The connections whose next request waits for the node-wide limit rather than their own, longest waiting first. */
  readonly #waiting = new Set<ReplyQueue>();
  #bytes = 0;
  /** The part of `#bytes` that is for ordinary replies. */
  #ordinaryBytes = 0;
  #isNewestNext = true;
  #isScheduled = false;

  /** Uses half of the account, leaving the rest for notifications, small replies and underestimates. */
  constructor(accountBytes: number, clock: Clock) {
    this.#clock = clock;
    this.#maxBytes = accountBytes / 2;
    this.maxConnectionBytes = Math.min(MAX_RESERVED_BYTES_PER_CONNECTION, this.#maxBytes / 8);
  }

  /** Whether requests wait for memory that other connections hold. */
  get isContended(): boolean {
    return this.#waiting.size > 0 && this.#bytes >= this.#maxBytes;
  }

  /** Whether these bytes fit, and no other connection is waiting. */
  isAvailable(bytes: number): boolean {
    return this.#fits(bytes) && this.#waiting.size === 0;
  }

  #fits(bytes: number): boolean {
    if (this.#bytes < this.#maxBytes) return true;
    return bytes <= MAX_ORDINARY_REPLY_BYTES && this.#ordinaryBytes < this.#maxBytes * HEADROOM_RATIO;
  }

  /** Adds one reservation. `bytes` is negative for its release. */
  add(bytes: number): void {
    this.#bytes += bytes;
    if (Math.abs(bytes) <= MAX_ORDINARY_REPLY_BYTES) this.#ordinaryBytes += bytes;
  }

  /** Called when the reservations of a connection have changed. */
  update(queue: ReplyQueue): void {
    if (queue.nextBytes === undefined) this.#waiting.delete(queue);
    else this.#waiting.add(queue);
    if (this.#isScheduled || this.#waiting.size === 0) return;
    this.#isScheduled = true;
    this.#clock.soon(this.#startWaiting);
  }

  /**
   * Starts at most one request of each connection per event-loop iteration. It serves the oldest and the newest
   * alternately, so that no request starves, and a new client need not wait for a thousand stalled ones to time out.
   */
  readonly #startWaiting = (): void => {
    this.#isScheduled = false;
    const queues = [...this.#waiting];
    for (let oldest = 0, newest = queues.length - 1; oldest <= newest && this.#fits(0);) {
      const queue = queues[this.#isNewestNext ? newest-- : oldest++];
      if (queue?.nextBytes === undefined || !this.#fits(queue.nextBytes)) continue;
      this.#isNewestNext = !this.#isNewestNext;
      this.#waiting.delete(queue);
      queue.startNext();
    }
  };
}

interface Reservation {
  readonly bytes: number;
  readonly start: () => void;
}

/** The reservations of one connection. They are granted in the order of their requests. */
export class ReplyQueue {
  readonly #node: ReplyReservations;
  readonly #isMultiplexed: boolean;
  readonly #waiting = new Set<Reservation>();
  readonly #granted = new Set<Reservation>();
  #bytes = 0;

  constructor(node: ReplyReservations, isMultiplexed: boolean) {
    this.#node = node;
    this.#isMultiplexed = isMultiplexed;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** The size of the first waiting reservation; undefined if there is none, or the connection is at its cap. */
  get nextBytes(): number | undefined {
    if (this.#waiting.size === 0 || !this.#isBelowCap) return undefined;
    const [next] = this.#waiting;
    return next?.bytes;
  }

  get #isBelowCap(): boolean {
    const { maxConnectionBytes } = this.#node;
    if (this.#bytes < maxConnectionBytes) return true;
    // The oldest reply of a multiplexed connection is exempt, so that one slow stream cannot stall the others.
    const [oldest] = this.#granted;
    return this.#isMultiplexed && this.#bytes - (oldest?.bytes ?? 0) < maxConnectionBytes;
  }

  reserve(bytes: number, start: (release: Release) => void): Release {
    const release = (): void => this.#release(reservation);
    const reservation = { bytes, start: () => start(release) };
    if (this.#waiting.size === 0 && this.#isBelowCap && this.#node.isAvailable(bytes))
      this.#grant(reservation);
    else {
      this.#waiting.add(reservation);
      this.#node.update(this);
    }
    return release;
  }

  startNext(): void {
    const [next] = this.#waiting;
    if (next === undefined) return;
    this.#waiting.delete(next);
    this.#grant(next);
    this.#node.update(this);
  }

  #grant(reservation: Reservation): void {
    this.#granted.add(reservation);
    this.#bytes += reservation.bytes;
    this.#node.add(reservation.bytes);
    reservation.start();
  }

  #release(reservation: Reservation): void {
    this.#waiting.delete(reservation);
    if (this.#granted.delete(reservation)) {
      this.#bytes -= reservation.bytes;
      this.#node.add(-reservation.bytes);
    }
    this.#node.update(this);
  }

  close(): void {
    for (const reservation of [...this.#waiting, ...this.#granted]) this.#release(reservation);
  }
}
