/*
 * Every change to a prefix is planned here. A command states its goal, and `plan` compares that with the stored keys. It
 * returns the writes, their guards, and the findings that the user should hear of.
 *
 * This is a pure function. The client loads the target and decrypts. Its `review` calls this, and judges the findings.
 */

import { kindOfChange, verdictOf } from './findings/verdicts.ts';
import type { Draft, Goal, Plan, Target, ValuesGoal, Write } from './planning/goals.ts';
import { withGuards } from './planning/guards.ts';
import { Inheritance, withInheritedTypes } from './planning/inheritance.ts';
import { findListTails } from './planning/list-tails.ts';
import { planMove } from './planning/move-keys.ts';
import { findPatternProblems, PATTERN_SETTINGS } from './planning/pattern-rules.ts';
import { planValues } from './planning/set-values.ts';
import { keysAround, planKeys } from './planning/single-keys.ts';
import type { HiddenKey } from './planning/warnings.ts';
import { applyRules } from './secrets/rules.ts';
import { hasEncryptedPart } from './secrets.ts';

export type { CopyGoal, EditGoal, ImportGoal, KeysGoal, PlanPolicy, Version } from './planning/goals.ts';
export type { Goal, HiddenKey, Plan, Target, Write };
export { findListTails, findPatternProblems, keysAround, PATTERN_SETTINGS, withInheritedTypes };

export function plan(target: Target, goal: Goal): Plan {
  const inherited = new Inheritance(target, 'values' in goal ? goal.values.keys() : []);
  const draft = draftOf(target, goal, inherited);
  const findings = [...draft.findings, ...applyRules(target, goal, draft, inherited)].filter(
    ({ code, keys }) => keys.length > 0 && verdictOf(code, kindOfChange(goal)) !== 'off',
  );
  return { ...draft, ...withGuards(target, goal, draft.writes), findings };
}

function draftOf(target: Target, goal: Goal, inherited: Inheritance): Draft {
  if (goal.kind === 'move') return planMove(target, goal);
  if (goal.kind === 'rotate') return planRotation(target);
  return goal.kind === 'set' || goal.kind === 'edit-key'
    ? planKeys(target, goal, inherited)
    : planValues(target, goal as ValuesGoal, inherited);
}

function planRotation({ entries, policies }: Target): Draft {
  const writes: Write[] = [];
  for (const [key, before] of entries) {
    if (!hasEncryptedPart(policies, key, before.value)) continue;
    const after = { ...before, value: before.plain ?? before.value };
    writes.push({ key, before, after, lease: before.lease === undefined ? undefined : 'kept' });
  }
  return { writes, findings: [] };
}
