import type { Request } from '../../../src/wire/ops.ts';
import { ownsLeaseOf } from '../../state/lease-permissions.ts';
import type { Store } from '../../state/store.ts';

/** The key versions for which a delete was admitted above the rate limit. */
const releasedEntries = new WeakSet<object>();

/**
 * Exempts a delete from the rate limit if the user owns the key's lease, because etcd clients release a lock that way
 * and do not retry. Each version of a key is exempt only once, or a delete whose condition fails could repeat forever.
 */
export function admitLockRelease(store: Store, login: number | undefined, request: Request): boolean {
  const key = deletedKeyOf(request);
  const entry = key !== undefined && ownsLeaseOf(store, login, key) ? store.get(key) : undefined;
  if (entry === undefined || releasedEntries.has(entry)) return false;
  releasedEntries.add(entry);
  return true;
}

/** The key that a request deletes, if it does nothing else but compare that key. */
function deletedKeyOf(request: Request): string | undefined {
  if (request.op !== 'txn')
    return request.op === 'remove' && request.to === undefined ? request.key : undefined;
  const { if: conditions = [], then: ops, else: otherOps = [] } = request;
  const [op] = ops;
  if (op?.op !== 'remove' || op.to !== undefined || ops.length + otherOps.length > 1) return undefined;
  const comparesOnlyKey = conditions.every(({ key, to }) => key === op.key && to === undefined);
  return comparesOnlyKey ? op.key : undefined;
}
