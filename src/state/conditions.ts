import { compareLeases } from '../wire/fields.ts';
import type { Comparison, Condition } from '../wire/key-ops.ts';
import { type Rejection, rejection } from '../wire/rejection.ts';
import { byCodePoint } from '../wire/text.ts';
import type { Entry } from './history.ts';
import { rangeOf } from './key-range.ts';
import type { Store, Work } from './store.ts';
import type { WorkMeter } from './work.ts';

/** One of the tests that a condition can have. */
type ConditionTest = Exclude<keyof Condition, 'key' | 'to' | 'is'>;

/** The CONFLICT of the first condition that does not hold, or undefined when all hold. `own` is the op's own key. */
export function checkConditions(
  store: Store,
  conditions: readonly Condition[] | undefined,
  defaultKey: string | undefined,
): Rejection | undefined {
  for (const condition of conditions ?? []) {
    const key = condition.key ?? defaultKey ?? '';
    const entry = store.get(key);
    const test = firstFailedTest(condition, entry);
    if (test !== undefined) return conflictRejection(key, entry, condition, test);
  }
  return undefined;
}

function conflictRejection(
  key: string,
  entry: Entry | undefined,
  condition: Condition,
  test: ConditionTest,
): Rejection {
  const { is: comparison = '=' } = condition;
  const details = { key, mod: entry?.mod ?? 0 };
  if (test === 'absent') return rejection('CONFLICT', 'keyExists', details, details);
  if (test === 'exists' || test === 'value') {
    return entry === undefined
      ? rejection('CONFLICT', 'keyAbsent', { key }, details)
      : rejection('CONFLICT', 'valueMismatch', { key, is: comparison }, details);
  }
  const facts = {
    key,
    field: test,
    actual: entry?.[test] ?? 0,
    is: comparison,
    expected: condition[test] ?? 0,
  };
  return rejection('CONFLICT', 'comparisonFailed', facts, details);
}

/** Whether all conditions of a transaction hold, or a rejection if checking them is too much work. */
export function* evaluateConditions(
  store: Store,
  conditions: readonly Condition[],
  meter: WorkMeter,
): Work<boolean | Rejection> {
  for (const condition of conditions) {
    const { key = '', to } = condition;
    const holds =
      to === undefined
        ? firstFailedTest(condition, store.get(key)) === undefined
        : yield* holdsInRange(store, condition, meter);
    if (holds !== true) return holds;
  }
  return true;
}

/** Whether a condition holds for each key of its range. A range without keys counts as one absent key. */
function* holdsInRange(store: Store, condition: Condition, meter: WorkMeter): Work<boolean | Rejection> {
  let isEmpty = true;
  for (const [, entry] of store.entriesInRange(rangeOf(condition))) {
    const characters = Math.min(entry.value.length, condition.value?.length ?? 0);
    const exceeded = meter.chargeCharacters(characters);
    if (exceeded !== undefined) return exceeded;
    if (firstFailedTest(condition, entry) !== undefined) return false;
    isEmpty = false;
    if (meter.endsStep(1, characters)) yield;
  }
  return !isEmpty || firstFailedTest(condition, undefined) === undefined;
}

/**
 * The first test of a condition that fails. An absent key has `mod`, `create`, `version` and `lease` 0. It has no value, so
 * every test of its value fails.
 */
function firstFailedTest(condition: Condition, entry: Entry | undefined): ConditionTest | undefined {
  const { mod = 0, create = 0, version = 0, lease = 0 } = entry ?? {};
  const { is: comparison = '=' } = condition;
  if (condition.mod !== undefined && !comparisonHolds(mod - condition.mod, comparison)) return 'mod';
  if (condition.create !== undefined && !comparisonHolds(create - condition.create, comparison))
    return 'create';
  if (condition.version !== undefined && !comparisonHolds(version - condition.version, comparison))
    return 'version';
  if (condition.lease !== undefined && !comparisonHolds(compareLeases(lease, condition.lease), comparison))
    return 'lease';
  if (condition.absent && entry !== undefined) return 'absent';
  if (condition.exists && entry === undefined) return 'exists';
  if (condition.value === undefined) return undefined;
  if (entry === undefined) return 'value';
  const holds =
    comparison === '='
      ? entry.value === condition.value
      : comparisonHolds(byCodePoint(entry.value, condition.value), comparison);
  return holds ? undefined : 'value';
}

/** Whether a comparison holds. `order` is negative, 0 or positive, as for `sort`. */
function comparisonHolds(order: number, comparison: Comparison): boolean {
  switch (comparison) {
    case '=':
      return order === 0;
    case '!=':
      return order !== 0;
    case '<':
      return order < 0;
    case '>':
      return order > 0;
  }
}
