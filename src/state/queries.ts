import { failure } from '../wire/errors.ts';
import type { LeaseId } from '../wire/fields.ts';
import { LIMITS } from '../wire/limits.ts';
import type { ReadRequest, RequestOf } from '../wire/ops.ts';
import { failed, type Outcome, type Success } from '../wire/reply.ts';
import { byCodePoint, jsonBytesOf, jsonStringBytes, LONG_STRING_LENGTH, prefixEnd } from '../wire/text.ts';
import { listChanges } from './change-list.ts';
import type { Entry } from './history.ts';
import type { Lease } from './leases.ts';
import { range } from './ranges.ts';
import type { Store, Work } from './store.ts';
import { runToCompletion } from './work.ts';

const ABSENT_ENTRY = { value: null, create: 0, mod: 0, version: 0 };

/** The most bytes in a page of `list`. The rest of the line is for `id`, `rev`, `next` and brackets. */
export const MAX_PAGE_BYTES = LIMITS.line - 16_384;

/** The most bytes of an item without its key and value: the names of its fields, and the longest numbers. */
const ENTRY_OVERHEAD_BYTES = 128;
/** The most bytes of a lease in a page of `leases`. */
const MAX_LEASE_JSON_BYTES = 128;

/** The most names from which `list` can choose by age, since it has to look at all of them. */
const MAX_KEYS_LISTED_BY_AGE = 65_536;

/**
 * Answers a read from the current state of the store. The login must have the right to the keys. `room`: the most bytes of
 * a page.
 */
export function readStore(
  store: Store,
  query: ReadRequest,
  login?: number,
  maxBytes = MAX_PAGE_BYTES,
): Outcome {
  const denial = store.access.checkPermission(login, query);
  if (denial !== undefined) return failed(denial);
  switch (query.op) {
    case 'get':
      return get(store, query.key);
    case 'list':
      return query.since === undefined && query.before === undefined
        ? list(store, query, maxBytes)
        : listByAge(store, query);
    case 'range':
      return runToCompletion(range(store, query, maxBytes));
    case 'leases':
      return query.lease === undefined
        ? listLeases(store, query)
        : leaseWithKeys(store, query.lease, login, maxBytes);
    case 'changes':
      return listChanges(store, query, login, MAX_PAGE_BYTES);
    case 'users':
    case 'roles':
      return listAccounts(store, query);
  }
}

/** A `range` in steps, since it may scan any number of keys. The store must not change between two steps. */
export function* readRangeInSteps(
  store: Store,
  query: RequestOf<'range'>,
  login?: number,
  maxBytes = MAX_PAGE_BYTES,
): Work<Outcome> {
  const denial = store.access.checkPermission(login, query);
  return denial === undefined ? yield* range(store, query, maxBytes) : failed(denial);
}

/**
 * Answers a read before stage 5. The node can only answer from its own store, which may be out of date. So the reply has
 * `"local": true`.
 */
export function readLocally(store: Store, query: ReadRequest): Outcome {
  if (query.read === 'linearizable') {
    const message = 'linearizable reads begin with stage 5; this node can only read its own store';
    return failed(failure('WRONG_STAGE', message, { stage: 5 }));
  }
  const outcome = readStore(store, query);
  return outcome.ok ? { ...outcome, local: true } : outcome;
}

/**
 * A transaction answers with this, too, and with `list`. A session remembers such answers, and they count for the hash of the
 * state. So a new field in them needs a new level of the cluster. One that only `readStore` adds does not.
 */
export function get(store: Store, key: string): Success {
  const entry = store.get(key);
  const { value, create, mod, version } = entry ?? ABSENT_ENTRY;
  const { rev } = store;
  if (entry?.lease === undefined) return { ok: true, rev, key, value, create, mod, version };
  return { ok: true, rev, key, value, create, mod, version, lease: entry.lease };
}

/** A page of at most `room` bytes. It has at least one item, if there is any. */
export function list(store: Store, query: RequestOf<'list'>, maxBytes = MAX_PAGE_BYTES): Success {
  return pageOf(store, query, listNames(store, query), maxBytes);
}

/**
 * The keys that were created before a revision, the newest first, or those created since then, the oldest first. So a client
 * finds its neighbours in a queue without reading the whole queue.
 */
function listByAge(store: Store, query: RequestOf<'list'>): Outcome {
  const { since = 0, before = Number.POSITIVE_INFINITY } = query;
  const matches: [string, Entry][] = [];
  let count = 0;
  for (const [name, entry] of listNames(store, query)) {
    count += 1;
    if (count > MAX_KEYS_LISTED_BY_AGE) {
      const message = `there are more than ${MAX_KEYS_LISTED_BY_AGE} keys with this prefix; list by age with a longer one`;
      return failed(failure('TOO_LARGE', message, { field: 'prefix', limit: MAX_KEYS_LISTED_BY_AGE }));
    }
    if (entry !== undefined && entry.create >= since && entry.create < before) matches.push([name, entry]);
  }
  const direction = query.before === undefined ? 1 : -1;
  matches.sort(([, a], [, b]) => direction * (a.create - b.create));
  return pageOf(store, query, matches, MAX_PAGE_BYTES);
}

