/*
 * Backpressure for large replies. A request reserves the estimated size of its reply before it is executed, and
 * releases it once the reply is sent. It waits while its connection or the node has too much reserved, so replies are
 * built only as fast as clients read them. Estimates can be wrong, so `ReplyBacklog` enforces the hard limit.
 */

import type { Socket } from 'node:net';
import type { Clock } from '../ports/clock.ts';
import type { Recipient, ReplyBacklog } from './output.ts';

/** Replies below this size need no reservation, since the limits on pending requests bound their total. */
export const LARGE_REPLY_BYTES = 4_096;
/** The maximum bytes that one connection may reserve. The cap is lower if the node's budget is small. */
const MAX_RESERVED_BYTES_PER_CONNECTION = 4_194_304;
/** Replies up to this size can use the headroom, so that a slow reader of a huge reply does not block them. */
const MAX_ORDINARY_REPLY_BYTES = 4_194_304;
/** The fraction of the budget that ordinary replies can always reserve, even if huge ones have taken all of it. */
const HEADROOM_RATIO = 0.25;

/** Frees a reservation, or stops waiting for it. Only the first call has an effect. */
export type Release = () => void;

/** The reservations of all connections of a server. */
export class ReplyBudget {
  readonly maxConnectionBytes: number;
  readonly #maxBytes: number;
  readonly #backlog: ReplyBacklog;
  readonly #clock: Clock;
  readonly #queuesWithReservations = new Set<ReplyQueue>();
  /** The connections whose next request waits only for this budget. */
  readonly #waiting: ReplyQueue[] = [];
  #reservedBytes = 0;
  /** The part of `#reservedBytes` that is for ordinary replies. */
  #ordinaryBytes = 0;
  #servedNewestLast = false;
  #isScheduled = false;

