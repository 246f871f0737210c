import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import type { Failure } from '../../src/wire/errors.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import type { LeaseId } from '../../src/wire/fields.ts';
import { MAX_LEASES } from '../../src/wire/limits.ts';
import type { RequestOf } from '../../src/wire/ops.ts';
import { type ApplyResult, type Rejection, rejection } from '../../src/wire/rejection.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import { clusterFull, quotaExceeded } from './access.ts';
import type { LastRenewal } from './command-levels.ts';
import { checkLeaseUse } from './lease-permissions.ts';
import { loggedRenewalOf } from './leases.ts';
import type { Store } from './store.ts';
import type { Work } from './work.ts';

/** `by` is the login of the requesting user, if any. */
export interface WithLogin {
  readonly by?: number;
}

/** Returns an error if a write names a lease that its user may not use. */
export function authorizeLease(store: Store, write: object, login: number | undefined): Failure | undefined {
  if (!('lease' in write) || ('op' in write && write.op === 'grant')) return undefined;
  return checkLeaseUse(store, login, write.lease as LeaseId);
}

export function grant(store: Store, command: RequestOf<'grant'> & WithLogin): ApplyResult<ReplyOf<'grant'>> {
  const { ttl, lease: requestedId, by } = command;
  if (requestedId !== undefined && store.leases.get(requestedId) !== undefined)
    return rejection('LEASE_EXISTS', 'leaseExists', { lease: requestedId }, { lease: requestedId });
  const id = newLease(store, ttl, by, requestedId);
  return typeof id === 'object' ? id : { ok: true, rev: store.rev, lease: id, ttl };
}

/** Grants a lease and returns its id. The caller must check that `requestedId` is free. */
function newLease(store: Store, ttl: number, login?: number, requestedId?: LeaseId): LeaseId | Rejection {
  if (store.leases.size >= MAX_LEASES) return clusterFull('leases', MAX_LEASES);
  const user = store.access.idOf(login);
  const { max: maxLeases = Number.POSITIVE_INFINITY } = store.access.limitsOf(login)?.leases ?? {};
  if (store.quotaUsage.forUser(user).leases >= maxLeases) return quotaExceeded(store.access, login, 'leases');
  return store.leases.grant(ttl, store.time, user, requestedId).id;
}

/** Grants the lease for the TTL of a key that is about to be written, and returns its id. */
export function newImplicitLease(store: Store, ttl: number, login: number | undefined): LeaseId | Rejection {
  if (store.level < FEATURE_LEVEL.implicitLeases) return newLease(store, ttl, login);
  if (store.leases.size >= MAX_LEASES) return clusterFull('leases', MAX_LEASES);
  return store.leases.grantImplicit(ttl, store.time, store.access.idOf(login)).id;
}

/** Renews one lease or a batch. In a batch, a missing or forbidden lease is not an error, and gets a TTL of 0. */
export function renew(
  store: Store,
  { lease: id, leases, by, ahead = 0 }: RequestOf<'renew'> & WithLogin & { readonly ahead?: number },
): ApplyResult<ReplyOf<'renew'>> {
  const { rev } = store;
  const time = store.time + ahead;
  if (id === undefined) {
    const ttls = (leases ?? []).map(leaseId => {
      const isAllowed = checkLeaseUse(store, by, leaseId) === undefined;
      return (isAllowed && store.leases.renew(leaseId, time)?.ttl) || 0;
    });
    return { ok: true, rev, ttls };
  }
  const lease = store.leases.renew(id, time);
  if (lease === undefined) return leaseNotFound(id);
  return { ok: true, rev, lease: id, ttl: lease.ttl };
}

/**
 * A logged renewal sets a deadline beyond the TTL, to cover later renewals that the leader confirms without logging
 * them (see `Renewals`). This moves each deadline back to the last such renewal plus the TTL, and never extends one.
 */
export function applyLastRenewals({ leases }: Store, renewals: readonly LastRenewal[]): void {
  for (const [id, at, ifRenewedAt] of renewals) {
    const lease = leases.get(id);
    if (lease === undefined) continue;
    const loggedRenewal = loggedRenewalOf(lease);
    if (at < loggedRenewal && loggedRenewal === (ifRenewedAt ?? loggedRenewal)) leases.renew(id, at);
  }
}

export function* revoke(
  store: Store,
  { lease: id }: RequestOf<'revoke'>,
): Work<ApplyResult<ReplyOf<'revoke'>>> {
  const lease = store.leases.get(id);
  if (lease === undefined) return leaseNotFound(id);
  yield* deleteLease(store, id);
  return { ok: true, rev: store.rev, lease: id, ttl: lease.ttl, removed: lease.keys };
}

/** Deletes a lease and all its keys in one revision. */
export function* deleteLease(store: Store, id: LeaseId): Work<void> {
  while (store.deleteFirstOfLease(id, THRESHOLDS.removalsPerStep) === THRESHOLDS.removalsPerStep) yield;
  if (store.hasChanged) yield* store.commitInSteps();
  store.leases.delete(id);
}

export function leaseNotFound(lease: LeaseId): Rejection {
  return rejection('LEASE_NOT_FOUND', 'leaseNotFound', { lease }, { lease });
}
