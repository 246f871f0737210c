import type { LeaseId } from '../../src/wire/fields.ts';
import type { Condition } from '../../src/wire/key-ops.ts';
import { ABSENT, compareStrings, compareValueBytes, type KeyState, type VersionedKeys } from './keys.ts';
import { Rejection } from './replies.ts';
import { DECODED_CHARACTER_COST, type WorkBudget } from './work.ts';

export function compareLeaseIds(a: LeaseId, b: LeaseId): number {
  return Number(BigInt(a) - BigInt(b));
}

/** Rejects an operation with CONFLICT at its first false condition. `ownKey` is the key of the operation. */
export function checkConditions(
  keys: VersionedKeys,
  conditions: readonly Condition[] = [],
  ownKey = '',
): void {
  for (const condition of conditions) {
    const key = condition.key ?? ownKey;
    const state = keys.get(key);
    if (!holds(condition, state)) throw new Rejection('CONFLICT', { key, mod: state.mod });
  }
}

/** Whether a condition of a transaction holds for every key of its range. An empty range counts as one absent key. */
export function holdsForAll(keys: VersionedKeys, condition: Condition, work: WorkBudget): boolean {
  const entries = keys.select(condition).filter(({ lease }) => !condition.skipLeased || lease === undefined);
  const operandLength = condition.to === undefined ? 0 : (condition.value?.length ?? 0);
  const allHold = (entries.length === 0 ? [ABSENT] : entries).every(state => {
    if (condition.bytes && state.value !== null)
      work.charge(
        'characters',
        DECODED_CHARACTER_COST * (state.value.length + (condition.value?.length ?? 0)),
      );
    else work.charge('characters', Math.min(operandLength, state.value?.length ?? 0));
    return holds(condition, state);
  });
  return allHold && (condition.count ?? entries.length) === entries.length;
}

function holds(condition: Condition, state: KeyState): boolean {
  const { is = '=', absent, exists, value, lease } = condition;
  if (state.value === null ? exists || value !== undefined : absent) return false;
  const differences = (['mod', 'create', 'version'] as const).flatMap(name => {
    const operand = condition[name];
    return operand === undefined ? [] : [state[name] - operand];
  });
  if (lease !== undefined) differences.push(compareLeaseIds(state.lease ?? 0, lease));
  const compareValues = condition.bytes ? compareValueBytes : compareStrings;
  if (value !== undefined) differences.push(compareValues(state.value ?? '', value));
  return differences.every(sign => ({ '=': sign === 0, '!=': sign !== 0, '<': sign < 0, '>': sign > 0 })[is]);
}
