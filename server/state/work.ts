import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import { MAX_SCANNED_KEYS } from '../../src/wire/limits.ts';
import { type Rejection, rejection } from '../../src/wire/rejection.ts';

/**
 * A long operation that yields about once a millisecond, so that the node can handle other requests meanwhile (see
 * `replica/scheduler.ts`). Whoever runs it ignores the values that it yields.
 */
export type Work<Result> = Generator<unknown, Result, void>;

/** Runs all steps synchronously. Use it only for short work, or where blocking the event loop is harmless. */
export function runToCompletion<Result>(work: Work<Result>): Result {
  for (;;) {
    const { done, value } = work.next();
    if (done === true) return value;
  }
}

/** Characters of stored values that a transaction may sort, compare or hash in total. */
export const MAX_VALUE_CHARACTERS = 2 ** 32;

/** Decoding a value to its bytes costs about this many times as much as comparing it. */
export const DECODE_TO_COMPARE_COST_RATIO = 8;

/** Comparing this many characters takes about as long as visiting a key. */
const CHARACTERS_PER_KEY_VISIT = 2_048;

/**
 * Counts the work of one request, to divide it into steps and to bound it. The charges depend only on the request and
 * the state, never on timing or implementation details, so all nodes and versions reject the same transactions.
 */
export class WorkMeter {
  readonly #isBounded: boolean;
  #scannedKeys = 0;
  #valueCharacters = 0;
  #keyVisitsInStep = 0;

  /** Reads are not bounded, and neither are transactions below `FEATURE_LEVEL.boundedTransactions`. */
  constructor(isBounded = false) {
    this.#isBounded = isBounded;
  }

  /** Charges for keys that are scanned, and returns a rejection if they exceed the bound. */
  chargeKeys(keys: number): Rejection | undefined {
    this.#scannedKeys += keys;
    if (!this.#isBounded || this.#scannedKeys <= MAX_SCANNED_KEYS) return undefined;
    const limit = MAX_SCANNED_KEYS;
    return rejection('TOO_LARGE', 'tooManyKeysScanned', { limit }, { limit });
  }

  /** Charges for characters of stored values, and returns a rejection if they exceed the bound. */
  chargeCharacters(characters: number): Rejection | undefined {
    this.#valueCharacters += characters;
    if (!this.#isBounded || this.#valueCharacters <= MAX_VALUE_CHARACTERS) return undefined;
    const limit = MAX_VALUE_CHARACTERS;
    return rejection('TOO_LARGE', 'tooMuchValueWork', { limit }, { limit });
  }

  /** Records work that was done. True when it completes a step, and the caller should yield. */
  endsStep(keys: number, characters = 0): boolean {
    this.#keyVisitsInStep += keys + characters / CHARACTERS_PER_KEY_VISIT;
    if (this.#keyVisitsInStep < THRESHOLDS.visitsPerStep) return false;
    this.#keyVisitsInStep = 0;
    return true;
  }
}
