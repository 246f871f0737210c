/*
 * Backpressure for requests with many operations, conditions or lease ids. Decoded, these parts take up to 60 times
 * their bytes, and a follower holds them again once they come back as an entry. So while the pending requests have many
 * parts, further ones stay encoded.
 */

import type { Clock } from '../../src/ports/clock.ts';
import { hasRoom } from '../../src/ports/room.ts';
import { type KeyOp, operationsOf } from '../../src/wire/key-ops.ts';
import type { Request } from '../../src/wire/ops.ts';
import { Account, type Ledger } from './ledger.ts';

/** What a pending operation or condition takes, on this node and once it is forwarded. */
export const PART_BYTES = 128;
/** The lease ids of a renewal are smaller, so this many count as one part. */
const LEASES_PER_PART = 4;
/** The fraction of the limit that the running requests of one multiplexed connection may hold. */
const CONNECTION_RATIO = 1 / 8;
/** As stalled requests fill the heap, connections that hold parts stop first. They leave this much room for others. */
const OTHERS_ROOM_RATIO = 1 / 3;
/** A connection that holds no more than this may decode a small request whatever the others hold. */
const MAX_LIGHT_BYTES = 32 * PART_BYTES;

export interface PartWeights {
  readonly partsPerOperation: number;
  readonly partsPerCondition: number;
}

export function countParts(request: Request, { partsPerOperation, partsPerCondition }: PartWeights): number {
  if (request.op === 'renew') return Math.floor((request.leases?.length ?? 0) / LEASES_PER_PART);
  let parts = partsPerCondition * countConditions(request);
  if (request.op !== 'txn') return parts;
  for (const op of operationsOf(request))
    parts += partsPerOperation + partsPerCondition * countConditions(op);
  return parts;
}

function countConditions(op: Request | KeyOp): number {
  return ('if' in op && op.if?.length) || 0;
}

/** A connection. */
interface Holder {
  /** The parts of its running requests, and the total with the stalled ones. */
  readonly parts: { readonly bytes: number };
  readonly partBytes: number;
}

export function isLight({ partBytes }: Holder): boolean {
  return partBytes <= MAX_LIGHT_BYTES;
}

class PartsAccount extends Account {
  readonly #onRelease: () => void;

  constructor(onRelease: () => void) {
    super(Number.POSITIVE_INFINITY);
    this.#onRelease = onRelease;
  }

  override release(bytes: number): void {
    super.release(bytes);
    if (bytes > 0) this.#onRelease();
  }
}

/** Only decoding tells the parts of a request, so the last one that is decoded may exceed a limit. */
export class DecodedParts {
  /** The parts of the requests that are being executed. */
  readonly running: Account = new PartsAccount(() => this.#schedule());
  /** The parts of those that wait for memory for their replies, which takes as long as other replies go unread. */
  readonly stalled: Account = new PartsAccount(() => this.#schedule());
  readonly #maxBytes: number;
  readonly #log: Account;
  readonly #clock: Clock;
  /** Longest waiting first, each with its connection if that is capped. */
  readonly #waiting = new Map<() => void, Holder | undefined>();
  #isScheduled = false;

  constructor({ requests, log }: Ledger['accounts'], clock: Clock) {
    this.#maxBytes = requests.maxBytes / 2;
    this.#log = log;
    this.#clock = clock;
  }

  /** Whether requests wait because of the stalled ones of other connections. */
  get isContended(): boolean {
    return this.#waiting.size > 0 && this.#areTooManyStalled(OTHERS_ROOM_RATIO);
  }

  /** Whether a request may be decoded at once. A multiplexed connection passes itself. */
  isAvailable(holder?: Holder): boolean {
    return !this.#isScheduled && !this.#isAtLimit && this.#mayHoldMore(holder);
  }

  /** Whether the heap has room to exceed the limit, also for what the other nodes forward meanwhile. */
  hasRoomToExceedLimit(): boolean {
    return hasRoom(4 * this.#maxBytes);
  }

  /**
   * A follower may relay a reply long before it applies the entry, so unapplied entries count too. Applied ones take
   * less than half of the account `log`. They never keep the only request from running.
   */
  get #isAtLimit(): boolean {
    const { bytes } = this.running;
    const unappliedBytes = Math.max(0, this.#log.bytes - this.#log.maxBytes / 2);
    const isFull = bytes > 0 && bytes + unappliedBytes >= this.#maxBytes;
    return isFull || this.#areTooManyStalled(OTHERS_ROOM_RATIO);
  }

  /** Stalled requests count only if the heap has no room for this fraction of the limit. */
  #areTooManyStalled(roomRatio: number): boolean {
    return this.stalled.bytes >= this.#maxBytes && !hasRoom(roomRatio * this.#maxBytes);
  }

  #mayHoldMore(holder: Holder | undefined): boolean {
    if (holder === undefined || holder.partBytes === 0) return true;
    return holder.parts.bytes < CONNECTION_RATIO * this.#maxBytes && !this.#areTooManyStalled(1);
  }

  /** Calls `decode` in its turn, which must charge its parts before it returns. Returns a function that stops waiting. */
  wait(decode: () => void, holder?: Holder): () => void {
    this.#waiting.set(decode, holder);
    return () => this.#waiting.delete(decode);
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.size === 0) return;
    this.#isScheduled = true;
    this.#clock.soon(this.#startWaiting);
  }

  readonly #startWaiting = (): void => {
    this.#isScheduled = false;
    for (const [decode, holder] of [...this.#waiting]) {
      if (!this.#mayHoldMore(holder)) continue;
      if (this.#isAtLimit) return;
      if (this.#waiting.delete(decode)) decode();
    }
  };
}
