import { NEW_CLUSTER_OFFSET } from '../wire/limits.ts';
import { Sessions } from './sessions.ts';
import type { Store } from './store.ts';

/**
 * Turns a store into the initial state of a new cluster that succeeds an old one. Clients may have seen revisions, lease
 * ids and session ids that this state lacks, so all three counters jump ahead, and watches must start after the jump.
 *
 * Leases are kept and renewed, because their holders may rely on them for a full TTL. Sessions are closed, because
 * the results of their latest writes may be lost.
 */
export function rebaseForNewCluster(store: Store, oldOrigin?: string): void {
  if (oldOrigin !== undefined) store.ancestors = [...store.ancestors, oldOrigin];
  store.tokenKey = undefined;
  store.restoreRev(store.rev + NEW_CLUSTER_OFFSET, store.time);
  store.versions.rebase(NEW_CLUSTER_OFFSET);
  store.history.rebase(NEW_CLUSTER_OFFSET);
  store.accessLog = store.accessLog.rebase(NEW_CLUSTER_OFFSET);
  for (const { id } of [...store.leases.entries()]) store.leases.renew(id, store.time);
  store.leases.restoreLastId(store.leases.lastId + NEW_CLUSTER_OFFSET);
  const { lastId } = store.sessions;
  for (const { user } of store.sessions.entries())
    if (user !== undefined) store.quotaUsage.add(user, 'sessions', -1);
  store.sessions = new Sessions(store.quotaUsage);
  store.sessions.restoreLastId(lastId + NEW_CLUSTER_OFFSET);
}
