/**
 * Who may use a lease. A lease belongs to the user who granted it, and is invisible to others. Since a lease keeps its
 * keys alive and can delete them, using it also needs the permissions for those keys.
 */
import { hasPrefix } from '../../src/wire/binary-key.ts';
import { type Failure, failure } from '../../src/wire/errors.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import type { LeaseId } from '../../src/wire/fields.ts';
import { prefixEnd } from '../../src/wire/key-order.ts';
import type { Lease } from './leases.ts';
import type { Store } from './store.ts';

/** A lease without an owner is visible to all users, so that its holder keeps it when access control is enabled. */
export function isLeaseVisible(
  { access, level }: Store,
  login: number | undefined,
  { user }: Lease,
): boolean {
  return access.mayUse(login, user) || (user === undefined && level >= FEATURE_LEVEL.leasePermissions);
}

/** Why a user may not renew a lease, revoke it or attach a key to it. Undefined if allowed or the lease is absent. */
export function checkLeaseUse(store: Store, login: number | undefined, id: LeaseId): Failure | undefined {
  const lease = store.access.isOn ? store.leases.get(id) : undefined;
  if (lease === undefined) return undefined;
  if (!isLeaseVisible(store, login, lease)) {
    const message = `lease ${id} belongs to another user; grant a lease of your own`;
    return failure('LEASE_NOT_FOUND', message, { lease: id });
  }
  return store.level < FEATURE_LEVEL.leasePermissions ? undefined : checkLeaseKeys(store, login, id, 'write');
}

/** The error names no key, since the user may not be allowed to know it. */
export function checkLeaseKeys(
  store: Store,
  login: number | undefined,
  id: LeaseId,
  permission: 'read' | 'write',
): Failure | undefined {
  if (!hasForbiddenKeys(store, login, id, permission)) return undefined;
  const user = store.access.nameOf(login) ?? '';
  const hint = `a role can allow it (raftline role set … --${permission} PREFIX)`;
  const message = `${user} may not ${permission} all keys of lease ${id}; ${hint}`;
  return failure('DENIED', message, { user, right: permission, lease: id });
}

/** Whether a key is attached to a lease that this user has granted. */
export function ownsLeaseOf(store: Store, login: number | undefined, key: string): boolean {
  const id = store.get(key)?.lease;
  const owner = id === undefined ? undefined : store.leases.get(id)?.user;
  return owner !== undefined && owner === store.access.idOf(login);
}

/**
 * Whether a user lacks a permission for any key of a lease. False for an invalid login, whose requests fail anyway.
 * It visits one key per permitted prefix, since a lease may have a million keys and is checked at every renewal.
 */
export function hasForbiddenKeys(
  { access, leases }: Store,
  login: number | undefined,
  id: LeaseId,
  permission: 'read' | 'write',
): boolean {
  const permissions = access.isOn ? access.permissionsOf(login) : undefined;
  if (permissions === undefined || permissions.all) return false;
  const prefixes = permission === 'write' ? permissions.write : [...permissions.write, ...permissions.read];
  for (let from: string | undefined = ''; from !== undefined;) {
    const key = leases.firstKeyOf(id, from);
    if (key === undefined) return false;
    const prefix = prefixes.find(candidate => hasPrefix(key, candidate));
    if (prefix === undefined) return true;
    from = prefixEnd(prefix);
  }
  return false;
}
