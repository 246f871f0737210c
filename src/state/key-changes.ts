import type { SingleOp } from '../wire/key-ops.ts';
import { LIMITS } from '../wire/limits.ts';
import { type Applied, type Rejection, rejection } from '../wire/rejection.ts';
import { quotaExceeded } from './access.ts';
import { conflict } from './conditions.ts';
import { rangeOf } from './key-range.ts';
import { leaseNotFound, newLease } from './lease-changes.ts';
import { PAGE_BYTES } from './queries.ts';
import { entriesWithin, type FoundEntry } from './ranges.ts';
import type { Store, Work } from './store.ts';

type OpOf<Name extends SingleOp['op']> = Extract<SingleOp, { readonly op: Name }>;

/** Keys that one step removes. */
const STRIDE = 256;

/** Whether a `remove` concerns any number of keys. */
export function removesMany({ key, to }: Omit<OpOf<'remove'>, 'op'>): boolean {
  return key === undefined || to !== undefined;
}

/*
 * Each of these functions carries out one operation on keys. It is a part of a change: the caller commits the change or
 * rolls it back. An operation that fails has changed nothing. `login` belongs to the user who asked for the change.
 */

export function set(store: Store, op: OpOf<'set'>, login: number | undefined): Applied {
  const { key, lease, prev, keep } = op;
  const conflicting = conflict(store, op.if, key);
  if (conflicting) return conflicting;
  if (lease !== undefined && store.leases.get(lease) === undefined) return leaseNotFound(lease);
  const found = prev || keep !== undefined ? store.get(key) : undefined;
  if (keep !== undefined && found === undefined)
    return rejection('KEY_NOT_FOUND', 'nothingToKeep', { key, keep }, { key });
  const value = keep === undefined || keep === 'lease' ? op.value : (found?.value ?? '');
  const holder = keep === undefined || keep === 'value' ? lease : found?.lease;
  const { mod } = store.put(key, value, holder, store.access.idOf(login));
  return prev ? { ok: true, rev: mod, mod, prev: found ?? null } : { ok: true, rev: mod, mod };
}

/**
 * Adds to the number in a key. The key keeps its lease, so a count begins again when the time is over that its first
 * `add` has set, however often others add to it.
 */
export function add(store: Store, op: OpOf<'add'>, login: number | undefined): Applied {
  const { key, by, ttl, prev } = op;
  const conflicting = conflict(store, op.if, key);
  if (conflicting) return conflicting;
  const before = store.get(key);
  const number = before === undefined ? 0 : integerIn(before.value);
  if (number === undefined) return rejection('BAD_REQUEST', 'notAnInteger', { key }, { field: 'key', key });
  const sum = number + by;
  if (!Number.isSafeInteger(sum))
    return rejection('TOO_LARGE', 'integerOverflow', { key }, { field: 'by', key, limit: LIMITS.integer });
  const lease = before === undefined && ttl !== undefined ? newLease(store, ttl, login) : before?.lease;
  if (typeof lease === 'object') return lease;
  const { mod, value } = store.put(key, String(sum), lease, store.access.idOf(login));
  const outcome = { ok: true, rev: mod, mod, value } as const;
  return prev ? { ...outcome, prev: before ?? null } : outcome;
}

/** The integer that a value spells as `add` itself does: without spaces, a plus sign or leading zeros. */
function integerIn(value: string): number | undefined {
  const number = Number(value);
  return Number.isSafeInteger(number) && String(number) === value ? number : undefined;
}

/** Removes one key. */
export function remove(store: Store, op: OpOf<'remove'>): Applied {
  const { key = '', prev } = op;
  const conflicting = conflict(store, op.if, key);
  if (conflicting) return conflicting;
  const before = prev ? store.get(key) : undefined;
  return removed(store, store.delete(key) ? 1 : 0, before && [{ key, ...before }]);
}

/**
 * Removes all keys of a range, or with a prefix. If the reply has to have them and they take more than `room` bytes, the
 * operation fails.
 */
export function* removeAll(store: Store, op: OpOf<'remove'>, room = PAGE_BYTES): Work<Applied> {
  const conflicting = conflict(store, op.if, undefined);
  if (conflicting) return conflicting;
  const range = rangeOf(op);
  const before = op.prev ? entriesWithin(store, range, room) : [];
  if (before === undefined)
    return rejection('TOO_LARGE', 'removedKeysTooLarge', { limit: room }, { limit: room });
  let count = 0;
  for (let some = STRIDE; some === STRIDE; count += some) {
    some = store.deleteFirst(range, STRIDE);
    yield;
  }
  return removed(store, count, before);
}

/** The outcome of a removal. It has entries only if there are any, since gRPC cannot tell an empty list from none. */
function removed(store: Store, count: number, entries: readonly FoundEntry[] = []): Applied {
  const rev = count > 0 ? store.next : store.rev;
  return entries.length === 0
    ? { ok: true, rev, removed: count }
    : { ok: true, rev, removed: count, entries };
}

/**
 * Called before a change of keys. The result tells after the change, and before its commit, whether the user now holds
 * more than a role allows. A change that does not make it more is always allowed, even if the limit was lowered since.
 * Undefined for a user without limits.
 */
export function excessOf(store: Store, login: number | undefined): (() => Rejection | undefined) | undefined {
  const { access } = store;
  const limits = access.limitsOf(login);
  if (limits === undefined) return undefined;
  const user = access.idOf(login);
  const before = { ...store.holdings.of(user) };
  return () => {
    const after = store.holdings.of(user);
    const isOver = (resource: 'keys' | 'bytes') =>
      after[resource] > Math.max(before[resource], limits[resource]?.most ?? Number.POSITIVE_INFINITY);
    const resource = (['keys', 'bytes'] as const).find(isOver);
    return resource && quotaExceeded(access, login, resource);
  };
}
