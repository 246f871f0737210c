import { readSmallFile } from '../../src/files/small-file.ts';
import { decodeTextFile } from '../../src/files/text-file.ts';
import { readInput } from '../program/arguments.ts';
import { type Flags, type Invocation, UsageError } from '../program/command-spec.ts';
import { quoteIfNeeded } from '../program/output.ts';

const VARIABLE = 'RAFTLINE_IDENTITY';

export const IDENTITY_FLAG = {
  identity: {
    type: 'strings',
    value: 'FILE',
    about: `decrypt values with the secret keys in this age file (${VARIABLE}); repeatable`,
  },
} satisfies Flags;

export function hasIdentityVariable(): boolean {
  return Boolean(process.env[VARIABLE]);
}

export function identityFilesOf({ flags }: Invocation<typeof IDENTITY_FLAG>): readonly string[] {
  const file = process.env[VARIABLE];
  return flags.identity ?? (file ? [file] : []);
}

/** The identity is the text of the files. Each may be a pipe, and so can be read only once. */
export function identityOptionOf(invocation: Invocation<typeof IDENTITY_FLAG>): {
  readonly identity?: string;
} {
  const source = invocation.flags.identity === undefined ? VARIABLE : '--identity';
  const texts = identityFilesOf(invocation).map(file => readIdentity(source, file));
  return texts.length === 0 ? {} : { identity: texts.join('\n') };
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
