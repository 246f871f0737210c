/*
 * Every change to a prefix is planned here. A command states its goal, and `plan` compares that with the stored keys. It
 * returns the writes, their guards, and the findings that the user should hear of.
 *
 * This is a pure function. `client/config` loads the target, decrypts, and applies the writes.
 */

import type {
  CopyGoal,
  EditGoal,
  Goal,
  ImportGoal,
  Plan,
  PlanPolicy,
  Target,
  Version,
  Write,
} from './planning/goals.ts';
import { planMove } from './planning/move-keys.ts';
import { planValues } from './planning/set-values.ts';
import type { HiddenKey } from './planning/warnings.ts';
import { reviewSecrets } from './secrets/rules.ts';
import { hasEncryptedPart } from './secrets.ts';

export type { CopyGoal, EditGoal, Goal, HiddenKey, ImportGoal, Plan, PlanPolicy, Target, Version, Write };

export function plan(target: Target, goal: Goal): Plan {
  const planned =
    goal.kind === 'move'
      ? planMove(target, goal)
      : goal.kind === 'rotate'
        ? planRotation(target)
        : planValues(target, goal);
  return { ...planned, findings: [...planned.findings, ...reviewSecrets(target, goal, planned.writes)] };
}

function planRotation({ entries, policies }: Target): Plan {
  const writes: Write[] = [];
  for (const [key, before] of entries) {
    if (!hasEncryptedPart(policies, key, before.value)) continue;
    const after = { ...before, value: before.plain ?? before.value };
    writes.push({ key, before, after, guard: before.mod ?? 0 });
  }
  return { writes, findings: [] };
}
