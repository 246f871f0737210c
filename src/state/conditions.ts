import { compareLeases } from '../wire/fields.ts';
import type { Comparison, Condition } from '../wire/key-ops.ts';
import { type Rejection, rejection } from '../wire/rejection.ts';
import { byCodePoint } from '../wire/text.ts';
import type { Entry } from './history.ts';
import { rangeOf } from './key-range.ts';
import type { Store, Work } from './store.ts';
import type { WorkMeter } from './work.ts';

/** One of the tests that a condition can have. */
type Test = Exclude<keyof Condition, 'key' | 'to' | 'is'>;

/** The CONFLICT of the first condition that does not hold, or undefined when all hold. `own` is the op's own key. */
export function conflict(
  store: Store,
  conditions: readonly Condition[] | undefined,
  own: string | undefined,
): Rejection | undefined {
  for (const condition of conditions ?? []) {
    const key = condition.key ?? own ?? '';
    const entry = store.get(key);
    const test = failedTest(condition, entry);
    if (test !== undefined) return conflictOf(key, entry, condition, test);
  }
  return undefined;
}

function conflictOf(key: string, entry: Entry | undefined, condition: Condition, test: Test): Rejection {
  const { is = '=' } = condition;
  const details = { key, mod: entry?.mod ?? 0 };
  if (test === 'absent') return rejection('CONFLICT', 'keyExists', details, details);
  if (test === 'exists' || test === 'value') {
    return entry === undefined
      ? rejection('CONFLICT', 'keyAbsent', { key }, details)
      : rejection('CONFLICT', 'valueMismatch', { key, is }, details);
  }
  const facts = { key, field: test, actual: entry?.[test] ?? 0, is, expected: condition[test] ?? 0 };
  return rejection('CONFLICT', 'comparisonFailed', facts, details);
}

/** Whether all conditions of a transaction hold, or a rejection if checking them is too much work. */
export function* allHold(
  store: Store,
  conditions: readonly Condition[],
  meter: WorkMeter,
): Work<boolean | Rejection> {
  for (const condition of conditions) {
    const { key = '', to } = condition;
    const holds =
      to === undefined
        ? failedTest(condition, store.get(key)) === undefined
        : yield* holdsInRange(store, condition, meter);
    if (holds !== true) return holds;
  }
  return true;
}

/** Whether a condition holds for each key of its range. A range without keys counts as one absent key. */
function* holdsInRange(store: Store, condition: Condition, meter: WorkMeter): Work<boolean | Rejection> {
  let isEmpty = true;
  for (const [, entry] of store.within(rangeOf(condition))) {
    const characters = Math.min(entry.value.length, condition.value?.length ?? 0);
    const exceeded = meter.chargeCharacters(characters);
    if (exceeded !== undefined) return exceeded;
    if (failedTest(condition, entry) !== undefined) return false;
    isEmpty = false;
    if (meter.endsStep(1, characters)) yield;
  }
  return !isEmpty || failedTest(condition, undefined) === undefined;
}

/**
 * The first test of a condition that fails. An absent key has `mod`, `create`, `version` and `lease` 0. It has no value, so
 * every test of its value fails.
 */
function failedTest(condition: Condition, entry: Entry | undefined): Test | undefined {
  const { mod = 0, create = 0, version = 0, lease = 0 } = entry ?? {};
  const { is = '=' } = condition;
  if (condition.mod !== undefined && !passes(mod - condition.mod, is)) return 'mod';
  if (condition.create !== undefined && !passes(create - condition.create, is)) return 'create';
  if (condition.version !== undefined && !passes(version - condition.version, is)) return 'version';
  if (condition.lease !== undefined && !passes(compareLeases(lease, condition.lease), is)) return 'lease';
  if (condition.absent && entry !== undefined) return 'absent';
  if (condition.exists && entry === undefined) return 'exists';
  if (condition.value === undefined) return undefined;
  if (entry === undefined) return 'value';
  const holds =
    is === '=' ? entry.value === condition.value : passes(byCodePoint(entry.value, condition.value), is);
  return holds ? undefined : 'value';
}

/** Whether a comparison holds. `order` is negative, 0 or positive, as for `sort`. */
function passes(order: number, is: Comparison): boolean {
  switch (is) {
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
