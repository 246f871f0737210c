import type { ReviewablePlan } from '../../../client/client.ts';
import { planPromote } from '../../../client/config/promote.ts';
import { baseOf } from '../../../client/keys/key-selection.ts';
import { withSharedMasks } from '../../../client/tooling/read/environment.ts';
import { parseOnly } from '../../../client/views/layer-names.ts';
import { truncateText } from '../../../src/wire/text.ts';
import { clientCommand } from '../../program/command-context.ts';
import { printError } from '../../program/output.ts';
import { applyPlan, PLAN_FLAGS, planOptionsOf } from '../../review/apply-plan.ts';
import { describeUnprotected } from '../../review/lost-protection.ts';
import { type ClusterPolicy, policiesOf } from '../../review/policies.ts';
import { selectKeys } from './selection.ts';

export const promote = clientCommand({
  name: 'promote',
  hasSession: true,
  about: 'copies the keys of one prefix to another, in one revision',
  usage: 'promote [only:]PREFIX TO [OPTIONS]',
  details: `Shows the diff, asks for confirmation at a terminal, and writes the keys whose values differ. Keys
with a lease and keys that the policy of TO pins are left alone. Secrets are left alone too, unless you pass
--include-encrypted.

To review a promotion first, run it with --dry-run, and pass the id that it prints to --diff-id.`,
  examples: [
    "raftline promote /staging/ /production/ --exclude 'db/*' --dry-run",
    "raftline promote /staging/ /production/ -m 'release 12'",
  ],
  flags: {
    prune: { type: 'boolean', about: 'also remove the keys under TO that PREFIX does not have' },
    ...PLAN_FLAGS,
  },
  arity: [2, 2],
  async perform(invocation, context) {
    const { client } = context;
    const { prefix, isAlone } = parseOnly(invocation.args[0] ?? '');
    const args = [prefix, parseOnly(invocation.args[1] ?? '').prefix];
    const [from = '', to = ''] = await selectKeys('promote', client, args);
    const options = {
      ...planOptionsOf('promote', { ...invocation, args }, context),
      prune: invocation.flags.prune === true,
    };
    const planned = await planPromote(client, from, to, options, isAlone);
    const policies = await policiesOf(client);
    const masks = await withSharedMasks(client, policies, [from, to].map(baseOf));
    await warnOfLostMasks(masks, planned.plan, baseOf(from), baseOf(to));
    return applyPlan('promote', invocation, context, planned, policies, {
      target: { keys: to },
      source: { keys: from },
      defaultMessage: `promoted from ${truncateText(baseOf(from))}`,
    });
  },
});

/** Warns if a sensitive value is copied to a key that is not masked. Other policy settings may differ on purpose. */
async function warnOfLostMasks(
  all: readonly ClusterPolicy[],
  plan: ReviewablePlan,
  from: string,
  to: string,
): Promise<void> {
  const policies = all.map(({ prefix, base = '', sensitive = [], encrypt = [] }) => ({
    prefix,
    base,
    sensitive,
    encrypt,
  }));
  const copied = plan.differences.flatMap(({ path, after }) =>
    typeof after === 'string' ? [{ key: from + path, value: after }] : [],
  );
  const loss = await describeUnprotected({ prefix: from, policies }, { prefix: to, policies }, copied);
  if (loss !== undefined) printError(`promote: warning: ${loss}`);
}
