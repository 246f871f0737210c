/* Reads single keys, which may lie far apart. */
import { LIMITS } from '../../src/wire/limits.ts';
import type { ClientContext } from '../context/context.ts';
import { ignoring } from '../errors.ts';
import type { Entry } from '../results.ts';
import { readTogether } from './surroundings.ts';

/**
 * For more keys, one `txn` is cheaper. Fewer keys avoid it, because a `txn` counts as a write: it may wait for a
 * session, or not be retried.
 */
const MAX_SINGLE_READS = 48;
const REJECTIONS = ['DENIED', 'BAD_REQUEST', 'TOO_LARGE', 'UNKNOWN_OP', 'WRONG_STAGE'] as const;

export function readEntries(context: ClientContext, keys: readonly string[]): Promise<Entry[]> {
  return readTogether(keys, key => getEntry(context, key));
}

/** Reads keys that may lie far apart. Leaves out those that are invalid, or that the user may not read. */
export async function readScattered(context: ClientContext, keys: readonly string[]): Promise<Entry[]> {
  const getEach = (names: readonly string[]) =>
    readTogether(names, key => getEntry(context, key).catch(ignoring(...REJECTIONS)));
  if (keys.length <= MAX_SINGLE_READS) return getEach(keys);
  const entries: Entry[] = [];
  for (let start = 0; start < keys.length; start += LIMITS.operations) {
    const names = keys.slice(start, start + LIMITS.operations);
    const then = names.map(key => ({ op: 'get', key }) as const);
    const reply = await context
      .request('txn', { then })
      .catch(ignoring(...REJECTIONS, 'LEADER_LOST', 'LIMIT_REACHED'));
    const found =
      reply && names.map((key, index) => ({ ...(reply.results[index] as unknown as Entry), key }));
    entries.push(...(found?.filter(({ value }) => value !== null) ?? (await getEach(names))));
  }
  return entries;
}

async function getEntry(context: ClientContext, key: string): Promise<Entry> {
  return { ...(await context.request('get', { key })), key };
}
