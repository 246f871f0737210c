/*
 * What a change may do to the key that names a layer's base. A document lacks that key, and the source of a promotion
 * has its own, so either would change what the readers of the target inherit.
 */

import { baseKeyOf, isBaseKey } from '../../document/base.ts';
import { type Change, traitsOf } from './change.ts';
import type { ValuesGoal } from './goals.ts';
import type { PlanFinding } from './warnings.ts';

/** `apply` decides a base. A rollback or the import of an export restores one. Nothing else writes or removes one. */
export function withPermittedBases(goal: ValuesGoal): ValuesGoal {
  if (goal.kind === 'apply') return goal;
  return {
    ...goal,
    values: traitsOf(goal).restores ? goal.values : withoutBases(goal.values),
    removes: key => !isBaseKey(key) && goal.removes?.(key) === true,
  };
}

/** A directory from `export --to` has the key as a file, so its import looks like a whole copy. */
export function* skippedBases({ goal, stored, draft }: Change): Iterable<PlanFinding> {
  for (const [key, { value, key: source }] of 'values' in goal ? goal.values : []) {
    // The source of a promotion has a base of its own.
    if (!isBaseKey(key) || source !== undefined || value === stored.get(key)?.value) continue;
    if (!draft.writes.some(write => write.key === key)) yield { code: 'base-skipped', keys: [key] };
  }
}

/** Once such a layer has a key again, a reader would start with that layer alone. */
export function* lostBases({ policies, writes }: Change): Iterable<PlanFinding> {
  const written = new Set(writes.flatMap(({ key, after }) => (after === undefined ? [] : key)));
  for (const { prefix } of policies.filter(({ hasLostBase }) => hasLostBase))
    if (!written.has(baseKeyOf(prefix)) && written.values().some(key => key.startsWith(prefix)))
      yield { code: 'base-lost', keys: [prefix] };
}

export function withoutBases<Value>(byKey: ReadonlyMap<string, Value>): Map<string, Value> {
  return new Map([...byKey].filter(([key]) => !isBaseKey(key)));
}
