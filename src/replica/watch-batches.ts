import type { Notification } from '../ports/requests.ts';
import type { History, KeyEvent } from '../state/history.ts';
import type { Work } from '../state/store.ts';
import { runToCompletion } from '../state/work.ts';
import { charactersOf, type WatchGroup } from './watcher.ts';

/** A batch is built in one step, so these limits bound the work as well as the message. */
const MAX_BATCH_CHARACTERS = 65_536;
const MAX_SCANNED_EVENTS = 1_024;
const MAX_CACHED_CHARACTERS = 2_097_152;

/** The notifications of a group for consecutive revisions, up to but excluding `nextRev`. */
export interface WatchBatch {
  readonly notifications: readonly Notification[];
  readonly nextRev: number;
  readonly characters: number;
}

type BuildNotification = (group: WatchGroup, rev: number, events: readonly KeyEvent[]) => Work<Notification>;

/**
 * Batches small revisions for lagging watchers. The watchers of a group that are at the same revision get the same
 * batch, so it is encoded once, and the cost per watcher does not depend on the number of revisions.
 */
export class WatchBatches {
  readonly #buildNotification: BuildNotification;
  /** By group and first revision. */
  readonly #cache = new Map<WatchGroup, Map<number, WatchBatch>>();
  #cachedCharacters = 0;

  constructor(buildNotification: BuildNotification) {
    this.#buildNotification = buildNotification;
  }

  /** A batch that starts at `from` and ends at `lastRev` at the latest. Undefined if `from` is large or compacted. */
  get(history: History, group: WatchGroup, from: number, lastRev: number): WatchBatch | undefined {
    const cached = this.#cache.get(group)?.get(from);
    if (cached !== undefined) return cached;
    const batch = this.#build(history, group, from, lastRev);
    if (batch.nextRev === from) return undefined;
    if (group.watchers.size === 1) return batch;
    if (this.#cachedCharacters >= MAX_CACHED_CHARACTERS) this.clear();
    this.#cachedCharacters += batch.characters;
    this.#cache.set(group, (this.#cache.get(group) ?? new Map()).set(from, batch));
    return batch;
  }

  clear(): void {
    this.#cache.clear();
    this.#cachedCharacters = 0;
  }

  #build(history: History, group: WatchGroup, from: number, lastRev: number): WatchBatch {
    const notifications: Notification[] = [];
    let [rev, scannedEvents, characters] = [from, 0, 0];
    for (; rev <= lastRev; rev += 1) {
      const revision = history.at(rev);
      if (revision === undefined) break;
      scannedEvents += revision.length;
      if (scannedEvents > MAX_SCANNED_EVENTS) break;
      const events = revision.filter(({ key }) => group.includes(key));
      if (events.length === 0) continue;
      const total = characters + charactersOf(events, group.selection.prev);
      if (total > MAX_BATCH_CHARACTERS) break;
      notifications.push(runToCompletion(this.#buildNotification(group, rev, events)));
      characters = total;
    }
    return { notifications, nextRev: rev, characters };
  }
}
