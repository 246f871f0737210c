import { writeFileSync } from 'node:fs';
import { planRotation } from '../../../client/tooling/secrets/rotate.ts';
import { createIdentity } from '../../../client/tooling/secrets/secret-keys.ts';
import { identityOptionOf } from '../../options/identity.ts';
import { readInput } from '../../program/arguments.ts';
import {
  type CommandContext,
  commandGroup,
  printConfirmation,
  printNote,
  reportNoResult,
} from '../../program/command-context.ts';
import { type Invocation, UsageError } from '../../program/command-spec.ts';
import { formatCount, print, quoteIfNeeded } from '../../program/output.ts';
import { findingPrinter } from '../../program/warnings.ts';
import { SECRETS_FLAGS, type SecretsInvocation } from './flags.ts';

export const secrets = commandGroup(
  {
    name: 'secrets',
    hasSession: true,
    about: 'creates a key, and encrypts, decrypts or rotates secrets',
    usage:
      'secrets keygen FILE | secrets encrypt --write [--file FILE] | secrets encrypt KEY [--write] [--empty] [--file FILE] | secrets decrypt KEY --identity FILE [--file FILE] | secrets rotate PREFIX [--identity FILE] [-m TEXT] | secrets rotate --file FILE --identity FILE',
    details: `"secrets keygen" writes a new age identity to FILE, which only you can read, and prints its public key for
raftline.yaml or policy set --recipient. It never replaces a file.

"secrets encrypt --write" replaces each plain string that matches "encrypt" in the files of raftline apply with a token, and changes
no other byte. It leaves and names blanks, references, masks and the word TOKEN. If it cannot encrypt a secret, it changes no file,
and exits with 2. It exits with 1 if there is nothing to encrypt.

"secrets encrypt KEY" prints the token for one secret. It reads the secret from a hidden
prompt or from standard input, and drops the final newline of a single line. It checks the secret against the schema of KEY's
layer in raftline.yaml, and encrypts it for that layer's recipients. A token for them stands for its secret, and is kept as
it is. In KEY, an item of a list is named by its index. docs/reference/apply.md has the rules for a secret that is an age
file.

With a KEY and --write, the token replaces the value of KEY in the layer's file, and no other byte changes. The file must have that member, on
a line that no other profile reads. Otherwise the token is printed, an error says why, and the exit status is 2.

"secrets decrypt" prints the secret of KEY's token in the layer's file, with a newline if it is a single line. It exits with 1 if the
file has no such token.

"secrets rotate --file" replaces each token in the layers' files that is not for the layer's current recipients, and changes no other
byte. If the identity cannot decrypt one of them, no file is changed.

"secrets rotate PREFIX" encrypts the values under PREFIX for the current recipients of their policies, in one revision. That
includes values that are still plain text; all others need --identity. If one cannot be decrypted, violates its schema or
changes meanwhile, nothing is written. Keys keep their leases. A warning says if the identity is no longer a recipient. Old
versions and backups stay readable with the old key.

Only "secrets rotate PREFIX", and "secrets encrypt" for an age file, contact a node.

  raftline secrets keygen production.key
  raftline secrets encrypt --write
  raftline secrets encrypt /production/db/password --write
  raftline secrets decrypt /production/db/password --identity production.key
  raftline secrets rotate --file raftline.yaml --identity old.key
  raftline secrets rotate /production/ --identity old.key`,
    flags: SECRETS_FLAGS,
    arity: [1, 2],
    surplusArgumentError: 'unexpected argument; a secret is read only from the prompt or standard input',
    contactsNode: ({ args, flags }) => args[0] === 'rotate' && flags.file === undefined,
  },
  {
    keygen,
    // The parsers and the validator are loaded only when they are needed.
    encrypt: async (invocation, context) =>
      invocation.args.length === 1 && invocation.flags.write
        ? (await import('./encrypt-files.ts')).encryptFiles(invocation)
        : (await import('./encrypt-secret.ts')).encryptSecret(invocation, context),
    decrypt: async invocation => (await import('./decrypt-secret.ts')).decryptSecret(invocation),
    rotate: async (invocation, context) =>
      invocation.flags.file === undefined
        ? rotate(invocation, context)
        : (await import('./rotate-files.ts')).rotateFiles(invocation),
  },
);

async function keygen({ args: [, file], flags }: Invocation): Promise<number> {
  if (file === undefined) throw new UsageError('secrets keygen: missing argument FILE');
  const { secretKey, recipient } = await createIdentity();
  const text = `# public key: ${recipient}\n${secretKey}\n`;
  readInput('secrets keygen: ', file, path =>
    writeFileSync(path, text, { flag: 'wx', mode: 0o600, flush: true }),
  );
  await print(flags.json ? JSON.stringify({ recipient }) : recipient);
  return 0;
}

async function rotate(invocation: SecretsInvocation, { client, signal }: CommandContext): Promise<number> {
  const [, name] = invocation.args;
  if (name === undefined) throw new UsageError('secrets rotate: missing argument PREFIX, or --file');
  const { json, message = 'encrypted for the current recipients' } = invocation.flags;
  const options = signal ? { signal } : {};
  const plan = await planRotation(client, name, { ...identityOptionOf(invocation), ...options });
  findingPrinter('secrets rotate')(plan.findings);
  if (plan.count === 0)
    return reportNoResult(
      invocation,
      `secrets rotate: no policy encrypts a key under ${quoteIfNeeded(name)}`,
    );
  const { rev } = await plan.apply({ message, ...options });
  if (json) await print(JSON.stringify({ rev, encrypted: plan.count }));
  await printConfirmation(invocation, `${formatCount(plan.count, 'key')} encrypted in revision ${rev}`);
  printNote(
    invocation,
    'secrets rotate: old versions and backups are unchanged; if they may have leaked, change the values',
  );
  return 0;
}
