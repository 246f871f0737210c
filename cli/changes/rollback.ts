import { clientCommand, reportNoResult } from '../program/command-context.ts';
import { UsageError } from '../program/command-spec.ts';
import { applyPlan, PLAN_FLAGS, PLAN_HELP } from './apply-plan.ts';
import {
  areBothEmpty,
  describeMissing,
  describePast,
  PAST_FLAGS,
  parsePast,
  selectKeys,
} from './selection.ts';

export const rollback = clientCommand({
  name: 'rollback',
  hasSession: true,
  about: 'restores a prefix or a key as it was earlier',
  usage: 'rollback PREFIX (--rev REV | --at TIME) [-m TEXT] [--dry-run] [--yes]',
  details: `Restores the values, and removes the keys that were created since. The rollback is a new revision, so it can be undone in the
same way. If the history no longer has the whole state at that point, nothing is written and the exit status is 1. A policy with
--keep-versions protects that history from other traffic.

${PLAN_HELP}

  raftline changes /production/            shows the revisions
  raftline rollback /production/ --rev 41
  raftline rollback /production/pageSize --at 10m`,
  flags: { ...PAST_FLAGS, ...PLAN_FLAGS },
  arity: [1, 1],
  async perform(invocation, context) {
    const { client, signal } = context;
    const when = parsePast('rollback', invocation);
    if (when === undefined) throw new UsageError('rollback: missing option --rev REV or --at TIME');
    const [keys = ''] = await selectKeys('rollback', client, invocation.args, when);
    const plan = await client.planRollback(keys, when, signal && { signal });
    if (await areBothEmpty(client, keys, plan))
      return reportNoResult(invocation, `rollback: ${describeMissing(keys, when)}`);
    return applyPlan('rollback', invocation, context, plan, {
      target: { keys },
      source: { keys, note: describePast(when) },
      defaultMessage: `rollback to ${typeof when === 'number' ? `revision ${when}` : when.toISOString()}`,
    });
  },
});
