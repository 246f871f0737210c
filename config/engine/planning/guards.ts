/* What must still hold when a plan is committed, so that it loses no concurrent change. */

import { isInRange, type KeyRange } from '../../../src/wire/key-ranges.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import { isJsonObject } from '../../document/json-members.ts';
import { isOutline } from '../../document/outline.ts';
import { isSensitive } from '../../document/sensitive.ts';
import { mayHoldCiphertext } from '../secrets.ts';
import type { Goal, ImportGoal, Plan, Target, Write } from './goals.ts';

export function withGuards(
  target: Target,
  goal: Goal,
  writes: readonly Write[],
): Pick<Plan, 'writes' | 'conditions'> {
  const conditions = conditionsOf(target);
  return {
    conditions,
    writes: writes.map(write => ({ guard: guardOf(target, goal, write, conditions), ...write })),
  };
}

/**
 * The count detects a removal, and the mod revision any other change. A transaction has room for only so many ranges.
 * In the remaining ranges, only the written keys are guarded.
 */
function conditionsOf({ entries, guarded }: Target): Plan['conditions'] {
  if (guarded === undefined) return [];
  const keys = [...entries.keys()].filter(key => entries.get(key)?.lease === undefined);
  return guarded.ranges.slice(0, LIMITS.conditions).map(range => {
    const count = range.count ?? keys.filter(key => isInRange(key, range)).length;
    return { ...range, count, skipLeased: true, is: '<', mod: guarded.rev + 1 };
  });
}

function guardOf(target: Target, goal: Goal, write: Write, ranges: readonly KeyRange[]): number | undefined {
  const { key, before, after } = write;
  const mod = before?.mod ?? 0;
  if (goal.kind === 'import') return importGuardOf(target, goal, write, mod);
  if (goal.kind === 'move') {
    const isCopy = after?.key !== undefined && !isOutline(key, before?.value);
    if (isCopy) return goal.overwrites ? undefined : 0;
  }
  // The conditions on the ranges do not notice a key that was created with a lease.
  return before !== undefined && ranges.some(range => isInRange(key, range)) ? undefined : mod;
}

/** The last writer of a key wins, unless a user has reviewed the stored value or the new one depends on it. */
function importGuardOf(
  { policies }: Target,
  goal: ImportGoal,
  { key, before, after }: Write,
  mod: number,
): number | undefined {
  if (after === undefined) return goal.isReviewed ? mod : undefined;
  if (!goal.isVerbatim && isOutline(key, after.value)) return mod;
  if (goal.mergedMods?.has(key) && isJsonObject(after.value ?? '')) return goal.mergedMods.get(key);
  const mayKeepSecret =
    mayHoldCiphertext(before?.value) || isSensitive(policies, key, before?.value, after.value);
  return goal.isReviewed || mayKeepSecret ? mod : undefined;
}
