/* The keys outside a selection that decide what the keys inside it mean. */
import { directoriesOf, outlineKeyOf } from '../../config/document/outline.ts';
import { parentsOf } from '../../config/document/paths.ts';
import type { ClientContext } from '../context/context.ts';
import { hasCode, ignoreUnsupported, ignoring } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import type { Entry } from '../results.ts';

/** The outlines of the directories around `base`, now or at a revision. */
export function readOuterOutlines(
  context: ClientContext,
  base: string,
  options: CallOptions,
  rev?: number,
): Promise<Entry[]> {
  return readPermitted(context, outerOutlineKeysOf(base), options, rev);
}

export function outerOutlineKeysOf(base: string): string[] {
  return directoriesOf(base)
    .filter(directory => directory !== base)
    .map(outlineKeyOf);
}

/** Those outlines, and the values that are stored at the paths of the directories. */
export async function readSurroundings(
  context: ClientContext,
  base: string,
  options: CallOptions,
): Promise<Entry[]> {
  const parents = parentsOf(base).filter(key => key !== '');
  return readPermitted(context, [...outerOutlineKeysOf(base), ...parents], options);
}

/** Leaves out what the user may not read, and keys with a lease, which are not part of a document. */
export async function readPermitted(
  context: Pick<ClientContext, 'request'>,
  keys: readonly string[],
  options: CallOptions,
  rev?: number,
): Promise<Entry[]> {
  const entries = await readTogether(keys, key =>
    readKey(context, key, options, rev).catch(ignoring('DENIED', 'COMPACTED', 'TOO_LARGE')),
  );
  return entries.filter(({ lease }) => lease === undefined);
}

/** Reads keys concurrently, and keeps those that exist. Reads that fail because of the rate quota are retried sequentially. */
export async function readTogether(
  keys: readonly string[],
  read: (key: string) => Promise<Entry | undefined>,
): Promise<Entry[]> {
  const results = await Promise.allSettled(keys.map(read));
  const entries: Entry[] = [];
  for (const [index, result] of results.entries()) {
    if (result.status === 'rejected' && !hasCode(result.reason, 'LIMIT_REACHED')) throw result.reason;
    const entry = result.status === 'fulfilled' ? result.value : await read(keys[index] ?? '');
    if (entry !== undefined && entry.value !== null) entries.push(entry);
  }
  return entries;
}

async function readKey(
  context: Pick<ClientContext, 'request'>,
  key: string,
  options: CallOptions,
  rev: number | undefined,
): Promise<Entry | undefined> {
  const page = await context.request('range', { key, rev }, options).catch(ignoreUnsupported);
  if (page !== undefined) return page.entries[0];
  // Stages before 4 have no ranges, and no history.
  const entry = await context.request('get', { key }, options);
  return entry.value === null ? undefined : { ...entry, key };
}

export function textsOf(entries: Iterable<Pick<Entry, 'key' | 'value'>>): Map<string, string> {
  return new Map([...entries].map(({ key, value }) => [key, value ?? '']));
}