function pageOf(
  store: Store,
  { limit = LIMITS.listDefault, values = false }: RequestOf<'list'>,
  candidates: Iterable<[string, Entry | undefined]>,
  maxBytes: number,
): Success {
  const items: unknown[] = [];
  let next: string | null = null;
  let lastName = '';
  let bytesLeft = maxBytes;
  for (const [name, entry] of candidates) {
    const item = values ? { key: name, ...(entry ?? ABSENT_ENTRY) } : name;
    bytesLeft -= jsonStringBytes(name) + 1 + (values ? ENTRY_OVERHEAD_BYTES + valueBytesOf(entry) : 0);
    // A page has at least one item. Otherwise the next page would begin at the same key.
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
 * A page ends at the first value that does not fit, after measuring it. A transaction can have thousands of lists that
 * end at the same value, so a long one is measured only once.
 */
const longValueBytes = new WeakMap<Entry, number>();

/** The bytes of a value as JSON. */
function valueBytesOf(entry: Entry | undefined): number {
  if (entry === undefined || entry.value.length < LONG_STRING_LENGTH)
    return jsonStringBytes(entry?.value ?? '');
  const bytes = longValueBytes.get(entry) ?? jsonStringBytes(entry.value);
  longValueBytes.set(entry, bytes);
  return bytes;
}

function listLeases(store: Store, { from = 0, limit = LIMITS.listDefault }: RequestOf<'leases'>): Outcome {
  const items: unknown[] = [];
  let next: LeaseId | null = null;
  for (const lease of store.leases.entries(from)) {
    if (items.length === limit || items.length * MAX_LEASE_JSON_BYTES > MAX_PAGE_BYTES) {
      next = lease.id;
      break;
    }
    items.push(fieldsOfLease(store, lease));
  }
  return { ok: true, rev: store.rev, leases: items, next };
}

function fieldsOfLease({ time }: Store, { id, ttl, deadline, keys }: Lease): object {
  return { lease: id, ttl, left: Math.max(0, Math.ceil((deadline - time) / 1_000)), keys };
}

/**
 * One lease, and the names of its keys, as many as fit. Without the right to read all keys, a user sees only the own
 * leases. Others do not exist for this user.
 */
function leaseWithKeys(store: Store, id: LeaseId, login: number | undefined, maxBytes: number): Outcome {
  const { rev, access } = store;
  const lease = store.leases.get(id);
  const isVisible =
    access.mayUse(login, lease?.user) || access.checkPermission(login, { op: 'leases' }) === undefined;
  if (lease === undefined || !isVisible) return { ok: true, rev, leases: [], next: null };
  let bytesLeft = maxBytes;
  const keyNames: string[] = [];
  for (const key of store.leases.keysOf(id, lease.keys)) {
    bytesLeft -= maxBytes === Number.POSITIVE_INFINITY ? 0 : jsonStringBytes(key) + 1;
    if (bytesLeft < 0) break;
    keyNames.push(key);
  }
  const reply = { ok: true, rev, leases: [fieldsOfLease(store, lease)], next: null } as const;
  return keyNames.length === 0 ? reply : { ...reply, keys: keyNames };
}

function listAccounts(
  { rev, access, quotaUsage }: Store,
  { op, after = '', limit = LIMITS.listDefault, ...query }: RequestOf<'users'> | RequestOf<'roles'>,
): Outcome {
  const items: object[] = [];
  let bytesLeft = MAX_PAGE_BYTES;
  let next: string | null = null;
  let lastName = '';
  for (const [name, account] of op === 'users' ? access.users(after) : access.roles(after)) {
    if (name === after) continue;
    // The hash of a password is never shown.
    const item =
      'hash' in account
        ? {
            ...{ user: name, roles: account.roles, all: account.all, password: account.hash !== '' },
            ...('usage' in query && query.usage === true && quotaUsage.forUser(account.id)),
          }
        : { role: name, ...account };
    bytesLeft -= jsonBytesOf(item) + 1;
    if (items.length === limit || (bytesLeft < 0 && items.length > 0)) {
      next = lastName;
      break;
    }
    items.push(item);
    lastName = name;
  }
  return { ok: true, rev, [op]: items, next };
}

/**
 * The names that `list` shows, in order. These are the keys at most `depth` levels below the prefix. For deeper keys it shows
 * their directory once, with the entry of the key that has exactly this name, if there is one.
 */
function* listNames(store: Store, query: RequestOf<'list'>): Generator<[string, Entry | undefined]> {
  const { prefix = '', depth, after = '' } = query;
  let from: string | undefined = byCodePoint(prefix, after) < 0 ? after : prefix;
  while (from !== undefined) {
    let skipTo: string | undefined;
    for (const [key, entry] of store.entries(from)) {
      if (!key.startsWith(prefix)) return;
      const directory: string | undefined = depth === undefined ? undefined : directoryOf(key, prefix, depth);
      const name: string = directory ?? key;
      // The first name after `after`. The empty string comes before every key.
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
  let index = prefix.length;
  // Below `/app` the first level of `/app/db` is `db`: the slash between belongs to neither.
  if (key[index] === '/' && !prefix.endsWith('/')) index += 1;
  for (let level = 0; level < depth; level += 1) {
    index = key.indexOf('/', index) + 1;
    if (index === 0) return undefined;
  }
  return key.slice(0, index);
}
