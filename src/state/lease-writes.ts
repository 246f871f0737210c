import { type Failure, failure } from '../wire/errors.ts';
import type { LeaseId } from '../wire/fields.ts';
import type { RequestOf } from '../wire/ops.ts';
import { type ApplyResult, type Rejection, rejection } from '../wire/rejection.ts';
import { clusterFull, quotaExceeded } from './access.ts';
import type { Store, Work } from './store.ts';

/**
 * The most leases at a time, since each takes memory on every node. No flag sets this limit: nodes with different limits
 * would answer the same entry of the log differently, and their states would differ from then on.
 */
const MAX_LEASES = 1_000_000;
/** Keys that one step removes. */
const KEYS_PER_STEP = 256;

/** The login of the user who asked for a change, if there was one. */
interface WithLogin {
  readonly by?: number;
}

/** The error for a change with the lease of another user. */
export function checkLeaseOwner(store: Store, write: object, login: number | undefined): Failure | undefined {
  if (!('lease' in write) || ('op' in write && write.op === 'grant')) return undefined;
  const lease = store.leases.get(write.lease as LeaseId);
  if (lease === undefined || store.access.mayUse(login, lease.user)) return undefined;
  const message = `lease ${lease.id} belongs to another user; ask for one of your own with op grant`;
  return failure('LEASE_NOT_FOUND', message, { lease: lease.id });
}

export function grant(
  store: Store,
  { ttl, lease: requestedId, by }: RequestOf<'grant'> & WithLogin,
): ApplyResult {
  if (requestedId !== undefined && store.leases.get(requestedId) !== undefined)
    return rejection('LEASE_EXISTS', 'leaseExists', { lease: requestedId }, { lease: requestedId });
  const id = newLease(store, ttl, by, requestedId);
  return typeof id === 'object' ? id : { ok: true, rev: store.rev, lease: id, ttl };
}

/** The number of a new lease, or why there is none. A `chosen` number must be free. */
export function newLease(
  store: Store,
  ttl: number,
  login: number | undefined,
  requestedId?: LeaseId,
): LeaseId | Rejection {
  if (store.leases.size >= MAX_LEASES) return clusterFull('leases', MAX_LEASES);
  const user = store.access.idOf(login);
  const { most: maxLeases = Number.POSITIVE_INFINITY } = store.access.limitsOf(login)?.leases ?? {};
  if (store.quotaUsage.forUser(user).leases >= maxLeases) return quotaExceeded(store.access, login, 'leases');
  return store.leases.grant(ttl, store.time, user, requestedId).id;
}

/** Renews one lease, or several. Of several, those that do not exist are no error: their ttl is 0. */
export function renew(store: Store, { lease: id, leases, by }: RequestOf<'renew'> & WithLogin): ApplyResult {
  const { rev, time, access } = store;
  if (id === undefined) {
    const ttls = (leases ?? []).map(leaseId => {
      const isOwner = access.mayUse(by, store.leases.get(leaseId)?.user);
      return (isOwner && store.leases.renew(leaseId, time)?.ttl) || 0;
    });
    return { ok: true, rev, ttls };
  }
  const lease = store.leases.renew(id, time);
  if (lease === undefined) return leaseNotFound(id);
  return { ok: true, rev, lease: id, ttl: lease.ttl };
}

export function* revoke(store: Store, { lease: id }: RequestOf<'revoke'>): Work<ApplyResult> {
  const lease = store.leases.get(id);
  if (lease === undefined) return leaseNotFound(id);
  yield* deleteLease(store, id);
  return { ok: true, rev: store.rev, lease: id, ttl: lease.ttl, removed: lease.keys };
}

/** Ends a lease, and with it all its keys, in one revision. */
export function* deleteLease(store: Store, id: LeaseId): Work<void> {
  while (store.deleteFirstOfLease(id, KEYS_PER_STEP) === KEYS_PER_STEP) yield;
  if (store.hasChanged) store.commit();
  store.leases.delete(id);
}

export function leaseNotFound(lease: LeaseId): Rejection {
  return rejection('LEASE_NOT_FOUND', 'leaseNotFound', { lease }, { lease });
}
