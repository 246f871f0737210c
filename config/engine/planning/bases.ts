/*
 * Protects the key that names a layer's base. Without these rules, an import could prune that key, and a promotion
 * could overwrite it with the base of its source.
 */

import { baseKeyOf, isBaseKey } from '../../document/base.ts';
import { type Change, traitsOf } from './change.ts';
import type { ValuesGoal } from './goals.ts';
import type { PlanFinding } from './warnings.ts';

/** Only `apply` may set or remove a base. A rollback or the import of an export may restore one. */
export function withPermittedBases(goal: ValuesGoal): ValuesGoal {
  if (goal.kind === 'apply') return goal;
  return {
    ...goal,
    values: traitsOf(goal).restores ? goal.values : withoutBases(goal.values),
    removes: key => !isBaseKey(key) && goal.removes?.(key) === true,
  };
}

/** Warns of a base key that is not imported, as from a directory of `export --to`, which looks like a complete copy. */
export function* skippedBases({ goal, stored, draft }: Change): Iterable<PlanFinding> {
  for (const [key, { value, key: source }] of 'values' in goal ? goal.values : []) {
    // The source of a promotion has a base of its own.
    if (!isBaseKey(key) || source !== undefined || value === stored.get(key)?.value) continue;
    if (!draft.writes.some(write => write.key === key)) yield { code: 'base-skipped', keys: [key] };
  }
}

/**
 * Refuses a write to a layer that has lost its base key, since readers would then start without the inherited values.
 */
export function* lostBases({ policies, writes }: Change): Iterable<PlanFinding> {
  const written = new Set(writes.flatMap(({ key, after }) => (after === undefined ? [] : key)));
  for (const { prefix } of policies.filter(({ hasLostBase }) => hasLostBase))
    if (!written.has(baseKeyOf(prefix)) && written.values().some(key => key.startsWith(prefix)))
      yield { code: 'base-lost', keys: [prefix] };
}

export function withoutBases<Value>(byKey: ReadonlyMap<string, Value>): Map<string, Value> {
  return new Map([...byKey].filter(([key]) => !isBaseKey(key)));
}
