/*
 * Every change to a prefix is planned here. A command states its goal, and `plan` compares that with the stored keys. It
 * returns the writes, their guards, and the findings that the user should hear of.
 *
 * This is a pure function. `client/config` loads the target, decrypts, and applies the writes.
 */
import type { Goal, Plan, Target, Write } from './plan-model.ts';
import { planMove } from './plan-move.ts';
import { planValues } from './plan-values.ts';
import { hasEncryptedPart, reviewSecrets } from './secret-rules.ts';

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
