/*
 * The accounts hold estimates, and some work can always start: a connection's first call, the next step of a lock, a
 * request that a follower forwards. Thousands of those can fill a small heap, so the heap itself has the last word.
 */
import { hasFreeHeapForObjects, MIN_FREE_BYTES } from '../document/heap-room.ts';
import type { Clock } from '../ports/clock.ts';
import { failure } from '../wire/errors.ts';

export const HEAP_FULL_OF_REQUESTS = failure(
  'BUSY',
  'pending requests fill the memory of this node; try again later',
);

/** The free heap that work needs. What may last is rejected first, so that the requests that end it still find room. */
export const FREE_BYTES_FOR = {
  lasting: MIN_FREE_BYTES,
  brief: 6_000_000,
  urgent: 4_000_000,
  input: 3_000_000,
} as const;

/** `input` is the parsing of a request, and the reply that rejects it. */
export type WorkKind = keyof typeof FREE_BYTES_FOR;

/** Reading the size of the heap costs a good part of what a small request does. */
const ADMISSIONS_PER_CHECK = 32;
/** How long a shortage is remembered. Otherwise the garbage of the rejections would keep the node collecting it. */
const SHORTAGE_MS = 500;

/** Rejects further work while a crowd of requests leaves the heap nearly exhausted. */
export class HeapGuard {
  readonly #clock: Clock;
  /** Without a crowd, the heap is short for another reason, and a request may be the remedy. */
  readonly #isCrowded: () => boolean;
  /** The further room that work must leave. */
  readonly #marginBytes: (kind: WorkKind) => number;
  /** How many more requests are admitted without a look at the heap. */
  #uncheckedCount = 0;
  /** The last check that failed. */
  #shortage: { readonly bytes: number; readonly until: number } | undefined;

  constructor(clock: Clock, isCrowded: () => boolean, marginBytes: (kind: WorkKind) => number) {
    this.#clock = clock;
    this.#isCrowded = isCrowded;
    this.#marginBytes = marginBytes;
  }

  /** Returns whether more work may start. */
  admit(kind: WorkKind): boolean {
    if (!this.#isCrowded()) return true;
    if (this.#uncheckedCount > 0) this.#uncheckedCount -= 1;
    else if (this.hasFree(FREE_BYTES_FOR.lasting + this.#marginBytes('lasting')))
      this.#uncheckedCount = ADMISSIONS_PER_CHECK - 1;
    else return this.hasFree(FREE_BYTES_FOR[kind] + this.#marginBytes(kind));
    return true;
  }

  /** Returns whether this much of the heap is free, and may collect garbage to find out. */
  hasFree(bytes: number): boolean {
    const shortage = this.#shortage;
    if (shortage !== undefined && bytes >= shortage.bytes && this.#clock.now() < shortage.until) return false;
    if (hasFreeHeapForObjects(bytes)) return true;
    this.#shortage = { bytes, until: this.#clock.now() + SHORTAGE_MS };
    return false;
  }
}
