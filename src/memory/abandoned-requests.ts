/*
 * A request that is cancelled, times out or loses its connection leaves its accounts at once. But it may live on, in a
 * queue or in work that cannot be interrupted, and its client can send the next one meanwhile.
 */
import { makeRoom } from '../document/heap-room.ts';
import { failure } from '../wire/errors.ts';
import { FULL_MEMORY_RATIO } from '../wire/limits.ts';
import type { Ledger } from './ledger.ts';

export const TOO_MANY_ABANDONED = failure(
  'BUSY',
  'requests that were cancelled or have timed out still fill the memory of this node; try again later',
);

/** What an abandoned call or connection keeps alive besides its requests. */
export const ABANDONED_CALL_BYTES = 8_192;
/** The total decays, so that occasional cancellations never cause a measurement. */
const HALF_LIFE_MS = 30_000;
/** What a heap holds beyond its accounts once all modules are loaded. */
const RUNTIME_BYTES = 20_000_000;
/** Below this much free heap, even an urgent request is rejected. */
const MIN_FREE_BYTES = 8_000_000;
/** While requests are rejected, measurements are this far apart, or the retries would keep the node collecting garbage. */
const MEASUREMENT_INTERVAL_MS = 500;
/** A heap that stays full for this long has another cause, which rejections do not cure. */
const MAX_REJECTION_MS = 60_000;

/**
 * Nothing tells when abandoned requests are freed. So each time that they add up to half of the account `requests`, the
 * heap is measured, and new requests are rejected while it holds too much.
 */
export class AbandonedRequests {
  readonly #ledger: Ledger;
  /** The total since the last measurement. */
  #bytes = 0;
  /** Set while requests are rejected. */
  #rejection: { elapsedMs: number; measuredAtMs: number } | undefined;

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
    if (this.#rejection === undefined) return true;
    // `makeRoom` asks for twice its argument.
    return isUrgent && makeRoom(MIN_FREE_BYTES / 2);
  }

  get #isMeasurementDue(): boolean {
    const rejection = this.#rejection;
    if (rejection === undefined) return this.#bytes > this.#ledger.accounts.requests.maxBytes / 2;
    return rejection.elapsedMs - rejection.measuredAtMs >= MEASUREMENT_INTERVAL_MS;
  }

  #measure(): void {
    this.#bytes = 0;
    const { elapsedMs = 0 } = this.#rejection ?? {};
    const isFull = this.#ledger.heap.exceedsNow?.(this.#maxUsedBytes) === true;
    this.#rejection = isFull ? { elapsedMs, measuredAtMs: elapsedMs } : undefined;
  }

  /**
   * Abandoned requests may take as much as pending ones, half of it before the next measurement. They may also take what
   * the data leaves unused, but never the reserve for removals.
   */
  get #maxUsedBytes(): number {
    const { accounts, heap, chargedBytes } = this.#ledger;
    const withShareBytes = chargedBytes + RUNTIME_BYTES + accounts.requests.maxBytes / 2;
    const dataLimitBytes = FULL_MEMORY_RATIO * heap.capacityBytes - accounts.removals.bytes;
    return Math.min(Math.max(withShareBytes, dataLimitBytes), heap.capacityBytes - MIN_FREE_BYTES);
  }

  sweep(intervalMs: number): void {
    this.#bytes *= 0.5 ** (intervalMs / HALF_LIFE_MS);
    if (this.#rejection === undefined) return;
    this.#rejection.elapsedMs += intervalMs;
    if (this.#rejection.elapsedMs >= MAX_REJECTION_MS) this.#rejection = undefined;
  }
}
