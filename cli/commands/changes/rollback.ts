import { ClientError } from '../../../client/client.ts';
import type { PlanWithFindings } from '../../../client/config/change-plan.ts';
import { planRollback } from '../../../client/config/promote-and-rollback.ts';
import { parseOnly } from '../../../client/views/layer-names.ts';
import { quoteForShell } from '../../../src/wire/shell.ts';
import { describePast, PAST_FLAGS, resolvePast } from '../../options/past.ts';
import { clientCommand, reportNoResult } from '../../program/command-context.ts';
import { UsageError } from '../../program/command-spec.ts';
import { errorPrefixOf, reportError } from '../../program/error-report.ts';
import { printError } from '../../program/output.ts';
import { applyPlan, PLAN_FLAGS, PLAN_HELP, planOptionsOf } from '../../review/apply-plan.ts';
import { policiesOf } from '../../review/policies.ts';
import { areBothEmpty, describeMissing, selectKeys } from './selection.ts';

export const rollback = clientCommand({
  name: 'rollback',
  hasSession: true,
  about: 'restores a prefix or a key as it was earlier',
  usage:
    'rollback [only:]PREFIX (--rev REV | --at TIME) [--exclude PATTERN] [-m TEXT] [--dry-run] [--diff-id ID] [--yes]',
  details: `Restores the values, and removes the keys that were created since. The rollback is a new revision, so it can be undone in the
same way. If the history no longer has a key at that point, nothing is written and the exit status is 1. A policy with
--keep-versions retains that history longer. To select a version by time, use the exact time that "changes" shows at a
terminal or with --json.

The rollback of a layer or its section stops if a revision that it undoes also changed a value that it would inherit, and
that value still differs. It then names the rollback that undoes both. With only:PREFIX, the prefix goes back alone.

${PLAN_HELP}

  raftline changes /production/            shows the revisions
  raftline rollback /production/ --rev 41
  raftline rollback /production/pageSize --at 10m`,
  flags: { ...PAST_FLAGS, ...PLAN_FLAGS },
  arity: [1, 1],
  async perform(invocation, context): Promise<number> {
    const { client } = context;
    const { prefix, isAlone } = parseOnly(invocation.args[0] ?? '');
    const when = await resolvePast('rollback', invocation, client, prefix);
    if (when === undefined) throw new UsageError('rollback: missing option --rev REV or --at TIME');
    const [keys = ''] = await selectKeys('rollback', client, [prefix], when);
    let planned: PlanWithFindings;
    try {
      const options = planOptionsOf('rollback', { ...invocation, args: [prefix] }, context);
      planned = await planRollback(client, keys, when, options, isAlone);
    } catch (error) {
      const patterns = error instanceof ClientError ? error.failure.exclude : undefined;
      // Do not suggest an `--exclude` that matches every key, since it would leave nothing to roll back.
      if (!Array.isArray(patterns) || patterns.includes('') || patterns.includes('*')) throw error;
      const status = reportError(error, errorPrefixOf(rollback, invocation));
      printError(
        `rollback: nothing was written; to restore the other keys, add --exclude ${quoteForShell(patterns.join(','))}`,
      );
      return status;
    }
    if (invocation.flags.exclude === undefined && (await areBothEmpty(client, keys, planned.plan)))
      return reportNoResult(invocation, `rollback: ${describeMissing(keys, when)}`);
    return applyPlan('rollback', invocation, context, planned, await policiesOf(client), {
      target: { keys },
      source: { keys, note: describePast(when) },
      defaultMessage: `rollback to ${typeof when === 'number' ? `revision ${when}` : when.toISOString()}`,
    });
  },
});
