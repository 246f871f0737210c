/*
 * The age identity of a command: `--identity`, or else RAFTLINE_IDENTITY. The variable reaches every command of a shell,
 * also those that need no identity or read secrets for other recipients. So its problems are only warnings.
 */
import { existsSync, statSync } from 'node:fs';
import { hasCode } from '../../client/errors.ts';
import { readSmallFile } from '../../src/files/small-file.ts';
import { decodeTextFile } from '../../src/files/text-file.ts';
import { readInput } from '../program/arguments.ts';
import { type ClientCommand, clientCommand } from '../program/command-context.ts';
import { type Flag, type Invocation, UsageError } from '../program/command-spec.ts';
import { printError, quoteIfNeeded } from '../program/output.ts';

const VARIABLE = 'RAFTLINE_IDENTITY';

export const IDENTITY_FLAG: Readonly<Record<string, Flag>> = {
  identity: {
    type: 'string',
    value: 'FILE',
    about: `decrypt values with the secret keys in this age file (${VARIABLE})`,
  },
};

/** The commands that have warned of the variable, and go on without it. */
const withoutVariable = new WeakSet<Invocation>();

/** The identity is the text of the file. That of `--identity` may be a pipe, and so can be read only once. */
export function identityOptionOf(invocation: Invocation): { readonly identity?: string } {
  const { identity } = invocation.flags;
  if (identity !== undefined) return { identity: readIdentity('--identity', String(identity)) };
  const file = process.env[VARIABLE];
  if (!file || withoutVariable.has(invocation)) return {};
  try {
    // A pipe could block the command, or be its input.
    if (existsSync(file) && statSync(file).isFile()) return { identity: readIdentity(VARIABLE, file) };
    ignoreVariable(invocation, `${VARIABLE} is not the path of a file`);
  } catch (error) {
    ignoreVariable(invocation, (error as Error).message);
  }
  return {};
}

/** Throws the error, unless it says that the identity of the variable cannot read a value. That causes a warning. */
export function tolerateDefaultIdentity(invocation: Invocation, error: unknown): void {
  const isDefault = invocation.flags.identity === undefined && Boolean(process.env[VARIABLE]);
  // A value is not decrypted for an edit if it could not be encrypted again.
  if (!(isDefault && hasCode(error, 'BAD_REQUEST') && ['decrypt', 'encrypt'].includes(error.op))) throw error;
  ignoreVariable(invocation, `${VARIABLE}: ${error.message}`);
}

/** Repeats `read` without the identity of the variable if that cannot decrypt a value. It must decrypt before it acts. */
export function withIdentityFallback<Result>(
  invocation: Invocation,
  read: () => Promise<Result>,
): Promise<Result> {
  return read().catch(error => {
    tolerateDefaultIdentity(invocation, error);
    return read();
  });
}

/** A command that runs `withIdentityFallback` as a whole. */
export function decryptingCommand(command: Parameters<typeof clientCommand>[0]): ClientCommand {
  return clientCommand({
    ...command,
    perform: (invocation, context) =>
      withIdentityFallback(invocation, () => command.perform(invocation, context)),
  });
}

function ignoreVariable(invocation: Invocation, problem: string): void {
  if (!withoutVariable.has(invocation)) printError(`warning: ${problem}; continuing without decrypting`);
  withoutVariable.add(invocation);
}

function readIdentity(source: string, file: string): string {
  const hasSecretKey = (text: string) => /AGE-SECRET-KEY-/i.test(text);
  if (file === '' || hasSecretKey(file))
    throw new UsageError(`${source} needs the path of a file that holds the secret key`);
  const identity = decodeTextFile(readInput(`${source}: `, file, readSmallFile), file);
  if (hasSecretKey(identity)) return identity;
  throw new UsageError(
    `${source}: ${quoteIfNeeded(file)} has no age secret key; create one with raftline secrets keygen`,
  );
}
