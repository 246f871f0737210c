import { bytesOfValue } from '../wire/data-url.ts';
import type { Comparison, Condition } from '../wire/key-ops.ts';
import { byCodePoint } from '../wire/key-order.ts';
import { compareLeases } from '../wire/lease-order.ts';
import { type Rejection, rejection } from '../wire/rejection.ts';
import type { Entry, KeyReader } from './keyspace.ts';

type ConditionTest = Exclude<keyof Condition, 'key' | 'to' | 'is' | 'count' | 'skipLeased' | 'bytes'>;

/** Returns a CONFLICT for the first condition that fails. A condition without `key` applies to `defaultKey`. */
export function checkConditions(
  store: KeyReader,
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

/**
 * The first test of a condition that fails. For an absent key, `mod`, `create`, `version` and `lease` are 0, and every
 * test of `value` fails.
 */
export function firstFailedTest(condition: Condition, entry: Entry | undefined): ConditionTest | undefined {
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
  if (condition.bytes) {
    const order = bytesOfValue(entry.value).compare(bytesOfValue(condition.value));
    return comparisonHolds(order, comparison) ? undefined : 'value';
  }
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