  /** Uses half of the backlog limit, leaving the rest for notifications, small replies and underestimates. */
  constructor(backlog: ReplyBacklog, clock: Clock) {
    this.#clock = clock;
    this.#backlog = backlog;
    this.#maxBytes = backlog.maxBytes / 2;
    this.maxConnectionBytes = Math.min(MAX_RESERVED_BYTES_PER_CONNECTION, this.#maxBytes / 8);
  }

  /** Whether these bytes fit in the budget, and no other connection is waiting. */
  isAvailable(bytes: number): boolean {
    return this.#hasCapacityFor(bytes) && this.#waiting.length === 0;
  }

  #hasCapacityFor(bytes: number): boolean {
    if (this.#reservedBytes < this.#maxBytes) return true;
    return bytes <= MAX_ORDINARY_REPLY_BYTES && this.#ordinaryBytes < this.#maxBytes * HEADROOM_RATIO;
  }

  /** Adds one reservation of a connection. `bytes` is negative for its release. */
  add(queue: ReplyQueue, bytes: number): void {
    this.#reservedBytes += bytes;
    if (Math.abs(bytes) <= MAX_ORDINARY_REPLY_BYTES) this.#ordinaryBytes += bytes;
    if (queue.reserved > 0) this.#queuesWithReservations.add(queue);
    else this.#queuesWithReservations.delete(queue);
    if (bytes < 0) this.#schedule();
  }

  /** Queues a connection. Its `startNext` is called once the budget admits its next reservation. */
  enqueue(queue: ReplyQueue): void {
    this.#waiting.push(queue);
    this.#schedule();
  }

  /** While requests are waiting, disconnects stalled clients that hold reservations. */
  sweep(): void {
    if (this.#waiting.length === 0 || this.#reservedBytes < this.#maxBytes) return;
    for (const { recipient } of this.#queuesWithReservations)
      if (this.#backlog.isStalled(recipient)) recipient.disconnectSlowClient();
    // Reschedule, since a cancelled huge request may have been blocking an ordinary one.
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.length === 0) return;
    this.#isScheduled = true;
    this.#clock.soon(this.#startWaiting);
  }

  /**
   * Serves the oldest and the newest waiting connection alternately, so that no request starves, and a new client need
   * not wait for a thousand stalled clients to time out.
   */
  readonly #startWaiting = (): void => {
    // Connections rejoin only after this loop, so that each starts at most one request per event-loop iteration.
    const requeued: ReplyQueue[] = [];
    const fits = (queue: ReplyQueue) => this.#hasCapacityFor(queue.nextBytes);
    while (this.#hasCapacityFor(0)) {
      const index = this.#servedNewestLast
        ? this.#waiting.findIndex(fits)
        : this.#waiting.findLastIndex(fits);
      if (index === -1) break;
      this.#servedNewestLast = !this.#servedNewestLast;
      const [queue] = this.#waiting.splice(index, 1);
      if (queue !== undefined) requeued.push(queue);
      queue?.startNext();
    }
    this.#isScheduled = false;
    for (const queue of requeued) queue.rejoin();
  };
}

interface Reservation {
  readonly bytes: number;
  readonly start: () => void;
}

/** The reservations of one connection. They are granted in the order of their requests. */
export class ReplyQueue {
  readonly recipient: Recipient;
  readonly #budget: ReplyBudget;
  readonly #waiting = new Set<Reservation>();
  readonly #granted = new Set<Reservation>();
  #reservedBytes = 0;
  /** True from `ReplyBudget.enqueue` until `rejoin`. */
  #isEnqueued = false;
  #isClosed = false;
  readonly #isMultiplexed: boolean;

  /** `isMultiplexed`: whether the client can read the replies in any order, as in HTTP/2. */
  constructor(budget: ReplyBudget, recipient: Recipient, socket: Socket, isMultiplexed = false) {
    this.#isMultiplexed = isMultiplexed;
    this.#budget = budget;
    this.recipient = recipient;
    this.#isClosed = socket.destroyed;
    socket.once('close', () => this.#close());
  }

  get reserved(): number {
    return this.#reservedBytes;
  }

  /** The size of the first waiting reservation; 0 if there is none. */
  get nextBytes(): number {
    const [next] = this.#waiting;
    return next?.bytes ?? 0;
  }

  /** Calls `start` once the bytes are reserved, possibly synchronously, unless the connection closes first. */
  reserve(bytes: number, start: (release: Release) => void): Release {
    const release = () => this.#release(reservation);
    const reservation = { bytes, start: () => start(release) };
    if (this.#isClosed) return release;
    if (this.#waiting.size === 0 && this.#isBelowConnectionCap && this.#budget.isAvailable(bytes))
      this.#grant(reservation);
    else {
      this.#waiting.add(reservation);
      this.#enqueue();
    }
    return release;
  }

  startNext(): void {
    const [next] = this.#waiting;
    if (next === undefined) return;
    this.#waiting.delete(next);
    this.#grant(next);
  }

  /** Re-enters the budget's queue if more reservations are waiting. */
  rejoin(): void {
    this.#isEnqueued = false;
    this.#enqueue();
  }

  get #isBelowConnectionCap(): boolean {
    const { maxConnectionBytes } = this.#budget;
    if (this.#reservedBytes < maxConnectionBytes) return true;
    // The oldest reply of a multiplexed connection is exempt, so that one slow stream cannot stall the others.
    const [oldest] = this.#granted;
    return this.#isMultiplexed && this.#reservedBytes - (oldest?.bytes ?? 0) < maxConnectionBytes;
  }

  #enqueue(): void {
    if (this.#isEnqueued || this.#waiting.size === 0 || !this.#isBelowConnectionCap) return;
    this.#isEnqueued = true;
    this.#budget.enqueue(this);
  }

  #grant(reservation: Reservation): void {
    this.#granted.add(reservation);
    this.#reservedBytes += reservation.bytes;
    this.#budget.add(this, reservation.bytes);
    reservation.start();
  }

  #release(reservation: Reservation): void {
    this.#waiting.delete(reservation);
    if (!this.#granted.delete(reservation)) return;
    this.#reservedBytes -= reservation.bytes;
    this.#budget.add(this, -reservation.bytes);
    this.#enqueue();
  }

  #close(): void {
    this.#isClosed = true;
    this.#waiting.clear();
    for (const reservation of this.#granted) this.#release(reservation);
  }
}

/** Calls `done` when everything written to the socket so far has left this process, or never will. */
export function afterWrites(socket: Socket, done: () => void): void {
  if (socket.writableLength === 0 || !socket.writable) done();
  else socket.write('', done);
}
