/* Reads only the keys that an import can affect. The other keys of its prefix may be millions, busy or unreadable. */

import { OUTLINE_NAME } from '../../src/document/outline.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import { type KeyRange, rangeOfKey, successorOf } from '../../src/wire/key-ranges.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { keyBytes } from '../../src/wire/text.ts';
import type { ClientContext } from '../context/context.ts';
import { hasCode, ignoring } from '../errors.ts';
import { rangeOfPrefix } from '../keys/key-selection.ts';
import type { Entry } from '../results.ts';

/** Both sides are compared in memory. More than this is bulk data, which is imported batch by batch. */
export const MAX_COMPARED_CHARS = 16 * 1_048_576;
const OVERHEAD_CHARS_PER_KEY = 256;

export interface StoredMembers {
  /** The revision at which reading began. */
  readonly rev: number;
  readonly entries: readonly Entry[];
}

export function comparedCharsOf(key: string, value: string | null | undefined): number {
  return OVERHEAD_CHARS_PER_KEY + key.length + (value?.length ?? 0);
}

/**
 * The outline of a prefix, and its keys whose paths begin with one of these segments. Undefined if they cannot be read,
 * or are too many. Keys with a lease are left out, unless `needsLeased` holds.
 */
export async function readMembers(
  context: ClientContext,
  prefix: string,
  segments: Iterable<string>,
  needsLeased: (key: string) => boolean = () => false,
): Promise<StoredMembers | undefined> {
  const wanted = storableSegments(prefix, segments);
  // `0` follows the slash, so each range has a key and those below it. An empty segment names no key.
  let unread: KeyRange[] = [...wanted].map(segment => ({
    key: prefix + (segment || '/'),
    to: `${prefix}${segment}0`,
  }));
  unread.sort((a, b) => byCodePoint(a.key, b.key));
  const to = unread
    .map(range => range.to)
    .sort(byCodePoint)
    .at(-1);
  const entries: Entry[] = [];
  let chars = 0;
  let rev: number | undefined;
  for (let key = unread[0]?.key; key !== undefined; ) {
    const page = await context
      .request('range', { key, to }, {})
      .catch(ignoring('DENIED', 'UNKNOWN_OP', 'WRONG_STAGE'));
    if (page === undefined) return undefined;
    rev ??= page.rev;
    for (const entry of page.entries) {
      if (
        (entry.lease !== undefined && !needsLeased(entry.key)) ||
        !wanted.has(firstSegmentAfter(prefix, entry.key))
      )
        continue;
      entries.push(entry);
      chars += comparedCharsOf(entry.key, entry.value);
    }
    if (chars > MAX_COMPARED_CHARS) return undefined;
    const next = successorOf(page.entries.at(-1)?.key ?? '');
    unread = page.more ? unread.filter(range => byCodePoint(range.to, next) > 0) : [];
    key = unread[0] && (byCodePoint(unread[0].key, next) > 0 ? unread[0].key : next);
  }
  return { rev: rev ?? 0, entries };
}

/** The ranges of the keys that `readMembers` reads. */
export function rangesOfMembers(prefix: string, segments: Iterable<string>): KeyRange[] {
  return [...storableSegments(prefix, segments)]
    .filter(segment => segment !== '')
    .flatMap(segment => [rangeOfKey(prefix + segment), rangeOfPrefix(`${prefix}${segment}/`)]);
}

function storableSegments(prefix: string, segments: Iterable<string>): Set<string> {
  return new Set(
    [OUTLINE_NAME, ...segments].filter(segment => keyBytes(prefix + (segment || '/')) <= LIMITS.key),
  );
}

export function firstSegmentAfter(prefix: string, key: string): string {
  return key.slice(prefix.length).split('/', 1)[0] as string;
}

/** Reads keys that lie close together page by page, which takes few requests and little memory at a time. */
export async function* streamEntries(context: ClientContext, keys: readonly string[]): AsyncGenerator<Entry> {
  const wanted = new Set(keys);
  let unread = keys.toSorted(byCodePoint);
  const to = successorOf(unread.at(-1) ?? '');
  while (unread.length > 1) {
    // The range may include unreadable keys, end in a key that is too long, or be unknown to an early stage.
    const page = await context
      .request('range', { key: unread[0] as string, to }, {})
      .catch(ignoring('DENIED', 'BAD_REQUEST', 'UNKNOWN_OP', 'WRONG_STAGE', 'TOO_LARGE'));
    if (page === undefined) break;
    yield* page.entries.filter(({ key }) => wanted.has(key));
    const last = page.entries.at(-1)?.key ?? '';
    unread = page.more ? unread.filter(key => byCodePoint(key, last) > 0) : [];
  }
  for (const key of unread) yield* await readEntries(context, [key]);
}

/** Reads keys concurrently. Reads that fail because of the rate quota are retried sequentially. */
export async function readEntries(context: ClientContext, keys: readonly string[]): Promise<Entry[]> {
  const read = async (key: string): Promise<Entry> => ({ ...(await context.request('get', { key })), key });
  const results = await Promise.allSettled(keys.map(read));
  const entries: Entry[] = [];
  for (const [index, result] of results.entries()) {
    if (result.status === 'rejected' && !hasCode(result.reason, 'LIMIT_REACHED')) throw result.reason;
    const entry = result.status === 'fulfilled' ? result.value : await read(keys[index] ?? '');
    if (entry.value !== null) entries.push(entry);
  }
  return entries;
}
