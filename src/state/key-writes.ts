import { checkConditions } from '../kv/conditions.ts';
import { rangeOf } from '../kv/key-range.ts';
import { MAX_PAGE_BYTES } from '../kv/list.ts';
import { removeReply, setReply } from '../kv/replies.ts';
import type { SingleOp } from '../wire/key-ops.ts';
import { LIMITS } from '../wire/limits.ts';
import { type ApplyResult, type Rejection, rejection } from '../wire/rejection.ts';
import { quotaExceeded } from './access.ts';
import { leaseNotFound, newLease } from './lease-writes.ts';
import { entriesWithin } from './ranges.ts';
import type { Store, Work } from './store.ts';

type OpOf<Name extends SingleOp['op']> = Extract<SingleOp, { readonly op: Name }>;

/** Keys that one step removes. */
const KEYS_PER_STEP = 256;

/** Whether a `remove` concerns any number of keys. */
export function isRangeRemoval({ key, to }: Omit<OpOf<'remove'>, 'op'>): boolean {
  return key === undefined || to !== undefined;
}

/*
 * Each of these functions carries out one operation on keys. It is a part of a change: the caller commits the change or
 * rolls it back. An operation that fails has changed nothing. `login` belongs to the user who asked for the change.
 */

export function set(store: Store, op: OpOf<'set'>, login: number | undefined): ApplyResult {
  const { key, lease, prev, keep } = op;
  const conflictRejection = checkConditions(store, op.if, key);
  if (conflictRejection) return conflictRejection;
  if (lease !== undefined && store.leases.get(lease) === undefined) return leaseNotFound(lease);
  const existing = prev || keep !== undefined ? store.get(key) : undefined;
  if (keep !== undefined && existing === undefined)
    return rejection('KEY_NOT_FOUND', 'nothingToKeep', { key, keep }, { key });
  const value = keep === undefined || keep === 'lease' ? op.value : (existing?.value ?? '');
  const effectiveLease = keep === undefined || keep === 'value' ? lease : existing?.lease;
  const entry = store.put(key, value, effectiveLease, store.access.idOf(login));
  return setReply(entry, prev ? (existing ?? null) : undefined);
}

/**
 * Adds to the number in a key. The key keeps its lease, so a count begins again when the time is over that its first
 * `add` has set, however often others add to it.
 */
export function add(store: Store, op: OpOf<'add'>, login: number | undefined): ApplyResult {
  const { key, by, ttl, prev } = op;
  const conflictRejection = checkConditions(store, op.if, key);
  if (conflictRejection) return conflictRejection;
  const previous = store.get(key);
  const parsed = previous === undefined ? 0 : parseCanonicalInteger(previous.value);
  if (parsed === undefined) return rejection('BAD_REQUEST', 'notAnInteger', { key }, { field: 'key', key });
  const sum = parsed + by;
  if (!Number.isSafeInteger(sum))
    return rejection('TOO_LARGE', 'integerOverflow', { key }, { field: 'by', key, limit: LIMITS.integer });
  const lease = previous === undefined && ttl !== undefined ? newLease(store, ttl, login) : previous?.lease;
  if (typeof lease === 'object') return lease;
  const { mod, value } = store.put(key, String(sum), lease, store.access.idOf(login));
  const outcome = { ok: true, rev: mod, mod, value } as const;
  return prev ? { ...outcome, prev: previous ?? null } : outcome;
}

/** The integer that a value spells as `add` itself does: without spaces, a plus sign or leading zeros. */
function parseCanonicalInteger(value: string): number | undefined {
  const parsed = Number(value);
  return Number.isSafeInteger(parsed) && String(parsed) === value ? parsed : undefined;
}

/** Removes one key. */
export function remove(store: Store, op: OpOf<'remove'>): ApplyResult {
  const { key = '', prev } = op;
  const conflictRejection = checkConditions(store, op.if, key);
  if (conflictRejection) return conflictRejection;
  const previous = prev ? store.get(key) : undefined;
  return removeReply(store, store.delete(key) ? 1 : 0, previous && [{ key, ...previous }]);
}

/**
 * Removes all keys of a range, or with a prefix. If the reply has to have them and they take more than `room` bytes, the
 * operation fails.
 */
export function* removeAll(store: Store, op: OpOf<'remove'>, maxBytes = MAX_PAGE_BYTES): Work<ApplyResult> {
  const conflictRejection = checkConditions(store, op.if, undefined);
  if (conflictRejection) return conflictRejection;
  const range = rangeOf(op);
  const previous = op.prev ? entriesWithin(store, range, maxBytes) : [];
  if (previous === undefined)
    return rejection('TOO_LARGE', 'removedKeysTooLarge', { limit: maxBytes }, { limit: maxBytes });
  let count = 0;
  for (let deletedInStep = KEYS_PER_STEP; deletedInStep === KEYS_PER_STEP; count += deletedInStep) {
    deletedInStep = store.deleteFirst(range, KEYS_PER_STEP);
    yield;
  }
  return removeReply(store, count, previous);
}

/**
 * Called before a change of keys. The result tells after the change, and before its commit, whether the user now holds
 * more than a role allows. A change that does not make it more is always allowed, even if the limit was lowered since.
 * Undefined for a user without limits.
 */
export function prepareQuotaCheck(
  store: Store,
  login: number | undefined,
): (() => Rejection | undefined) | undefined {
  const { access } = store;
  const limits = access.limitsOf(login);
  if (limits === undefined) return undefined;
  const user = access.idOf(login);
  const previous = { ...store.quotaUsage.forUser(user) };
  return () => {
    const current = store.quotaUsage.forUser(user);
    const exceedsQuota = (resource: 'keys' | 'bytes') =>
      current[resource] > Math.max(previous[resource], limits[resource]?.most ?? Number.POSITIVE_INFINITY);
    const resource = (['keys', 'bytes'] as const).find(exceedsQuota);
    return resource && quotaExceeded(access, login, resource);
  };
}
