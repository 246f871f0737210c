/*
 * A request that is cancelled, times out or loses its connection leaves its accounts at once. But it may live on, in a
 * queue or in work that cannot be interrupted, and its client can send the next one meanwhile.
 */
import { hasFreeHeap, MIN_FREE_BYTES } from '../document/heap-room.ts';
import type { Heap } from '../ports/memory.ts';
import { failure } from '../wire/errors.ts';
import { FULL_MEMORY_RATIO } from '../wire/limits.ts';
import { MAX_IDLE_RUNTIME_BYTES } from './sizes.ts';

export const TOO_MANY_ABANDONED = failure(
  'BUSY',
  'requests that were cancelled or have timed out still fill the memory of this node; try again later',
);

/** What an abandoned call or connection keeps alive besides its requests. */
export const ABANDONED_CALL_BYTES = 8_192;
/** The total decays, so that occasional cancellations never cause a measurement. */
const HALF_LIFE_MS = 30_000;
/** While requests are rejected, measurements are this far apart, or the retries would keep the node collecting garbage. */
const MEASUREMENT_INTERVAL_MS = 500;
/** A heap that stays full for this long has another cause, which rejections do not cure. */
const MAX_REJECTION_MS = 60_000;
/** By then, a snapshot has been loaded, and the accounts show it. */
const SNAPSHOT_RESERVATION_MS = 60_000;

/** The part of the `Ledger` that decides how much room there is. */
interface Ledger {
  readonly heap: Heap;
  readonly chargedBytes: number;
  readonly accounts: { readonly requests: { maxBytes: number }; readonly removals: { bytes: number } };
}

/**
 * Nothing tells when abandoned requests are freed. So each time that they add up to half of the account `requests`, the
 * heap is measured, and new requests are rejected while it holds too much.
 */
export class AbandonedRequests {
  readonly #ledger: Ledger;
  /** The running time of the node. */
  #now = 0;
  /** The total since the last measurement. */
  #bytes = 0;
  #measuredAt = Number.NEGATIVE_INFINITY;
  /** Set while requests are rejected. */
  #rejectingSince: number | undefined;
  #snapshot: { readonly bytes: number; readonly until: number } | undefined;

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
  }

  add(bytes: number): void {
    this.#bytes += bytes;
  }

  /**
   * Returns whether a new request may start, and may collect garbage to find out. An urgent one, such as a renewal, may
   * use the room that is set aside for other work.
   */
  admit(isUrgent: boolean): boolean {
    if (this.#isMeasurementDue) this.#measure();
    if (this.#rejectingSince === undefined) return true;
    return isUrgent && hasFreeHeap(MIN_FREE_BYTES);
  }

  /** Takes back the room that a snapshot needs. Returns false while abandoned requests still use it. */
  makeRoomForSnapshot(bytes: number): boolean {
    const isNew = this.#snapshot?.bytes !== bytes;
    this.#snapshot = { bytes, until: this.#now + SNAPSHOT_RESERVATION_MS };
    const wasMeasuredRecently = this.#now - this.#measuredAt < 2 * HALF_LIFE_MS;
    if (isNew && wasMeasuredRecently) this.#measure();
    return this.admit(false);
  }

  get #isMeasurementDue(): boolean {
    if (this.#rejectingSince === undefined) return this.#bytes > this.#ledger.accounts.requests.maxBytes / 2;
    if (this.#now - this.#measuredAt >= MEASUREMENT_INTERVAL_MS) return true;
    // If another collection has freed the requests, the measurement needs none.
    return (this.#ledger.heap.occupiedBytes?.() ?? Number.POSITIVE_INFINITY) <= this.#maxUsedBytes;
  }

  #measure(): void {
    this.#bytes = 0;
    this.#measuredAt = this.#now;
    const isFull = this.#ledger.heap.exceedsNow?.(this.#maxUsedBytes) === true;
    this.#rejectingSince = isFull ? (this.#rejectingSince ?? this.#now) : undefined;
  }

  /**
   * Abandoned requests may take as much as pending ones, half of it before the next measurement. They may also take what
   * the data leaves unused, but not what is reserved for removals or for a snapshot.
   */
  get #maxUsedBytes(): number {
    const { accounts, heap, chargedBytes } = this.#ledger;
    const accountLimitBytes = chargedBytes + MAX_IDLE_RUNTIME_BYTES + accounts.requests.maxBytes / 2;
    const reservedBytes = accounts.removals.bytes + (this.#snapshot?.bytes ?? 0);
    const dataLimitBytes = FULL_MEMORY_RATIO * heap.capacityBytes - reservedBytes;
    return Math.min(Math.max(accountLimitBytes, dataLimitBytes), heap.capacityBytes - MIN_FREE_BYTES);
  }

  sweep(intervalMs: number): void {
    this.#now += intervalMs;
    this.#bytes *= 0.5 ** (intervalMs / HALF_LIFE_MS);
    if (this.#now - (this.#rejectingSince ?? this.#now) >= MAX_REJECTION_MS) this.#rejectingSince = undefined;
    if (this.#snapshot !== undefined && this.#now >= this.#snapshot.until) this.#snapshot = undefined;
  }
}
