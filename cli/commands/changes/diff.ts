import { baseOf } from '../../../client/keys/key-selection.ts';
import { describePast, PAST_FLAGS, resolvePast } from '../../options/past.ts';
import { type CommandContext, clientCommand } from '../../program/command-context.ts';
import { type Flags, type Invocation, UsageError } from '../../program/command-spec.ts';
import { errorPrefixOf, reportError } from '../../program/error-report.ts';
import { printError, quoteIfNeeded } from '../../program/output.ts';
import { printDiff } from '../../review/diff-output.ts';
import { readingPoliciesOf } from '../../review/policies.ts';
import { REVEAL_FLAG } from '../../review/sensitive.ts';
import { areBothEmpty, describeMissing, selectKeys } from './selection.ts';

/** diff(1) reserves 1 for "different", so every error needs another status. */
const EXIT_TROUBLE = 2;

const DIFF_FLAGS = {
  ...PAST_FLAGS,
  ...REVEAL_FLAG,
  json: { type: 'boolean', about: 'print a JSON object for each difference' },
  quiet: { type: 'boolean', about: 'print no differences, and only set the exit status' },
} satisfies Flags;

export const diff = clientCommand({
  name: 'diff',
  about: 'compares two prefixes, or a prefix with its past',
  usage: 'diff PREFIX (OTHER | --rev REV | --at TIME) [--reveal]',
  details: `Prints the keys that are added (+), removed (-) or changed (~) in OTHER compared with PREFIX, or in PREFIX since the earlier
revision or time. Multi-line values and long JSON values are compared line by line. Keys with a lease are left out. Without a
trailing slash, /a means that key and all keys under it.

As with diff(1), the exit status is 0 if there is no difference, 1 if there is one, and 2 after any error.

  raftline diff /staging/ /production/
  raftline diff /production/ --at yesterday`,
  flags: DIFF_FLAGS,
  arity: [1, 2],
  async perform(invocation, context): Promise<number> {
    try {
      return await compare(invocation, context);
    } catch (error) {
      reportError(error, errorPrefixOf(diff, invocation));
      return EXIT_TROUBLE;
    }
  },
});

async function compare(
  invocation: Invocation<typeof DIFF_FLAGS>,
  { client, signal }: CommandContext,
): Promise<number> {
  const when = await resolvePast('diff', invocation, client, invocation.args[0] ?? '');
  if ((when === undefined) === (invocation.args.length === 1))
    throw new UsageError(`diff: give either a second prefix, or --rev or --at. Usage: ${diff.usage}`);
  const [keys = '', other = keys] = await selectKeys('diff', client, invocation.args, when);
  const result = await client.diff(keys, when ?? other, signal && { signal });
  if (await areBothEmpty(client, keys, result)) {
    const names = invocation.args.map(name => quoteIfNeeded(name)).join(' nor ');
    printError(`diff: ${when === undefined ? `neither ${names} has any keys` : describeMissing(keys, when)}`);
    return EXIT_TROUBLE;
  }
  const before = when === undefined ? { keys } : { keys, note: describePast(when) };
  const policies = await readingPoliciesOf(client, [keys, other].map(baseOf));
  await printDiff('diff', invocation, client, policies, result, [before, { keys: other }]);
  return result.differences.length === 0 ? 0 : 1;
}
