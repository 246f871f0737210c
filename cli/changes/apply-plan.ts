import type { ChangePlan } from '../../client/client.ts';
import { baseOf } from '../../client/recipes/diff.ts';
import { containsName } from '../keys/prefix.ts';
import { type CommandContext, printConfirmation, reportNoResult } from '../program/command-context.ts';
import { type Flag, type Invocation, MESSAGE_FLAG, UsageError } from '../program/command-spec.ts';
import { isInteractive, promptYesNo } from '../program/confirm.ts';
import { print, printError, quoteIfNeeded } from '../program/output.ts';
import { printDiff, type Side, summarise } from './diff-output.ts';
import { REVEAL_FLAG } from './sensitive.ts';
import { findViolations, rejectViolations } from './violations.ts';

export const PLAN_FLAGS: Readonly<Record<string, Flag>> = {
  ...MESSAGE_FLAG,
  'dry-run': { type: 'boolean', about: 'show the diff, and write nothing' },
  yes: { type: 'boolean', about: 'do not ask for confirmation' },
  ...REVEAL_FLAG,
  json: { type: 'boolean', about: 'print a JSON object for each difference, and one with the new revision' },
};

export const PLAN_HELP = `The command shows the diff, asks for confirmation at a terminal, and commits all keys in one revision. If the target has
changed since the diff, nothing is written and the exit status is 1. A change of more than about 1 MB is rejected. Keys with a
lease are left alone. Without a trailing slash, /a means that key and all keys under it.`;

/** Shows a plan, asks for confirmation and applies it. Resolves with the exit status. */
export async function applyPlan(
  command: string,
  invocation: Invocation,
  context: CommandContext,
  plan: ChangePlan,
  sides: { readonly target: Side; readonly source: Side; readonly defaultMessage: string },
  warnings: readonly string[] = [],
): Promise<number> {
  const { client, signal } = context;
  const { 'dry-run': isDryRun, yes, json, message = sides.defaultMessage } = invocation.flags;
  const target = baseOf(sides.target.keys);
  const summary = `${quoteIfNeeded(target)}: ${summarise(plan.differences)}`;
  await printDiff(command, invocation, client, plan, [sides.target, sides.source]);
  // A long diff must not scroll these out of sight before the confirmation.
  for (const warning of warnings) printError(`${command}: warning: ${warning}`);
  if (plan.differences.length === 0) {
    await printConfirmation(invocation, `${quoteIfNeeded(target)} is up to date, and nothing was written`);
    return 0;
  }
  const violations = await findViolations(client, () =>
    plan.differences.flatMap(({ path, after }) =>
      after === null ? [] : { key: target + path, value: after },
    ),
  );
  if (violations.length > 0) return rejectViolations(command, violations);
  if (isDryRun) {
    await printConfirmation(invocation, `${summary} (dry run: nothing was written)`);
    return 0;
  }
  if (!yes && !(await confirm(command, target, summary, context)))
    return reportNoResult(invocation, `${command}: nothing was written`);
  const { rev } = await plan.apply({ message: String(message), ...(signal && { signal }) });
  if (json) await print(JSON.stringify({ rev }));
  await printConfirmation(invocation, `${summary} in revision ${rev}`);
  return 0;
}

/** Scripts are not asked, unless the target is a prefix such as `/`, which may come from an unset variable. */
async function confirm(
  command: string,
  target: string,
  summary: string,
  { isPrompt }: CommandContext,
): Promise<boolean> {
  if (isInteractive() && !isPrompt) return promptYesNo(`${summary}. Apply? [y/N] `);
  if (!isInteractive() && containsName(target)) return true;
  const warning = containsName(target) ? '' : ` to ${quoteIfNeeded(target)} (is a shell variable unset?)`;
  throw new UsageError(`${command}: nothing was written${warning}; add --yes to apply these changes`);
}
