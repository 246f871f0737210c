import { writeFileSync } from 'node:fs';
import type { TxnOp } from '../../client/client.ts';
import { generateKeyPair } from '../../client/encryption/age.ts';
import { resolveScopes } from '../../client/recipes/key-selection.ts';
import { readState } from '../../client/recipes/key-state.ts';
import { checkFitsOneRevision, transactionOf } from '../../client/recipes/one-revision.ts';
import { readSurroundings } from '../../client/recipes/surroundings.ts';
import { mayHoldCiphertext } from '../../src/config/ciphertext.ts';
import { encryptedParts } from '../../src/document/encrypted.ts';
import { policiesOf } from '../changes/policies.ts';
import { readInput } from '../program/arguments.ts';
import {
  type CommandContext,
  commandGroup,
  printConfirmation,
  printNote,
  reportNoResult,
} from '../program/command-context.ts';
import { type Invocation, MESSAGE_FLAG, UsageError } from '../program/command-spec.ts';
import { contextOf } from '../program/library.ts';
import { formatCount, print, printError, quoteIfNeeded } from '../program/output.ts';
import { IDENTITY_FLAG, identityOf } from './identity.ts';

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
nothing is written. Keys keep their leases. Old versions and backups stay readable with the old key.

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
  const { secretKey, recipient } = await generateKeyPair();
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
  const [identity, context, options] = [identityOf(invocation), contextOf(client), signal ? { signal } : {}];
  const [scope] = await resolveScopes(context, [name], options);
  const { entries } = await readState(context, scope, options);
  const policies = await policiesOf(client);
  // A JSON object in `/app`, or further up, can have encrypted members under `/app/`.
  const outer = (await readSurroundings(context, scope.base, options)).filter(
    ({ key, value }) =>
      !key.startsWith(scope.base) &&
      encryptedParts(policies, key, value ?? '').some(part => part.key.startsWith(scope.base)),
  );
  const writes: TxnOp[] = [];
  const uncovered: string[] = [];
  for (const { key, value: stored, mod, lease } of [...outer, ...entries.values()]) {
    const parts = encryptedParts(policies, key, stored ?? '');
    if (identity === undefined && parts.some(({ text }) => mayHoldCiphertext(text)))
      throw new UsageError(
        `secrets rotate: add --identity to decrypt ${quoteIfNeeded(key)}; nothing was written`,
      );
    const value = (await identity?.decryptForWriting(policies, key, stored ?? '')) ?? stored ?? '';
    if (mayHoldCiphertext(value)) uncovered.push(key);
    // The client encrypts the value, as it does in any write.
    if (parts.length > 0)
      writes.push({ op: 'set', key, value, if: { mod }, ...(lease !== undefined && { keep: 'lease' }) });
  }
  for (const key of uncovered)
    printError(
      `secrets rotate: warning: ${quoteIfNeeded(key)} has ciphertext that no policy asks for, which keeps its old recipients`,
    );
  if (writes.length === 0)
    return reportNoResult(
      invocation,
      `secrets rotate: no policy encrypts a key under ${quoteIfNeeded(name)}`,
    );
  checkFitsOneRevision(context, writes);
  const { rev } = await client.txn(transactionOf(writes), { message: String(message), ...options });
  if (json) await print(JSON.stringify({ rev, encrypted: writes.length }));
  await printConfirmation(invocation, `${formatCount(writes.length, 'key')} encrypted in revision ${rev}`);
  printNote(
    invocation,
    'secrets rotate: old versions and backups are unchanged; if they may have leaked, change the values',
  );
  return 0;
}
