import { checkConditions } from '../../src/kv/conditions.ts';
import { rangeOf } from '../../src/kv/key-range.ts';
import { removeReply, setReply } from '../../src/kv/replies.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import type { SingleOp, SingleWrite } from '../../src/wire/key-ops.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import type { LoggedViolation } from '../../src/wire/policy-ops.ts';
import { type ApplyResult, type Rejection, rejection } from '../../src/wire/rejection.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import { quotaExceeded } from './access.ts';
import { leaseNotFound, newImplicitLease } from './lease-writes.ts';
import { entriesWithin } from './ranges.ts';
import { ResultBudget, type ResultTerms } from './result-budget.ts';
import type { Store } from './store.ts';
import { checkViolations } from './violations.ts';
import type { Work } from './work.ts';

type OpOf<Name extends SingleOp['op']> = Extract<SingleOp, { readonly op: Name }>;

/** Whether a `remove` can delete more than one key. */
export function isRangeRemoval({ key, to }: Omit<OpOf<'remove'>, 'op'>): boolean {
  return key === undefined || to !== undefined;
}

/**
 * Applies one operation as part of a write, which the caller commits or rolls back. An operation that fails has changed
 * nothing. `login` identifies the requesting user, and `violations` are those that the leader has found in this
 * operation.
 */
export function writeKey(
  store: Store,
  op: SingleWrite,
  login: number | undefined,
  violations: readonly LoggedViolation[] | undefined,
): ApplyResult {
  const conflictRejection = checkConditions(store, op.if, op.key);
  if (conflictRejection) return conflictRejection;
  // Whether an `add` violates a schema depends on the resulting sum, so `add` checks that itself.
  if (op.op === 'add') return add(store, op, login, violations);
  const schemaRejection = checkViolations(violations);
  if (schemaRejection) return schemaRejection;
  switch (op.op) {
    case 'set':
      return set(store, op, login);
    case 'remove':
      return remove(store, op);
  }
}

/** Whether a write stores an existing value again. Hashing that value counts towards the work of a transaction. */
export function keepsValue(op: SingleWrite): boolean {
  switch (op.op) {
    case 'set':
      return op.keep === 'value' || op.keep === 'both';
    case 'add':
    case 'remove':
      return false;
  }
}

function set(store: Store, op: OpOf<'set'>, login: number | undefined): ApplyResult<ReplyOf<'set'>> {
  const { key, lease, ttl, prev, keep } = op;
  if (lease !== undefined && store.leases.get(lease) === undefined) return leaseNotFound(lease);
  const existing = prev || keep !== undefined ? store.get(key) : undefined;
  if (keep !== undefined && existing === undefined)
    return rejection('KEY_NOT_FOUND', 'nothingToKeep', { key, keep }, { key });
  const value = keep === undefined || keep === 'lease' ? op.value : (existing?.value ?? '');
  const newLease = ttl === undefined ? lease : newImplicitLease(store, ttl, login);
  if (typeof newLease === 'object') return newLease;
  const effectiveLease = keep === undefined || keep === 'value' ? newLease : existing?.lease;
  const entry = store.put(key, value, effectiveLease, store.access.idOf(login));
  return setReply(entry, prev ? (existing ?? null) : undefined);
}

/**
 * Increments a counter. The key keeps its lease, so the counter resets when the TTL of the first `add` expires, however
 * often it is incremented meanwhile. `ttl` applies only to a new key, and `window` to any key without a lease.
 */
function add(
  store: Store,
  op: OpOf<'add'>,
  login: number | undefined,
  violations: readonly LoggedViolation[] | undefined,
): ApplyResult<ReplyOf<'add'>> {
  const { key, by, prev } = op;
  const previous = store.get(key);
  const parsed = previous === undefined ? 0 : parseCanonicalInteger(previous.value);
  if (parsed === undefined) return rejection('BAD_REQUEST', 'notAnInteger', { key }, { field: 'key', key });
  const sum = parsed + by;
  if (!Number.isSafeInteger(sum))
    return rejection('TOO_LARGE', 'integerOverflow', { key }, { field: 'by', key, limit: LIMITS.integer });
  const schemaRejection = checkViolations(violations, sum);
  if (schemaRejection) return schemaRejection;
  const ttl = op.window ?? (previous === undefined ? op.ttl : undefined);
  const lease = previous?.lease ?? (ttl === undefined ? undefined : newImplicitLease(store, ttl, login));
  if (typeof lease === 'object') return lease;
  const { mod, value } = store.put(key, String(sum), lease, store.access.idOf(login));
  const outcome = { ok: true, rev: mod, mod, value } as const;
  return prev ? { ...outcome, prev: previous ?? null } : outcome;
}

/** Accepts only the form that `add` writes: no spaces, plus sign or leading zeros. */
function parseCanonicalInteger(value: string): number | undefined {
  const parsed = Number(value);
  return Number.isSafeInteger(parsed) && String(parsed) === value ? parsed : undefined;
}

function remove(store: Store, op: OpOf<'remove'>): ApplyResult<ReplyOf<'remove'>> {
  const { key = '', prev } = op;
  const previous = prev ? store.get(key) : undefined;
  return removeReply(store, store.delete(key) ? 1 : 0, previous && [{ key, ...previous }]);
}

/** Removes a range or a prefix. Fails if the request asks for the previous entries and they exceed the budget. */
export function* removeAll(
  store: Store,
  op: OpOf<'remove'> & ResultTerms,
  budget = new ResultBudget(op),
): Work<ApplyResult<ReplyOf<'remove'>>> {
  const maxBytes = budget.bytesLeft;
  const conflictRejection = checkConditions(store, op.if, undefined);
  if (conflictRejection) return conflictRejection;
  const range = rangeOf(op);
  const previous = op.prev ? yield* entriesWithin(store, range, budget.pageLimit) : [];
  if (previous === undefined)
    return rejection('TOO_LARGE', 'removedKeysTooLarge', { limit: maxBytes }, { limit: maxBytes });
  let count = 0;
  const { removalsPerStep } = THRESHOLDS;
  for (let deletedInStep = removalsPerStep; deletedInStep === removalsPerStep; count += deletedInStep) {
    deletedInStep = store.deleteFirst(range, removalsPerStep);
    yield;
  }
  return removeReply(store, count, previous);
}

/**
 * Call this before a write, and call the returned function before committing the write. A write that does not increase
 * the usage is allowed even if the user is over quota. Returns undefined for a user without quotas.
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
      current[resource] > Math.max(previous[resource], limits[resource]?.max ?? Number.POSITIVE_INFINITY);
    const resource = (['keys', 'bytes'] as const).find(exceedsQuota);
    return resource && quotaExceeded(access, login, resource);
  };
}
