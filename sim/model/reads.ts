import type { RequestOf } from '../../src/wire/ops.ts';
import { compareStrings, compareValueBytes, type KeyEntry, type VersionedKeys } from './keys.ts';
import type { Fields } from './replies.ts';

/** The maximum payload of a reply: the 1 MiB line limit, minus the space reserved for the other fields. */
export const MAX_PAYLOAD_BYTES = 1_048_576 - 16_384;
const DEFAULT_LIST_LIMIT = 1_000;
/** The bytes that `list` counts per entry in addition to its key and value. */
const LIST_ENTRY_OVERHEAD_BYTES = 128;

export type KeyRead = RequestOf<'get'> | RequestOf<'list'> | RequestOf<'range'>;

/** The bytes of an item in a JSON list, with its comma. */
export function itemBytes(item: unknown): number {
  return Buffer.byteLength(JSON.stringify(item)) + 1;
}

/** The first items that fit into `maxBytes`, and at least one. */
export function firstPage<T>(items: readonly T[], maxBytes: number, bytesOf: (item: T) => number): T[] {
  let total = 0;
  const end = items.findIndex((item, index) => {
    total += bytesOf(item);
    return index > 0 && total > maxBytes;
  });
  return items.slice(0, end === -1 ? items.length : end);
}

/** The reply to a read of the keys at a revision, without `rev`. */
export function readKeys(keys: VersionedKeys, request: KeyRead, rev: number, maxBytes: number): Fields {
  switch (request.op) {
    case 'get':
      return { key: request.key, ...keys.get(request.key, rev) };
    case 'list':
      return list(keys, request, rev, maxBytes);
    case 'range':
      return range(keys.select(request, request.rev ?? rev), request, maxBytes);
  }
}

/**
 * The other correct replies to a read of a past revision. A node that serves it from kept versions may omit any key that
 * had a lease then and has changed since, because policies need not keep such versions. There can be billions of such
 * replies, so the one that omits just what `shownKeys` lacks comes first.
 */
export function* repliesWithoutLeased(
  keys: VersionedKeys,
  request: KeyRead,
  rev: number,
  maxBytes: number,
  shownKeys: ReadonlySet<string> = new Set(),
): Generator<Fields> {
  if (request.op !== 'range' || request.rev === undefined) return;
  const entries = keys.select(request, request.rev);
  const optional = entries.filter(
    ({ key, lease, mod }) => lease !== undefined && keys.get(key, rev).mod !== mod,
  );
  const without = (omitted: typeof entries) =>
    range(
      entries.filter(entry => !omitted.includes(entry)),
      request,
      maxBytes,
    );
  yield without(optional.filter(({ key }) => !shownKeys.has(key)));
  for (let subset = 1; subset < 2 ** optional.length; subset += 1)
    yield without(optional.filter((_, index) => (subset >> index) & 1));
}

function list(keys: VersionedKeys, request: RequestOf<'list'>, rev: number, maxBytes: number): Fields {
  const { prefix = '', depth, after = '', since, before, values, limit = DEFAULT_LIST_LIMIT } = request;
  const names = new Set(keys.select({ prefix }, rev).map(({ key }) => nameAtDepth(key, prefix, depth)));
  let entries = [...names]
    .filter(name => compareStrings(name, after) > 0)
    .map(key => ({ key, ...keys.get(key, rev) }));
  if (since !== undefined) {
    entries = entries
      .filter(({ create }) => create > 0 && create >= since)
      .sort((a, b) => a.create - b.create);
  } else if (before !== undefined) {
    entries = entries
      .filter(({ create }) => create > 0 && create < before)
      .sort((a, b) => b.create - a.create);
  }
  const bytesOf = ({ key, value }: KeyEntry): number =>
    itemBytes(key) + (values ? LIST_ENTRY_OVERHEAD_BYTES + itemBytes(value ?? '') - 1 : 0);
  const page = firstPage(entries.slice(0, limit), maxBytes, bytesOf);
  const next = page.length < entries.length ? page.at(-1)?.key : null;
  return values ? { entries: page, next } : { keys: page.map(({ key }) => key), next };
}

/** A key that lies more than `depth` levels below the prefix is shown as its directory. */
function nameAtDepth(key: string, prefix: string, depth: number | undefined): string {
  const base = !prefix.endsWith('/') && key.startsWith(`${prefix}/`) ? `${prefix}/` : prefix;
  const levelCount = base.split('/').length - 1 + (depth ?? Number.POSITIVE_INFINITY);
  const levels = key.split('/');
  return levels.length <= levelCount ? key : `${levels.slice(0, levelCount).join('/')}/`;
}

/** The entries that pass the revision filters of a range. */
export function filtered(entries: readonly KeyEntry[], request: RequestOf<'range'>): KeyEntry[] {
  const { minMod = 0, minCreate = 0, maxMod, maxCreate } = request;
  return entries
    .filter(({ mod }) => mod >= minMod && mod <= (maxMod ?? mod))
    .filter(({ create }) => create >= minCreate && create <= (maxCreate ?? create));
}

export function range(
  allEntries: readonly KeyEntry[],
  request: RequestOf<'range'>,
  maxBytes: number,
): Fields {
  const { by = 'key', desc, only, limit } = request;
  if (only === 'count') return { entries: [], count: allEntries.length, more: false };
  const compare = by === 'value' && request.bytes ? compareValueBytes : compareStrings;
  const order = (a: KeyEntry, b: KeyEntry): number =>
    by === 'key' || by === 'value' ? compare(a[by] ?? '', b[by] ?? '') : a[by] - b[by];
  const matching = filtered(allEntries, request)
    .sort((a, b) => (desc ? order(b, a) : order(a, b)))
    .map(entry => (only === 'keys' ? { ...entry, value: null } : entry));
  const entries = firstPage(matching.slice(0, limit), maxBytes, itemBytes);
  return { entries, count: allEntries.length, more: entries.length < matching.length };
}
