import { firstFailedTest } from '../../src/kv/conditions.ts';
import { rangeOf } from '../../src/kv/key-range.ts';
import type { Condition } from '../../src/wire/key-ops.ts';
import type { Rejection } from '../../src/wire/rejection.ts';
import type { Store } from './store.ts';
import { DECODE_TO_COMPARE_COST_RATIO, type Work, type WorkMeter } from './work.ts';

/** Whether all conditions of a transaction hold, or a rejection if they exceed the work limit. */
export function* evaluateConditions(
  store: Store,
  conditions: readonly Condition[],
  meter: WorkMeter,
): Work<boolean | Rejection> {
  for (const condition of conditions) {
    const { key = '', to, bytes } = condition;
    const holds =
      to === undefined && !bytes
        ? firstFailedTest(condition, store.get(key)) === undefined
        : yield* holdsInRange(store, condition, meter);
    if (holds !== true) return holds;
  }
  return true;
}

/** Whether a condition holds for each key of its range. A range without keys counts as one absent key. */
function* holdsInRange(store: Store, condition: Condition, meter: WorkMeter): Work<boolean | Rejection> {
  let count = 0;
  for (const [, entry] of store.entriesInRange(rangeOf(condition))) {
    if (condition.skipLeased && entry.lease !== undefined) {
      if (meter.endsStep(1)) yield;
      continue;
    }
    const characters = comparedCharacters(condition, entry.value);
    const exceeded = meter.chargeCharacters(characters);
    if (exceeded !== undefined) return exceeded;
    if (firstFailedTest(condition, entry) !== undefined) return false;
    count += 1;
    if (meter.endsStep(1, characters)) yield;
  }
  if (condition.count !== undefined && condition.count !== count) return false;
  return count > 0 || firstFailedTest(condition, undefined) === undefined;
}

/** Strings are compared up to the end of the shorter one, but bytes are decoded in full. */
function comparedCharacters({ value: operand = '', bytes }: Condition, value: string): number {
  return bytes
    ? DECODE_TO_COMPARE_COST_RATIO * (value.length + operand.length)
    : Math.min(value.length, operand.length);
}
