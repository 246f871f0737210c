import type { Client, Entry } from '../../client/client.ts';
import { WITH_OUTLINES } from '../../client/context/outlines.ts';
import { endsWithName } from '../../src/wire/text.ts';
import { sendRequest } from '../program/command-context.ts';

/* Prefixes on the command line: `/app` names a directory of keys, like a path, and `/app/web_` is a plain prefix. */

const LAST_CHARACTER = '\u{10ffff}';

/**
 * Appends a slash after a name, so that `/app` does not match `/application/db`. A prefix that ends with another
 * character, such as `_` or `:`, is unchanged.
 */
export function keyPrefix(input: string): string {
  return endsWithName(input) ? `${input}/` : input;
}

/** Appends a slash, except to the empty prefix, which matches all keys. */
export function directoryPrefix(input: string): string {
  return input === '' || input.endsWith('/') ? input : `${input}/`;
}

/** Joins a prefix and a key without doubling the slash. */
export function joinKey(prefix: string, key: string): string {
  const normalised = keyPrefix(prefix);
  return normalised + (normalised.endsWith('/') && key.startsWith('/') ? key.slice(1) : key);
}

/** Whether a prefix contains a name. A prefix such as `/` may come from an empty variable. */
export function containsName(prefix: string): boolean {
  return /[^/\s]/.test(prefix);
}

/** Reads all entries with a prefix, outlines included, into memory. */
export async function listEntries(client: Client, prefix: string): Promise<readonly Entry[]> {
  const entries: Entry[] = [];
  for await (const entry of client.list(prefix, { values: true, ...WITH_OUTLINES })) entries.push(entry);
  return entries;
}

/** What a prefix such as `/tenants/1` matches besides that key and those below it, such as `/tenants/10/`. */
export async function findLongerName(client: Client, prefix: string): Promise<string | undefined> {
  if (!endsWithName(prefix)) return undefined;
  const directoryEnd = `${prefix}/${LAST_CHARACTER}`;
  // Longer names sort before the directory, as `1-old` does, or after it. The early stages have `list`, but no `range`.
  for (let after = prefix; ;) {
    const [key] = (await sendRequest({ client }, 'list', { prefix, after, depth: 1, limit: 1 })).keys ?? [];
    if (!key?.startsWith(`${prefix}/`)) return key;
    after = key.startsWith(directoryEnd) ? key : directoryEnd;
  }
}
