/*
 * A request that is cancelled, times out or loses its connection is no longer charged to any account. But it may live on,
 * in a queue or in work that cannot be interrupted, and its client can send the next one at once.
 */
import { makeRoom } from '../document/heap-room.ts';
import type { Account, Ledger } from './ledger.ts';

/** A request keeps this much alive besides its content: its call, and perhaps its connection. */
const OVERHEAD_BYTES = 16_384;
/** An abandoned request counts for one to two periods. */
const PERIOD_MS = 30_000;
/** The heap is not measured until abandoned requests exceed this fraction of the account `requests`. */
const UNMEASURED_RATIO = 1 / 4;
/** A new request must then leave this much room, and at least this fraction of the heap. */
const MIN_ROOM_BYTES = 4_000_000;
const MIN_ROOM_RATIO = 0.02;
/** Large requests need more room, so they are rejected first, and small ones such as renewals go on. */
const ROOM_PER_REQUEST_BYTE = 4;

/** Nothing tells when these requests are freed, so after many of them the measured heap decides on new ones. */
export class AbandonedRequests {
  readonly #requests: Account;
  readonly #minRoomBytes: number;
  #bytes = 0;
  #previousPeriodBytes = 0;
  #periodMs = 0;

  constructor({ accounts, heap }: Ledger) {
    this.#requests = accounts.requests;
    this.#minRoomBytes = Math.max(MIN_ROOM_BYTES, MIN_ROOM_RATIO * heap.capacityBytes);
  }

  add(requestBytes: number): void {
    this.#bytes += OVERHEAD_BYTES + requestBytes;
  }

  /** Whether the heap has room for a new request of this size. */
  leaveRoomFor(requestBytes: number): boolean {
    if (this.#bytes + this.#previousPeriodBytes <= UNMEASURED_RATIO * this.#requests.maxBytes) return true;
    return makeRoom(this.#minRoomBytes + ROOM_PER_REQUEST_BYTE * requestBytes);
  }

  sweep(intervalMs: number): void {
    this.#periodMs += intervalMs;
    if (this.#periodMs < PERIOD_MS) return;
    this.#previousPeriodBytes = this.#bytes;
    this.#bytes = 0;
    this.#periodMs = 0;
  }
}
