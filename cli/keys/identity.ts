import { readSmallFile } from '../../src/files/small-file.ts';
import { decodeTextFile } from '../../src/files/text-file.ts';
import { readInput } from '../program/arguments.ts';
import { type Flag, type Invocation, UsageError } from '../program/command-spec.ts';
import { quoteIfNeeded } from '../program/output.ts';

export const IDENTITY_FLAG: Readonly<Record<string, Flag>> = {
  identity: { type: 'string', value: 'FILE', about: 'decrypt values with the secret keys in this age file' },
};

/** The identity is the text of the file, which may be a pipe and so can be read only once. */
export function identityOptionOf({ flags }: Invocation): { readonly identity?: string } {
  if (flags.identity === undefined) return {};
  const file = String(flags.identity);
  const hasSecretKey = (text: string) => /AGE-SECRET-KEY-/i.test(text);
  if (file === '' || hasSecretKey(file))
    throw new UsageError('--identity needs the path of a file that holds the secret key');
  const identity = decodeTextFile(readInput('--identity: ', file, readSmallFile), file);
  if (hasSecretKey(identity)) return { identity };
  throw new UsageError(
    `--identity: ${quoteIfNeeded(file)} has no age secret key; create one with raftline secrets keygen`,
  );
}
