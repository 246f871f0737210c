/*
 * Backpressure for requests with many operations and conditions. Decoded, these parts take up to 60 times their bytes,
 * and a follower holds them again once they come back as an entry. So while the pending requests have many parts,
 * further ones stay encoded.
 */
import type { Clock } from '../ports/clock.ts';
import { type KeyOp, operationsOf } from '../wire/key-ops.ts';
import type { Request } from '../wire/ops.ts';
import { Account, type Ledger } from './ledger.ts';

/** What a pending operation or condition takes, on this node and once it is forwarded. */
export const PART_BYTES = 128;
/** The fraction of the limit that one multiplexed connection may hold. */
const CONNECTION_RATIO = 1 / 8;
/** A connection that holds no more than this may decode a small request whatever the others hold. */
const MAX_LIGHT_BYTES = 32 * PART_BYTES;

/** The number of operations and conditions of a request. */
export function countParts(request: Request): number {
  let parts = countConditions(request);
  if (request.op === 'txn') for (const op of operationsOf(request)) parts += 1 + countConditions(op);
  return parts;
}

function countConditions(op: Request | KeyOp): number {
  return ('if' in op && op.if?.length) || 0;
}

/** The parts that one connection holds. */
interface Holding {
  readonly bytes: number;
}

export function isLight({ bytes }: Holding): boolean {
  return bytes <= MAX_LIGHT_BYTES;
}

/** Only decoding tells the parts of a request, so the last one that is decoded may exceed a limit. */
export class DecodedParts extends Account {
  readonly #log: Account;
  readonly #clock: Clock;
  /** Longest waiting first, each with the holding that must be below its cap. */
  readonly #waiting = new Map<() => void, Holding | undefined>();
  #isScheduled = false;

  constructor({ requests, log }: Ledger['accounts'], clock: Clock) {
    super(requests.maxBytes / 2);
    this.#log = log;
    this.#clock = clock;
  }

  /** Whether requests wait for memory that other connections hold. */
  get isContended(): boolean {
    return this.#waiting.size > 0 && this.#isAtLimit;
  }

  /**
   * Whether a request may be decoded at once. A multiplexed connection passes its `holding`, which is capped, since any
   * number of its requests may wait while it reads earlier replies slowly.
   */
  isAvailable(holding?: Holding): boolean {
    return !this.#isScheduled && !this.#isAtLimit && this.#isBelowCap(holding);
  }

  /**
   * A follower may relay a reply long before it applies the entry, so unapplied entries count too. Applied ones take
   * less than half of the account `log`. One request can always be pending.
   */
  get #isAtLimit(): boolean {
    const unappliedBytes = Math.max(0, this.#log.bytes - this.#log.maxBytes / 2);
    return this.bytes > 0 && this.bytes + unappliedBytes >= this.maxBytes;
  }

  #isBelowCap(holding: Holding | undefined): boolean {
    return holding === undefined || holding.bytes < CONNECTION_RATIO * this.maxBytes;
  }

  /** Calls `decode` in its turn, which must charge its parts before it returns. Returns a function that stops waiting. */
  wait(decode: () => void, holding?: Holding): () => void {
    this.#waiting.set(decode, holding);
    return () => this.#waiting.delete(decode);
  }

  override release(bytes: number): void {
    super.release(bytes);
    if (bytes === 0 || this.#isScheduled || this.#waiting.size === 0) return;
    this.#isScheduled = true;
    this.#clock.soon(this.#startWaiting);
  }

  readonly #startWaiting = (): void => {
    this.#isScheduled = false;
    for (const [decode, holding] of [...this.#waiting]) {
      if (this.#isAtLimit) return;
      if (this.#isBelowCap(holding) && this.#waiting.delete(decode)) decode();
    }
  };
}
