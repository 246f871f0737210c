import { MIN_SERVING_LEVEL } from '../wire/feature-levels.ts';
import { NEW_CLUSTER_OFFSET } from '../wire/limits.ts';
import { Sessions } from './sessions.ts';
import type { Store } from './store.ts';

/** The highest `aboveRev`. It leaves room for a thousand more new clusters below 2^53. */
export const MAX_ABOVE_REV = 8_000 * NEW_CLUSTER_OFFSET;

/**
 * Turns a store into the initial state of a new cluster that succeeds an old one. Clients may have seen revisions, lease
 * ids and session ids that this state lacks, so all three counters jump ahead, and watches must start after the jump.
 *
 * Leases are kept and renewed, because their holders may rely on them for a full TTL. Sessions are closed, because
 * the results of their latest writes may be lost.
 *
 * The state does not show whether it has had a successor before. `aboveRev` is a revision of the latest one.
 */
export function rebaseForNewCluster(store: Store, oldOrigin?: string, aboveRev = 0): void {
  const offset = offsetAbove(store.rev, aboveRev);
  if (oldOrigin !== undefined) store.ancestors = [...store.ancestors, oldOrigin];
  store.raiseFeatureLevel(MIN_SERVING_LEVEL);
  store.tokenKey = undefined;
  store.restoreRev(store.rev + offset, store.time);
  store.versions.rebase(offset);
  store.history.rebase(offset);
  store.deletions.forgetThrough(store.rev);
  store.accessLog = store.accessLog.rebase(offset);
  for (const { id } of [...store.leases.entries()]) store.leases.renew(id, store.time);
  store.leases.restoreLastId(store.leases.lastId + offset);
  const { lastId } = store.sessions;
  for (const { user } of store.sessions.entries())
    if (user !== undefined) store.quotaUsage.add(user, 'sessions', -1);
  store.sessions = new Sessions(store.quotaUsage);
  store.sessions.restoreLastId(lastId + offset);
}

/**
 * The smallest multiple of `NEW_CLUSTER_OFFSET` that takes `rev` above every revision of the cluster that issued
 * `aboveRev`, including later ones. Lease and session ids have made the same jumps as revisions, so it serves them too.
 */
function offsetAbove(rev: number, aboveRev: number): number {
  const jumpsOf = (number: number) => Math.floor(number / NEW_CLUSTER_OFFSET);
  return (1 + Math.max(0, jumpsOf(aboveRev) - jumpsOf(rev))) * NEW_CLUSTER_OFFSET;
}
