import { writeFileSync } from 'node:fs';
import { planRotation } from '../../client/config/rotate.ts';
import { createIdentity } from '../../client/config/secret-keys.ts';
import { readInput } from '../program/arguments.ts';
import {
  type CommandContext,
  commandGroup,
  printConfirmation,
  printNote,
  reportNoResult,
} from '../program/command-context.ts';
import { type Invocation, MESSAGE_FLAG } from '../program/command-spec.ts';
import { formatCount, print, quoteIfNeeded } from '../program/output.ts';
import { findingPrinter } from '../program/warnings.ts';
import { IDENTITY_FLAG, identityOptionOf } from './identity.ts';

export const secrets = commandGroup(
  {
    name: 'secrets',
    hasSession: true,
    about: 'creates a key for encrypted values, or encrypts a prefix again',
    usage: 'secrets keygen FILE | secrets rotate PREFIX [--identity FILE] [-m TEXT]',
    details: `"secrets keygen" writes a new age identity to FILE, which only you can read, and prints its public key for policy set
--recipient. It never replaces a file, and contacts no node.

"secrets rotate" encrypts the values under PREFIX for the current recipients of their policies, in one revision. That includes values
that are still plain text; all others need --identity. If one cannot be decrypted, violates its schema or changes meanwhile,
nothing is written. Keys keep their leases. A warning says if the identity is no longer a recipient. Old versions and backups stay
readable with the old key.

  raftline secrets keygen production.key
  raftline secrets rotate /production/ --identity old.key`,
    flags: {
      ...IDENTITY_FLAG,
      ...MESSAGE_FLAG,
      json: { type: 'boolean', about: 'print the result as a JSON object' },
    },
    arity: [2, 2],
    contactsNode: ({ args }) => args[0] !== 'keygen',
  },
  { keygen, rotate },
);

async function keygen({ args: [, file = ''], flags }: Invocation): Promise<number> {
  const { secretKey, recipient } = await createIdentity();
  const text = `# public key: ${recipient}\n${secretKey}\n`;
  readInput('secrets keygen: ', file, path =>
    writeFileSync(path, text, { flag: 'wx', mode: 0o600, flush: true }),
  );
  await print(flags.json ? JSON.stringify({ recipient }) : recipient);
  return 0;
}

async function rotate(invocation: Invocation, { client, signal }: CommandContext): Promise<number> {
  const [, name = ''] = invocation.args;
  const { json, message = 'encrypted for the current recipients' } = invocation.flags;
  const options = signal ? { signal } : {};
  const plan = await planRotation(client, name, { ...identityOptionOf(invocation), ...options });
  findingPrinter('secrets rotate')(plan.findings);
  if (plan.count === 0)
    return reportNoResult(
      invocation,
      `secrets rotate: no policy encrypts a key under ${quoteIfNeeded(name)}`,
    );
  const { rev } = await plan.apply({ message: String(message), ...options });
  if (json) await print(JSON.stringify({ rev, encrypted: plan.count }));
  await printConfirmation(invocation, `${formatCount(plan.count, 'key')} encrypted in revision ${rev}`);
  printNote(
    invocation,
    'secrets rotate: old versions and backups are unchanged; if they may have leaked, change the values',
  );
  return 0;
}
