/*
 * A request that is cancelled, times out or loses its connection is no longer charged to any account. But it may live on,
 * in a queue or in work that cannot be interrupted, and its client can send the next one at once.
 */
import { makeRoom } from '../document/heap-room.ts';
import { failure } from '../wire/errors.ts';
import type { Ledger } from './ledger.ts';

export const TOO_MANY_ABANDONED = failure(
  'BUSY',
  'requests that were cancelled or have timed out still fill the memory of this node; try again later',
);

/** What an abandoned call or connection keeps alive besides its requests. */
export const ABANDONED_CALL_BYTES = 16_384;
/** An abandoned request counts for one to two periods. */
const PERIOD_MS = 30_000;
/** The heap is not measured until abandoned requests exceed this fraction of the account `requests`. */
const UNMEASURED_RATIO = 1 / 2;
/** Beyond its accounts, the heap may hold the runtime, and as much for abandoned requests as for pending ones. */
const RUNTIME_BYTES = 16_000_000;
const ABANDONED_RATIO = 1 / 8;
/** Large requests are rejected first: each byte needs this much more room, up to half of that share. */
const ROOM_PER_REQUEST_BYTE = 8;
/** Below this much free heap, even a renewal is rejected. */
const MIN_FREE_BYTES = 8_000_000;
/** A rejection also applies to larger requests for this long, or their retries would keep the node collecting garbage. */
const REJECTION_MS = 500;

/** Nothing tells when these requests are freed, so after many of them the measured heap decides on new ones. */
export class AbandonedRequests {
  readonly #ledger: Ledger;
  #bytes = 0;
  #previousPeriodBytes = 0;
  #periodStartedAt = 0;
  #elapsedMs = 0;
  #rejection: { readonly requestBytes: number; readonly until: number } | undefined;

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
  }

  add(bytes: number): void {
    this.#bytes += bytes;
  }

  /**
   * Returns whether the heap has room for a new request, and may collect garbage to find out. An urgent request, such as
   * a renewal, may use the room that is set aside for other work.
   */
  makeRoomFor(requestBytes: number, isUrgent: boolean): boolean {
    const { accounts, heap } = this.#ledger;
    const isUnmeasured =
      this.#bytes + this.#previousPeriodBytes <= UNMEASURED_RATIO * accounts.requests.maxBytes;
    if (isUnmeasured || heap.exceeds === undefined) return true;
    const shareBytes = ABANDONED_RATIO * heap.capacityBytes;
    const ownBytes = Math.min(ROOM_PER_REQUEST_BYTE * requestBytes, shareBytes / 2);
    if (isUrgent) return makeFree(MIN_FREE_BYTES + ownBytes);
    if (this.#rejection !== undefined && requestBytes >= this.#rejection.requestBytes) return false;
    const plannedBytes = this.#ledger.chargedBytes + RUNTIME_BYTES + shareBytes;
    if (makeFree(Math.max(MIN_FREE_BYTES, heap.capacityBytes - plannedBytes) + ownBytes)) return true;
    this.#rejection = { requestBytes, until: this.#elapsedMs + REJECTION_MS };
    return false;
  }

  /** `elapsedMs`: the running time of the node. */
  sweep(elapsedMs: number): void {
    this.#elapsedMs = elapsedMs;
    if (this.#rejection !== undefined && elapsedMs >= this.#rejection.until) this.#rejection = undefined;
    if (elapsedMs - this.#periodStartedAt < PERIOD_MS) return;
    this.#previousPeriodBytes = this.#bytes;
    this.#bytes = 0;
    this.#periodStartedAt = elapsedMs;
  }
}

/** `makeRoom` asks for twice its argument. */
function makeFree(bytes: number): boolean {
  return makeRoom(bytes / 2);
}
