import { closestMatch } from '../../../src/text/suggestions.ts';
import { type LeaseId, parseLeaseId } from '../../../src/wire/fields.ts';
import { escapeInvisible } from '../../../src/wire/text.ts';
import { clientCommand, pagesOf, type Subcommands, sendRequest } from '../../program/command-context.ts';
import { type Invocation, UsageError } from '../../program/command-spec.ts';
import { formatCount, print, printTable } from '../../program/output.ts';
import { parseSeconds } from '../../program/times.ts';

const SUBCOMMANDS: Subcommands = {
  async grant(invocation, context) {
    const { lease, ttl } = await sendRequest(context, 'grant', { ttl: parseTtlArg(invocation) });
    if (!invocation.flags.json) await print(`lease ${lease}, ${ttl} s`);
    return 0;
  },
  async renew(invocation, context) {
    const { lease, ttl } = await sendRequest(context, 'renew', {
      lease: parseLeaseIdArg(invocation),
    });
    if (!invocation.flags.json) await print(`lease ${lease} is renewed, ${ttl} s`);
    return 0;
  },
  async revoke(invocation, context) {
    const lease = parseLeaseIdArg(invocation);
    await sendRequest(context, 'revoke', { lease });
    if (!invocation.flags.json) await print(`lease ${lease} is revoked`);
    return 0;
  },
  async list(invocation, context) {
    if (invocation.args.length > 1) throw new UsageError('lease list: takes no arguments');
    for await (const page of pagesOf(context, 'leases', 'from', {})) {
      const rows = page.leases.map(({ lease, ttl, left, keys }) => [
        String(lease),
        `${ttl} s`,
        `${left} s left`,
        formatCount(keys, 'key'),
      ]);
      if (!invocation.flags.json) await printTable(['LEASE', 'TTL', 'LEFT', 'KEYS'], rows);
    }
    return 0;
  },
};

const LEASE_SUBCOMMANDS: readonly string[] = Object.keys(SUBCOMMANDS);

export const lease = clientCommand({
  name: 'lease',
  about: 'grants, renews, revokes or lists leases',
  usage: 'lease grant TTL | lease renew ID | lease revoke ID | lease list',
  details: `A lease expires TTL seconds after it was granted or last renewed. When it expires or is revoked,
the keys attached to it are removed. Exits with 1 if the lease does not exist.`,
  examples: [
    'id=$(raftline lease grant 30 --json | jq .lease)',
    'raftline set /status/me up --lease "$id"',
    'raftline lease renew "$id"',
  ],
  arity: [1, 2],
  perform(invocation, context) {
    const [action = ''] = invocation.args;
    const perform = Object.hasOwn(SUBCOMMANDS, action) ? SUBCOMMANDS[action] : undefined;
    if (perform !== undefined) return perform(invocation, context);
    const suggestion = closestMatch(action, LEASE_SUBCOMMANDS);
    const hint =
      suggestion === undefined
        ? `the subcommands are ${LEASE_SUBCOMMANDS.join(', ')}`
        : `did you mean ${suggestion}?`;
    throw new UsageError(`lease: unknown subcommand ${JSON.stringify(escapeInvisible(action))}: ${hint}`);
  },
});

function parseTtlArg(invocation: Invocation): number {
  return parseSeconds(invocation.args[1] ?? '') || rejectArgument(invocation, 'TTL');
}

function parseLeaseIdArg(invocation: Invocation): LeaseId {
  return (
    parseLeaseId((invocation.args[1] ?? '').replace(/^0+(?=\d)/, '')) ?? rejectArgument(invocation, 'ID')
  );
}

function rejectArgument({ args: [action, text = ''] }: Invocation, name: string): never {
  const rule = name === 'TTL' ? 'seconds, or a duration such as 5m' : 'a non-zero 64-bit integer';
  const problem =
    text === ''
      ? `missing argument ${name}`
      : `${name} must be ${rule}, not ${JSON.stringify(escapeInvisible(text))}`;
  throw new UsageError(`lease ${action}: ${problem}`);
}
