/** Queries about a user and the keys of a lease. Applying the log never depends on them. */
import type { LeaseId } from '../wire/fields.ts';
import { prefixEnd } from '../wire/key-order.ts';
import type { Store } from './store.ts';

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
  for (let from: string | undefined = ''; from !== undefined; ) {
    const key = leases.firstKeyOf(id, from);
    if (key === undefined) return false;
    const prefix = prefixes.find(candidate => key.startsWith(candidate));
    if (prefix === undefined) return true;
    from = prefixEnd(prefix);
  }
  return false;
}
