import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import type { Notification } from '../../ports/requests.ts';
import type { Revision } from '../../state/history.ts';
import type { Work } from '../../state/work.ts';
import type { ReplicaContext } from '../context.ts';
import { bytesOfEvents, EventSerializer } from './event-serializer.ts';
import type { WatchBatch, WatchGroup } from './watcher.ts';

const CACHE_TTL_MS = 5_000;

type Context = Pick<ReplicaContext, 'store' | 'clock' | 'ledger'>;

/**
 * Reads the history in batches. The watchers of a group that are at the same revision get the same batch, so it is
 * serialised and encoded once.
 */
export class WatchBatches {
  readonly #context: Context;
  readonly #serializer: EventSerializer;
  #serializerClearedAt = 0;
  /** Recent batches, by watch group and first revision. */
  readonly #cache = new Map<WatchGroup, Map<number, WatchBatch>>();
  #cachedBytes = 0;
  /**
   * The latest oversized batch of a few groups, kept apart so that clearing the cache does not evict it. After a node failure
   * many watchers replay it at once, and would each serialise it.
   */
  readonly #longBatches = new Map<WatchGroup, { readonly batch: WatchBatch; usedAt: number }>();

  constructor(context: Context) {
    this.#context = context;
    this.#serializer = new EventSerializer(context.ledger.accounts.notifications, context.ledger.heap);
  }

  /** The batch of a watcher that is catching up. Undefined if `firstRev` is compacted. */
  *read(group: WatchGroup, firstRev: number): Work<WatchBatch | undefined> {
    const { store, clock } = this.#context;
    const long = this.#longBatches.get(group);
    if (long?.batch.firstRev === firstRev) {
      long.usedAt = clock.now();
      return long.batch;
    }
    const cached = this.#cache.get(group)?.get(firstRev);
    const revision = store.history.at(firstRev);
    if (cached !== undefined || revision === undefined) return cached;
    const batch = yield* this.build(group, firstRev, yield* group.select(revision), store.rev);
    if (batch.bytes > THRESHOLDS.watchBatchBytes) {
      if (this.#longBatches.size >= THRESHOLDS.cachedLongWatchBatches) this.#longBatches.clear();
      this.#longBatches.set(group, { batch, usedAt: clock.now() });
    } else if (group.watchers.size > 1) {
      if (this.#cachedBytes >= THRESHOLDS.watchBatchCacheBytes) this.#clearCache();
      this.#cachedBytes += batch.bytes;
      this.#cache.set(group, (this.#cache.get(group) ?? new Map()).set(firstRev, batch));
    }
    return batch;
  }

  /** Starts a batch with the group's events of one revision, and adds the revisions up to `lastRev` that fit. */
  *build(group: WatchGroup, firstRev: number, firstEvents: Revision, lastRev: number): Work<WatchBatch> {
    const { prev = false, who = false } = group.selection;
    const { history } = this.#context.store;
    // The protocols rely on getting a large revision on its own.
    const maxEvents = Math.min(THRESHOLDS.watchBatchScannedEvents, THRESHOLDS.largeRevisionEvents);
    const maxBytes = Math.min(THRESHOLDS.watchBatchBytes, THRESHOLDS.largeRevisionBytes);
    // Collect all events before the first `yield`, since the history may be compacted while this generator is paused.
    const matches = [];
    let [rev, bytes, scannedEvents] = [firstRev, 0, 0];
    for (; rev <= lastRev; rev += 1) {
      const revision = rev === firstRev ? firstEvents : history.at(rev);
      if (revision === undefined) break;
      scannedEvents += revision.length;
      if (rev > firstRev && scannedEvents > maxEvents) break;
      const events = rev === firstRev ? revision : revision.filter(({ key }) => group.includes(key));
      if (events.length === 0) continue;
      const total = bytes + bytesOfEvents(events, prev);
      if (rev > firstRev && total > maxBytes) break;
      matches.push({ rev, events, author: who ? history.attributionOf(rev) : undefined });
      bytes = total;
    }
    const notifications: Notification[] = [];
    for (const { rev, events, author } of matches)
      notifications.push(yield* this.#serializer.notificationOf(rev, events, prev, author));
    return { firstRev, nextRev: rev, notifications, bytes };
  }

  sweep(now: number): void {
    this.#clearCache();
    for (const [group, { usedAt }] of this.#longBatches)
      if (now - usedAt > CACHE_TTL_MS) this.#longBatches.delete(group);
    if (now - this.#serializerClearedAt <= CACHE_TTL_MS) return;
    this.#serializer.clear();
    this.#serializerClearedAt = now;
  }

  clear(): void {
    this.#clearCache();
    this.#longBatches.clear();
    this.#serializer.clear();
  }

  #clearCache(): void {
    this.#cache.clear();
    this.#cachedBytes = 0;
  }
}
