import { hasPrefix, stemOfPrefix } from '../wire/binary-key.ts';
import { failure } from '../wire/errors.ts';
import type { LeaseId } from '../wire/fields.ts';
import { jsonBytesOf, LONG_STRING_LENGTH } from '../wire/json.ts';
import { byCodePoint, prefixEnd } from '../wire/key-order.ts';
import type { PageReply } from '../wire/key-replies.ts';
import { failed, type Outcome } from '../wire/reply.ts';
import { LIMITS, MAX_KEYS_LISTED_BY_AGE } from '../wire/request-limits.ts';
import type { Entry, KeyReader } from './keyspace.ts';
import { ABSENT_ENTRY } from './replies.ts';

/** The fields of a `list` request. */
interface ListQuery {
  readonly prefix?: string;
  readonly after?: string;
  readonly depth?: number;
  readonly limit?: number;
  readonly values?: boolean;
  readonly since?: number;
  readonly before?: number;
}

type Page = PageReply<LeaseId>;

/** The size limit of a page. It leaves room within the protocol's line limit for `id`, `rev`, `next` and brackets. */
export const MAX_PAGE_BYTES = LIMITS.line - 16_384;
/** An upper bound for the JSON of an entry without its key and value. */
const ENTRY_OVERHEAD_BYTES = 128;

/** One page of the keys with a prefix: in key order, or by age if the query has `since` or `before`. */
export function list(store: KeyReader, query: ListQuery, maxBytes = MAX_PAGE_BYTES): Outcome<Page> {
  const isByAge = query.since !== undefined || query.before !== undefined;
  return isByAge ? listByAge(store, query) : listByKey(store, query, maxBytes);
}

export function listByKey(store: KeyReader, query: ListQuery, maxBytes = MAX_PAGE_BYTES): Page {
  return pageOf(store, query, listNames(store, query), maxBytes);
}

/**
 * Lists the keys created before a revision, newest first, or since a revision, oldest first. A lock or election client
 * thus finds its neighbour in the queue without reading the whole queue.
 */
function listByAge(store: KeyReader, query: ListQuery): Outcome<Page> {
  const { since = 0, before = Number.POSITIVE_INFINITY } = query;
  const matches: [string, Entry][] = [];
  let count = 0;
  for (const [name, entry] of listNames(store, query)) {
    count += 1;
    if (count > MAX_KEYS_LISTED_BY_AGE) {
      const message = `cannot list more than ${MAX_KEYS_LISTED_BY_AGE} keys by age; use a longer prefix`;
      return failed(failure('TOO_LARGE', message, { field: 'prefix', limit: MAX_KEYS_LISTED_BY_AGE }));
    }
    if (entry !== undefined && entry.create >= since && entry.create < before) matches.push([name, entry]);
  }
  const direction = query.before === undefined ? 1 : -1;
  matches.sort(([, a], [, b]) => direction * (a.create - b.create));
  return pageOf(store, query, matches);
}

/** The first page of these candidates. A candidate without an entry is a directory. */
export function pageOf(
  store: KeyReader,
  { limit = LIMITS.listDefault, values = false }: ListQuery,
  candidates: Iterable<[string, Entry | undefined]>,
  maxBytes = MAX_PAGE_BYTES,
): Page {
  const items: unknown[] = [];
  let next: string | null = null;
  let lastName = '';
  let bytesLeft = maxBytes;
  for (const [name, entry] of candidates) {
    const item = values ? { key: name, ...(entry ?? ABSENT_ENTRY) } : name;
    bytesLeft -= jsonBytesOf(name) + 1 + (values ? ENTRY_OVERHEAD_BYTES + valueBytesOf(entry) : 0);
    // A page has at least one item, or paging would never advance.
    if (items.length === limit || (bytesLeft < 0 && items.length > 0)) {
      next = lastName;
      break;
    }
    items.push(item);
    lastName = name;
  }
  return { ok: true, rev: store.rev, [values ? 'entries' : 'keys']: items, next };
}

/**
 * Caches the JSON size of long values. A `list` must measure the first value that does not fit on its page, without
 * returning it. So the reply limit would not stop thousands of lists in one transaction from measuring the same value.
 */
const longValueBytes = new WeakMap<Entry, number>();

function valueBytesOf(entry: Entry | undefined): number {
  if (entry === undefined || entry.value.length < LONG_STRING_LENGTH) return jsonBytesOf(entry?.value ?? '');
  const bytes = longValueBytes.get(entry) ?? jsonBytesOf(entry.value);
  longValueBytes.set(entry, bytes);
  return bytes;
}

/**
 * Yields the keys up to `depth` levels below the prefix, in order. Deeper keys are collapsed into one directory name,
 * which has an entry only if a key has exactly that name.
 */
function* listNames(store: KeyReader, query: ListQuery): Generator<[string, Entry | undefined]> {
  const { prefix = '', depth, after = '' } = query;
  let from: string | undefined = byCodePoint(prefix, after) < 0 ? after : prefix;
  while (from !== undefined) {
    let skipTo: string | undefined;
    for (const [key, entry] of store.entries(from)) {
      if (!hasPrefix(key, prefix)) return;
      const directory: string | undefined = depth === undefined ? undefined : directoryOf(key, prefix, depth);
      const name: string = directory ?? key;
      // `after` is exclusive. Its default, the empty string, precedes every key.
      if (byCodePoint(name, after) > 0) yield [name, directory === undefined ? entry : store.get(directory)];
      if (directory !== undefined) {
        skipTo = prefixEnd(directory);
        break;
      }
    }
    from = skipTo;
  }
}

/** The directory, with a `/` at the end, for a key more than `depth` levels below the prefix. */
function directoryOf(key: string, prefix: string, depth: number): string | undefined {
  let index = (key.startsWith(prefix) ? prefix : stemOfPrefix(prefix)).length;
  // Below `/app`, the first level of `/app/db` is `db`, so skip the separator.
  if (key[index] === '/' && !prefix.endsWith('/')) index += 1;
  for (let level = 0; level < depth; level += 1) {
    index = key.indexOf('/', index) + 1;
    if (index === 0) return undefined;
  }
  return key.slice(0, index);
}
