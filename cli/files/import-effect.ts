/* Compares an import with the stored document, so that it takes effect (see src/document/change.ts). */
import type { Client, Entry } from '../../client/client.ts';
import { ignoring } from '../../client/errors.ts';
import type { Replacement } from '../../client/recipes/diff-id.ts';
import { type KeyRange, successorOf } from '../../client/recipes/key-ranges.ts';
import { readSurroundings, textsOf } from '../../client/recipes/surroundings.ts';
import { type HiddenKey, resolveChange } from '../../src/document/change.ts';
import { directoriesOf, isOutline, OUTLINE_NAME } from '../../src/document/outline.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { keyBytes } from '../../src/wire/text.ts';
import { keyPrefix } from '../keys/prefix.ts';
import { contextOf } from '../program/library.ts';
import type { ImportedKey } from './import-plan.ts';
import type { KeySource } from './key-sources.ts';

/** Both sides are compared in memory. More than this is bulk data, which is imported key by key. */
const MAX_COMPARED_CHARS = 16 * 1_048_576;
const OVERHEAD_CHARS_PER_KEY = 256;

export interface ImportEffect {
  /** The keys to write. Outlines come first, so that each batch of a large import is validated with them. */
  keys(): AsyncGenerator<ImportedKey>;
  readonly removals: readonly Replacement[];
  readonly hidden: readonly HiddenKey[];
}

export interface ImportRequest {
  keys(): AsyncGenerator<ImportedKey>;
  /** The keys whose values are masked in the source. */
  readonly keptKeys: readonly string[];
  /** What --prune removes; undefined without it. */
  readonly pruned: readonly Replacement[] | undefined;
}

export async function findImportEffect(
  client: Client,
  source: KeySource,
  request: ImportRequest,
): Promise<ImportEffect> {
  const asRequested = { keys: request.keys, removals: request.pruned ?? [], hidden: [] };
  const goal = new Map<string, string>();
  let chars = 0;
  for await (const { key, value } of request.keys()) {
    goal.set(key, value);
    chars += OVERHEAD_CHARS_PER_KEY + key.length + value.length;
    if (chars > MAX_COMPARED_CHARS) return asRequested;
  }
  if (goal.size === 0) return asRequested;
  const base = source.prefix === undefined ? commonDirectoryOf([...goal.keys()]) : keyPrefix(source.prefix);
  const names = [...goal.keys(), ...request.keptKeys].map(key => firstSegmentAfter(base, key));
  const inside = await readMembers(client, base, [...names, ...(source.segments ?? [])]);
  if (inside === undefined) return asRequested;
  const stored = new Map(
    [...(await readSurroundings(contextOf(client), base, {})), ...inside].map(entry => [entry.key, entry]),
  );
  const kept = new Set(request.keptKeys);
  const { writes, hidden } = resolveChange({
    base,
    current: textsOf(stored.values()),
    goal,
    removes: key => request.pruned !== undefined && key.startsWith(base),
    keeps: key => kept.has(key),
  });
  const outlines = new Map<string, ImportedKey>();
  for (const [key, text] of [...goal, ...writes]) {
    if (text === null || !isOutline(key, text)) continue;
    const entry = stored.get(key);
    const value = writes.get(key) ?? entry?.value;
    if (typeof value === 'string') outlines.set(key, { key, value, mergedWith: entry?.mod ?? 0 });
  }
  const removed = [...writes.keys()].filter(key => writes.get(key) === null);
  return {
    async *keys() {
      yield* outlines.values();
      for (const [key, value] of goal) if (!isOutline(key, value)) yield { key, value };
    },
    removals: [
      ...(request.pruned ?? []).filter(({ key }) => !stored.has(key)),
      ...removed.map(key => ({ key, before: stored.get(key), after: undefined })),
    ].sort((a, b) => byCodePoint(a.key, b.key)),
    hidden,
  };
}

/**
 * The outline of a prefix, and its keys without a lease whose paths begin with one of these segments. Undefined if
 * they cannot be read, or are too many. The other keys of the prefix are skipped, since they may be millions.
 */
export async function readMembers(
  client: Client,
  prefix: string,
  segments: readonly string[],
): Promise<Entry[] | undefined> {
  const wanted = new Set(
    [OUTLINE_NAME, ...segments].filter(segment => keyBytes(prefix + (segment || '/')) <= LIMITS.key),
  );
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
  for (let key = unread[0]?.key; key !== undefined; ) {
    const page = await contextOf(client)
      .request('range', { key, to }, {})
      .catch(ignoring('DENIED', 'UNKNOWN_OP', 'WRONG_STAGE'));
    if (page === undefined) return undefined;
    for (const entry of page.entries) {
      if (entry.lease !== undefined || !wanted.has(firstSegmentAfter(prefix, entry.key))) continue;
      entries.push(entry);
      chars += OVERHEAD_CHARS_PER_KEY + entry.key.length + (entry.value?.length ?? 0);
    }
    if (chars > MAX_COMPARED_CHARS) return undefined;
    const next = successorOf(page.entries.at(-1)?.key ?? '');
    unread = page.more ? unread.filter(range => byCodePoint(range.to, next) > 0) : [];
    key = unread[0] && (byCodePoint(unread[0].key, next) > 0 ? unread[0].key : next);
  }
  return entries;
}

function firstSegmentAfter(prefix: string, key: string): string {
  return key.slice(prefix.length).split('/', 1)[0] as string;
}

function commonDirectoryOf(keys: readonly string[]): string {
  return (
    directoriesOf(keys[0] ?? '').findLast(directory => keys.every(key => key.startsWith(directory))) ?? ''
  );
}
