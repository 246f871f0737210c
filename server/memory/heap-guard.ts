/*
 * The accounts hold estimates, and some work can always start: a connection's first call, the next step of a lock, a
 * request that a follower forwards. Thousands of those can fill a heap, so the heap itself has the last word.
 */

import { hasRoom } from '../../src/ports/room.ts';
import { failure } from '../../src/wire/errors.ts';

export const HEAP_FULL_OF_REQUESTS = failure(
  'BUSY',
  'pending requests fill the memory of this node; try again later',
);

/** Watches, streams and locks are `lasting`. Renewals and diagnosis are `urgent`, and end only with their connection. */
export type WorkKind = 'lasting' | 'brief' | 'urgent';

/** Lasting work leaves this fraction of the heap, so that the requests that end it find room, and no client is closed. */
const SPARE_RATIO = 1 / 64;
const MAX_SPARE_BYTES = 64 * 1_048_576;
/** Reading the size of the heap costs a good part of what a small request does. */
const ADMISSIONS_PER_CHECK = 32;

/** Rejects further work while a crowd of requests leaves the heap no room. */
export class HeapGuard {
  readonly spareBytes: number;
  /** Without a crowd, the heap is short for another reason, and a request may be the remedy. */
  readonly #isCrowded: () => boolean;
  /** What the pending requests have yet to allocate. */
  readonly #growthBytes: () => number;
  /** How many more requests are admitted without a look at the heap. */
  #uncheckedCount = 0;

  constructor(heapBytes: number, isCrowded: () => boolean, growthBytes: () => number = () => 0) {
    this.spareBytes = Math.min(SPARE_RATIO * heapBytes, MAX_SPARE_BYTES);
    this.#isCrowded = isCrowded;
    this.#growthBytes = growthBytes;
  }

  /** Returns whether more work may start. */
  admit(kind: WorkKind): boolean {
    if (kind === 'urgent' || !this.#isCrowded()) return true;
    if (this.#uncheckedCount > 0) this.#uncheckedCount -= 1;
    else if (hasRoom(this.#growthBytes() + this.spareBytes)) this.#uncheckedCount = ADMISSIONS_PER_CHECK - 1;
    else return kind === 'brief' && hasRoom(this.#growthBytes());
    return true;
  }

  /** Makes the next admission look at the heap. */
  reset(): void {
    this.#uncheckedCount = 0;
  }
}
