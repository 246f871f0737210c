import { baseOf } from '../../client/recipes/diff.ts';
import { truncateText } from '../../src/wire/text.ts';
import { clientCommand } from '../program/command-context.ts';
import { quoteIfNeeded } from '../program/output.ts';
import { applyPlan, PLAN_FLAGS, PLAN_HELP } from './apply-plan.ts';
import { parsePatterns } from './patterns.ts';
import { selectKeys } from './selection.ts';

export const promote = clientCommand({
  name: 'promote',
  hasSession: true,
  about: 'copies the keys of one prefix to another, in one revision',
  usage: 'promote PREFIX TO [--exclude PATTERN] [--prune] [-m TEXT] [--dry-run] [--yes]',
  details: `Writes the keys whose values differ. With --prune, also removes the keys under TO that PREFIX does not have.

A key that matches --exclude is neither copied nor removed. Patterns are relative to the prefixes. * stands for any characters,
including slashes, and a pattern also covers the keys below it. A pattern that matches no key on either side causes a warning.

${PLAN_HELP}

  raftline promote /staging/ /production/ --exclude 'db/*' --dry-run
  raftline promote /staging/ /production/ --exclude 'db/*' -m 'release 12'`,
  flags: {
    exclude: { type: 'string', value: 'PATTERN[,…]', isRepeatable: true, about: 'leave matching keys alone' },
    prune: { type: 'boolean', about: 'remove the keys that PREFIX does not have' },
    ...PLAN_FLAGS,
  },
  arity: [2, 2],
  async perform(invocation, context) {
    const { client, signal } = context;
    const { exclude, prune } = invocation.flags;
    const [from = '', to = ''] = await selectKeys('promote', client, invocation.args);
    const plan = await client.planPromote(from, to, {
      exclude:
        exclude === undefined ? [] : parsePatterns('promote: --exclude', String(exclude), invocation.args),
      prune: prune === true,
      ...(signal && { signal }),
    });
    const names = [from, to].map(keys => quoteIfNeeded(baseOf(keys))).join(' or ');
    const warnings = plan.unmatchedPatterns.map(
      pattern => `--exclude ${JSON.stringify(pattern)} matches no key in ${names}`,
    );
    const sides = {
      target: { keys: to },
      source: { keys: from },
      defaultMessage: `promoted from ${truncateText(baseOf(from))}`,
    };
    return applyPlan('promote', invocation, context, plan, sides, warnings);
  },
});
