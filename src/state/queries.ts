import type { KeyRange } from '../kv/key-range.ts';
import { list, MAX_PAGE_BYTES } from '../kv/list.ts';
import { get } from '../kv/replies.ts';
import { type Failure, failure } from '../wire/errors.ts';
import type { LeaseId } from '../wire/fields.ts';
import { jsonBytesOf, jsonStringBytes } from '../wire/json.ts';
import { LIMITS } from '../wire/limits.ts';
import type { ReadRequest, RequestOf } from '../wire/ops.ts';
import type { LeaseStatus, ReplyOf } from '../wire/replies.ts';
import { failed, type Outcome } from '../wire/reply.ts';
import { listChanges } from './change-list.ts';
import { HistoricalKeys } from './historical-keys.ts';
import { checkLeaseKeys, isLeaseVisible } from './lease-permissions.ts';
import type { Lease } from './leases.ts';
import { listPolicies } from './policy-requests.ts';
import { range } from './ranges.ts';
import type { Store, Work } from './store.ts';
import { validate } from './validate.ts';
import { runToCompletion, WorkMeter } from './work.ts';

const MAX_LEASE_JSON_BYTES = 128;

/** Authorises a read, and serves it from the current state. `maxBytes` limits the size of a page. */
export function readStore(
  store: Store,
  query: ReadRequest,
  login?: number,
  maxBytes = MAX_PAGE_BYTES,
): Outcome {
  if (query.op === 'range' || query.op === 'validate')
    return runToCompletion(readRangeInSteps(store, query, login, maxBytes));
  const denial = store.access.checkPermission(login, query);
  if (denial !== undefined) return failed(denial);
  switch (query.op) {
    case 'get':
      return get(store, query.key);
    case 'list':
      return list(store, query, maxBytes);
    case 'leases':
      return query.lease === undefined
        ? listLeases(store, query)
        : leaseWithKeys(store, query.lease, login, maxBytes);
    case 'changes':
      return listChanges(store, query, login, MAX_PAGE_BYTES);
    case 'policies':
      return listPolicies(store, query, login);
    case 'users':
      return listUsers(store, query);
    case 'roles':
      return listRoles(store, query);
  }
}

/** A `range` or `validate` in steps, since it may scan any number of keys. The store must not change between two steps. */
export function* readRangeInSteps(
  store: Store,
  query: RequestOf<'range'> | RequestOf<'validate'>,
  login?: number,
  maxBytes = MAX_PAGE_BYTES,
): Work<Outcome> {
  const denial =
    query.op === 'range' && query.rev !== undefined
      ? yield* authorizePastRange(store, query, query.rev, login)
      : store.access.checkPermission(login, query, store);
  if (denial !== undefined) return failed(denial);
  return yield* query.op === 'range' ? range(store, query, maxBytes) : validate(store, query);
}

/** What a range has beyond the permitted prefix must have been empty at the requested revision. */
function* authorizePastRange(
  store: Store,
  query: RequestOf<'range'>,
  rev: number,
  login: number | undefined,
): Work<Failure | undefined> {
  const overhangs: KeyRange[] = [];
  const isEmpty = (overhang: KeyRange): boolean => {
    overhangs.push(overhang);
    return false;
  };
  const denial = store.access.checkPermission(login, query, { isEmpty });
  const [overhang] = overhangs;
  if (denial === undefined || overhang === undefined) return denial;
  const keys = yield* HistoricalKeys.atRevision(store, overhang, rev, new WorkMeter());
  if ('code' in keys) return keys;
  return keys.count === 0 ? undefined : denial;
}

/** Serves a read before stage 5. The node's own store may be stale, so the reply has `"local": true`. */
export function readLocally(store: Store, query: ReadRequest): Outcome {
  if (query.read === 'linearizable') {
    const message = 'linearizable reads require stage 5 or later; this node serves only local reads';
    return failed(failure('WRONG_STAGE', message, { stage: 5 }));
  }
  const outcome = readStore(store, query);
  return outcome.ok ? { ...outcome, local: true } : outcome;
}

function listLeases(
  store: Store,
  { from, limit = LIMITS.listDefault }: RequestOf<'leases'>,
): ReplyOf<'leases'> {
  const items: LeaseStatus<LeaseId>[] = [];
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

function fieldsOfLease({ time }: Store, { id, ttl, deadline, keys }: Lease): LeaseStatus<LeaseId> {
  return { lease: id, ttl, left: Math.max(0, Math.ceil((deadline - time) / 1_000)), keys };
}

/** One lease, with as many of its key names as fit. A user who can read all keys sees every lease. */
function leaseWithKeys(
  store: Store,
  id: LeaseId,
  login: number | undefined,
  maxBytes: number,
): Outcome<ReplyOf<'leases'>> {
  const { rev, access } = store;
  const lease = store.leases.get(id);
  const readsAllKeys = access.checkPermission(login, { op: 'leases' }) === undefined;
  if (lease === undefined || !(readsAllKeys || isLeaseVisible(store, login, lease)))
    return { ok: true, rev, leases: [], next: null };
  const denial = checkLeaseKeys(store, login, id, 'read');
  if (denial !== undefined) return failed(denial);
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

/** Password hashes are never returned. */
function listUsers({ rev, access, quotaUsage }: Store, query: RequestOf<'users'>): ReplyOf<'users'> {
  const [users, next] = pageOfAccounts(
    access.users(query.after),
    query,
    (user, { id, roles, all, hash }) => ({
      ...{ user, roles, all, password: hash !== '' },
      ...(query.usage && quotaUsage.forUser(id)),
    }),
  );
  return { ok: true, rev, users, next };
}

function listRoles({ rev, access }: Store, query: RequestOf<'roles'>): ReplyOf<'roles'> {
  const [roles, next] = pageOfAccounts(access.roles(query.after), query, (role, account) => ({
    role,
    ...account,
  }));
  return { ok: true, rev, roles, next };
}

function pageOfAccounts<Account, Item>(
  accounts: Iterable<readonly [name: string, Account]>,
  { after, limit = LIMITS.listDefault }: RequestOf<'users' | 'roles'>,
  toItem: (name: string, account: Account) => Item,
): [items: Item[], next: string | null] {
  const items: Item[] = [];
  let bytesLeft = MAX_PAGE_BYTES;
  let lastName = '';
  for (const [name, account] of accounts) {
    if (name === after) continue;
    const item = toItem(name, account);
    bytesLeft -= jsonBytesOf(item) + 1;
    if (items.length === limit || (bytesLeft < 0 && items.length > 0)) return [items, lastName];
    items.push(item);
    lastName = name;
  }
  return [items, null];
}
