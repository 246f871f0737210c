/*
 * A node keeps many counts, indexes and caches up to date step by step. One that is wrong changes a reply only much
 * later, or never in a run of a minute. So each is compared with what its source gives when it is computed from scratch.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Replica } from '../../server/replica/replica.ts';
import { NO_HISTORY } from '../../server/state/history.ts';
import type { Store } from '../../server/state/store.ts';
import { abbreviate } from '../model/replies.ts';
import type { Activity, ActivityListener } from '../world/activities.ts';
import type { Build } from '../world/builds.ts';
import type { SimNode, SimProcess } from '../world/sim-node.ts';
import { checkState } from './check-state.ts';
import type { Ledger } from './ledger.ts';
import { violated } from './violation.ts';
import { checkProofs } from './watch-proofs.ts';

/** A whole store is compared after this many callbacks of its node, or soon after one of `REBUILDING_ACTIVITIES`. */
const STORE_CHECK_INTERVAL_CALLBACKS = 4_000;
/** The callbacks of the cluster between two comparisons of whole stores, which keeps them a small part of a run. */
const MIN_STORE_CHECK_GAP_CALLBACKS = 500;
const GAP_CALLBACKS_PER_KEY = 8;
/** These replace a store, or give it a new use. So does a restart. */
const REBUILDING_ACTIVITIES: readonly Activity[] = ['snapshot load', 'start of a term'];

/** Half of what opening a lease adds. A closed one may be a little ahead too, if a follower has estimated its renewal. */
const MIN_AHEAD_MS = 20_000;
const NEVER = Number.POSITIVE_INFINITY;

export class DerivedStateChecker implements ActivityListener {
  readonly #ledger: Ledger;
  readonly #seen = new WeakMap<Replica, { lastApplied: number; callbacksUntilStoreCheck: number }>();
  #gapCallbacks = 0;

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
  }

  onEnded(activity: Activity, { replica }: SimNode): void {
    const seen = replica && this.#seen.get(replica);
    if (seen !== undefined && REBUILDING_ACTIVITIES.includes(activity)) seen.callbacksUntilStoreCheck = 0;
  }

  afterCallback({ id, process, replica }: SimNode): void {
    if (process === undefined || replica === undefined) return;
    const { lastApplied, isApplying, log } = replica.core.state;
    const seen = this.#seen.get(replica);
    if (seen === undefined) {
      this.#seen.set(replica, { lastApplied: 0, callbacksUntilStoreCheck: 0 });
      return;
    }
    seen.callbacksUntilStoreCheck -= 1;
    this.#gapCallbacks -= 1;
    // A dry run reads the entries that are not applied yet. While a snapshot is loaded, none counts as applied.
    if (lastApplied > 0 && log.firstCachedIndex > lastApplied + 1)
      expectEqual(`the first cached entry at ${id}`, log.firstCachedIndex, lastApplied + 1);
    // That includes the loading of a snapshot.
    if (isApplying) return;
    if (lastApplied !== seen.lastApplied) checkOpenLeases(id, replica);
    seen.lastApplied = lastApplied;
    // The model has only the latest state.
    if (seen.callbacksUntilStoreCheck > 0 || this.#gapCallbacks > 0 || lastApplied !== this.#ledger.lastIndex)
      return;
    seen.callbacksUntilStoreCheck = STORE_CHECK_INTERVAL_CALLBACKS;
    this.#gapCallbacks = MIN_STORE_CHECK_GAP_CALLBACKS + GAP_CALLBACKS_PER_KEY * replica.store.size;
    checkState(id, replica.store, this.#ledger.model);
    checkTotals(id, replica.store, process.build);
    checkProofs(id, replica.store, this.#ledger.model, this.#ledger.model.compacted);
    checkLog(id, replica);
  }
}

function expectEqual(subject: string, actual: unknown, expected: unknown): void {
  if (isDeepStrictEqual(actual, expected)) return;
  violated(
    'derived state equals its source',
    `${subject}: ${abbreviate(actual)}, not ${abbreviate(expected)}`,
  );
}

/** A lease that the log has renewed ahead of time is open. A node that does not know that never closes it. */
function checkOpenLeases(id: string, { store, internals }: Replica): void {
  for (const lease of store.leases.entries())
    if (lease.deadline - lease.ttl * 1_000 > store.time + MIN_AHEAD_MS && !internals.renewals.isOpen(lease))
      expectEqual(`whether lease ${lease.id} is open at ${id}`, false, true);
}

/** Compares the running totals of a store with those of one that is built from its records, as from a snapshot. */
function checkTotals(id: string, store: Store, { Store, serializeStore, ImageReader }: Build): void {
  // Reading some totals refreshes them, which must not repair the node's own.
  const copy = new Store(store, NO_HISTORY);
  copy.history.resetTo(store.rev);
  const reader = new ImageReader();
  for (const record of serializeStore(copy)) reader.addRecord(record);
  const rebuilt = reader.finish();
  const [actual, expected] = [totalsOf(copy), totalsOf(rebuilt)];
  for (const [name, total] of Object.entries(actual))
    expectEqual(`${name} at ${id}`, total, expected[name as keyof typeof expected]);
  // A write does not move its session in the index of deadlines, so the index may be early.
  const [indexed = NEVER, due = NEVER] = [copy.sessions.nextExpiry, rebuilt.sessions.nextExpiry];
  if (indexed > due) expectEqual(`the next expiry of a session at ${id}`, indexed, due);
}

function totalsOf(store: Store) {
  const { leases, access, quotaUsage } = store;
  const { history: _, ...memory } = store.memory;
  return {
    'the memory': { ...memory, access: access.bytes, removals: store.removalBytes() },
    'the next expiry of a lease': leases.nextExpiry,
    'the keys of leases': [...leases.entries()].map(({ id, keys }) => [
      id,
      keys,
      leases.keysOf(id, keys + 1),
    ]),
    'the quota usage': Array.from({ length: access.lastId + 1 }, (_, user) => quotaUsage.forUser(user)),
  };
}

function checkLog(id: string, { core: { state } }: Replica): void {
  const { log, role, peers, progress, configuration } = state;
  const cachedBytes = log
    .range(log.firstCachedIndex, log.last.index)
    .reduce((sum, { size }) => sum + size, 0);
  expectEqual(`the size of the cached entries at ${id}`, log.cachedBytes, cachedBytes);
  const members = Object.keys(configuration.nodes).filter(member => member !== id);
  expectEqual(`the peers of ${id}`, peers, members);
  // A leader also tracks the members that it has just removed.
  const tracked = role === 'leader' ? members.filter(member => progress.has(member)) : [...progress.keys()];
  expectEqual(`the members whose progress ${id} tracks`, tracked, role === 'leader' ? members : []);
}

/** What a node still counts as in progress. Once its clients have stopped, each of these is a leak. */
export function unfinishedWorkOf({ node: { replica } }: SimProcess): string[] {
  if (replica === undefined) return [];
  const { writes, reads, applier, loader } = replica.internals;
  const isUnfinished = {
    'waiting writes': writes.isWaiting,
    'bytes of writes in its window': writes.pendingBytes !== 0,
    'waiting reads': reads.isWaiting || reads.isPaused,
    'replies to forwarded requests': replica.hasPendingReplies,
    'entries to apply': applier.hasEntries || applier.isInLongCommand || loader.isLoading,
    'copies of the store': replica.store.pins.size > 0,
  };
  return Object.entries(isUnfinished).flatMap(([work, isLeft]) => (isLeft ? [work] : []));
}
