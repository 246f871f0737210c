import { type Client, ClientError, type Diff, type KeySelection } from '../../client/client.ts';
import { baseOf } from '../../client/recipes/diff.ts';
import { endsWithName } from '../../src/wire/text.ts';
import { type Flag, type Invocation, UsageError } from '../program/command-spec.ts';
import { quoteIfNeeded } from '../program/output.ts';
import { formatLocalTime } from '../program/times.ts';
import { policiesOf } from './sensitive.ts';

/* What the arguments of `diff`, `promote` and `rollback` select: which keys, and at which point in the past. */

export const PAST_FLAGS: Readonly<Record<string, Flag>> = {
  rev: { type: 'integer', value: 'REV', about: 'the earlier revision' },
  at: { type: 'time', about: 'the earlier time, such as 18:00, yesterday, or 2h for two hours ago' },
};

export function parsePast(command: string, { flags: { rev, at } }: Invocation): number | Date | undefined {
  if (rev !== undefined && at !== undefined)
    throw new UsageError(`${command}: --rev and --at are mutually exclusive`);
  if (rev !== undefined) return Number(rev);
  return at === undefined ? undefined : new Date(Number(at));
}

export function describePast(when: number | Date): string {
  return typeof when === 'number' ? `at revision ${when}` : `at ${formatLocalTime(when.getTime())}`;
}

/**
 * Returns one selection for each name. `/app/` is a prefix, and `/app` means that key and the keys below it. If `/app`
 * is only a directory, it stands for `/app/`, since permissions and policies usually begin there. With `when`, it
 * must have been only a directory then, too.
 */
export async function selectKeys(
  command: string,
  client: Client,
  names: readonly string[],
  when?: number | Date,
): Promise<KeySelection[]> {
  if (!names.some(endsWithName)) return [...names];
  const areDirectories = await Promise.all(names.map(name => isOnlyDirectory(client, name, when)));
  if (!areDirectories.includes(false) && areDirectories.includes(true))
    return names.map(name => (endsWithName(name) ? `${name}/` : name));
  if (names.every(endsWithName)) return names.map(key => ({ key, recursive: true }));
  throw new UsageError(`${command}: end both names with a slash, or neither: /a/ /b/ or /a /b`);
}

/** Whether neither of two compared states has a key. They are then equal, but a name is probably mistyped. */
export async function areBothEmpty(client: Client, keys: KeySelection, diff: Diff): Promise<boolean> {
  if (diff.differences.length > 0 || diff.leased.length > 0) return false;
  if (typeof keys !== 'string' && (await client.get(keys.key)).value !== null) return false;
  for await (const _ of client.list(typeof keys === 'string' ? keys : `${keys.key}/`, { limit: 1 }))
    return false;
  return true;
}

export function describeMissing(keys: KeySelection, when: number | Date): string {
  return `there is no such key or prefix as ${quoteIfNeeded(baseOf(keys))}, now or ${describePast(when)}`;
}

/** Undefined if there is no key with that name or below it. */
async function isOnlyDirectory(
  client: Client,
  name: string,
  when?: number | Date,
): Promise<boolean | undefined> {
  if (!endsWithName(name)) return true;
  try {
    if ((await client.get(name)).value !== null) return false;
    if (when !== undefined && (await client.diff({ key: name }, when)).differences.length > 0) return false;
  } catch (error) {
    if (!(error instanceof ClientError)) throw error;
    if (error.code === 'DENIED') return true;
    if (error.code !== 'COMPACTED') throw error;
    // A policy for `/app/` does not keep the key `/app`, and shows that the name is a directory.
    return (await policiesOf(client)).some(({ prefix }) => prefix === `${name}/`);
  }
  for await (const _ of client.list(`${name}/`, { limit: 1 })) return true;
  return undefined;
}
