import type { KeyOp, TxnBranches } from '../../src/wire/key-ops.ts';
import type { Selector, VersionedKeys } from './keys.ts';
import { Rejection } from './replies.ts';

const MAX_KEYS_IN_RANGES = 1_048_576;
/** A character that is decoded to bytes counts as this many. */
export const DECODED_CHARACTER_COST = 8;
const LIMITS = { keys: 2_097_152, characters: 2 ** 32 };

/** The work of one transaction: the keys that its ranges cover, and the characters that it compares or copies. */
export class WorkBudget {
  readonly #spent = { keys: 0, characters: 0 };
  readonly #isEnforced: boolean;

  constructor(isEnforced: boolean) {
    this.#isEnforced = isEnforced;
  }

  charge(kind: keyof typeof LIMITS, amount: number): void {
    this.#spent[kind] += amount;
    const limit = LIMITS[kind];
    if (this.#isEnforced && this.#spent[kind] > limit) throw new Rejection('TOO_LARGE', { limit });
  }
}

/** Rejects a transaction up front if the ranges of all its branches together cover too many keys. */
export function checkRangeSizes(keys: VersionedKeys, txn: TxnBranches): void {
  const ranges = rangesOf({ op: 'txn', ...txn }).filter(({ to }) => to !== undefined);
  if (ranges.length * keys.everWritten <= MAX_KEYS_IN_RANGES) return;
  const count = ranges.reduce((sum, range) => sum + keys.select(range).length, 0);
  if (count > MAX_KEYS_IN_RANGES) throw new Rejection('TOO_LARGE', { limit: MAX_KEYS_IN_RANGES });
}

function rangesOf(op: KeyOp): Selector[] {
  if (op.op === 'range') return [op];
  return op.op === 'txn' ? [...(op.if ?? []), ...[...op.then, ...(op.else ?? [])].flatMap(rangesOf)] : [];
}
