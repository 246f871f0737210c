import type { Entry } from '../kv/keyspace.ts';

/** The change of one key in a revision. */
export interface KeyEvent {
  readonly key: string;
  /** The new entry; undefined if the key was deleted. */
  readonly entry: Entry | undefined;
  /** The entry before this revision; undefined if the key was absent, or was created and deleted in this revision. */
  readonly prev: Entry | undefined;
}

/** The events of one revision, at most one for each key. */
export type Revision = readonly KeyEvent[];

/** When a revision was made, and by whom. Consecutive revisions with the same time and user share one object. */
export interface Attribution {
  /** The leader's clock, in Unix milliseconds. Undefined below `FEATURE_LEVEL.auditLog`. */
  readonly date: number | undefined;
  /** The user name, or the name in the client certificate; undefined for an anonymous client. */
  readonly user: string | undefined;
  /** The `message` of the write. */
  readonly message?: string;
}

export const UNATTRIBUTED: Attribution = { date: undefined, user: undefined };

export interface HistoryBounds {
  readonly revisions: number;
  readonly characters: number;
  /** Revisions younger than this, in milliseconds of cluster time, are retained beyond the `revisions` limit. */
  readonly time?: number;
  /** Like `time`, but as far as spare memory allows (see `HistoryRetention`). */
  readonly extendedTime?: number;
  /** The size that spare memory currently allows. It has no effect while it is below `characters`. */
  readonly extendedCharacters?: number;
}

export const UNBOUNDED_HISTORY: HistoryBounds = {
  revisions: Number.POSITIVE_INFINITY,
  characters: Number.POSITIVE_INFINITY,
};
export const DEFAULT_HISTORY = { revisions: 10_000, characters: 67_108_864 } as const;
/** The `extendedTime` of a node with an etcd port. Kubernetes compacts etcd at this interval. */
export const ETCD_HISTORY_TIME_MS = 300_000;
export const NO_HISTORY: HistoryBounds = { revisions: 0, characters: 0 };

/** A full chunk is shared between copies, and freed as a whole. */
const REVISIONS_PER_CHUNK = 32;
/** A revision above this size is freed as soon as it is compacted, without waiting for the rest of its chunk. */
const LARGE_REVISION_CHARACTERS = 65_536;
/** The estimated memory overhead of an event, in characters. */
export const EVENT_CHARACTERS = 64;

/** Consecutive revisions, in parallel arrays to save memory. */
interface HistoryChunk {
  /** A revision with one event is stored as that event. Most revisions have only one. */
  readonly revisions: (Revision | KeyEvent)[];
  /** For each revision, the value of `#addedCharacters` after it. */
  readonly offsets: number[];
  readonly attributions: Attribution[];
  /** The cluster time of the last revision. */
  time: number;
}

/**
 * The recent revisions with their events, so that a watch can start in the past. The history is not replicated state:
 * no write depends on it, and nodes may retain different amounts. Snapshots include it, so that watches can resume
 * after a restart.
 */
export class History {
  #bounds: HistoryBounds;
  /** The first chunk may start with revisions that are already compacted. */
  #chunks: HistoryChunk[] = [];
  /** The revision at the start of the first chunk. */
  #firstRev = 1;
  #lastRev = 0;
  #compactedRev = 0;
  #inheritedRev = 0;
  /** Running totals, whose difference is the current size. */
  #addedCharacters = 0;
  #removedCharacters = 0;
  /** See `setWatchProgress`. */
  #dispatchedRev = Number.POSITIVE_INFINITY;
  #deliveredRev = Number.POSITIVE_INFINITY;
  /** The largest revision that some watch has not received yet, and its size. */
  #largestUndeliveredRev = 0;
  #largestCharacters = 0;
  /** Revisions up to this one are compacted even if they are within the bounds. */
  #compactTargetRev = 0;
  /** The cluster time of the last revision. */
  #time = 0;
  #earlyCompactions = 0;
  #attribution = UNATTRIBUTED;
  #compactedAttribution = UNATTRIBUTED;

  /** Creates an empty history, or a copy of `source` that shares its full chunks. */
  constructor(bounds: HistoryBounds, source?: History) {
    this.#bounds = bounds;
    if (source === undefined) return;
    // Only the last chunk can still change.
    this.#chunks = source.#chunks.map((chunk, index) =>
      index === source.#chunks.length - 1 ? copyChunk(chunk) : chunk,
    );
    this.#firstRev = source.#firstRev;
    this.#lastRev = source.#lastRev;
    this.#compactedRev = source.#compactedRev;
    this.#inheritedRev = source.#inheritedRev;
    this.#addedCharacters = source.#addedCharacters;
    this.#removedCharacters = source.#removedCharacters;
    this.#dispatchedRev = source.#dispatchedRev;
    this.#deliveredRev = source.#deliveredRev;
    this.#largestUndeliveredRev = source.#largestUndeliveredRev;
    this.#largestCharacters = source.#largestCharacters;
    this.#compactTargetRev = source.#compactTargetRev;
    this.#time = source.#time;
    this.#earlyCompactions = source.#earlyCompactions;
    this.#attribution = source.#attribution;
    this.#compactedAttribution = source.#compactedAttribution;
  }

  get bounds(): HistoryBounds {
    return this.#bounds;
  }

  /** The estimated size of the retained revisions. */
  get characters(): number {
    return this.#addedCharacters - this.#removedCharacters;
  }

  /** The characters of all revisions that were ever added. */
  get addedCharacters(): number {
    return this.#addedCharacters;
  }

  /** How many revisions the size limit has compacted before they reached the age to be retained. */
  get earlyCompactions(): number {
    return this.#earlyCompactions;
  }

  /**
   * Drops the revisions that only spare memory holds. A copy for a snapshot or a backup must do so at once: it can live
   * for minutes, and would keep that memory in use when the keys need it.
   */
  dropExtension(): void {
    const { revisions, characters, time, extendedTime } = this.#bounds;
    if (extendedTime === undefined) return;
    let rev = Math.max(this.#compactedRev, time === undefined ? this.#lastRev - revisions : 0);
    for (let high = this.#lastRev; rev < high; ) {
      const middle = rev + Math.floor((high - rev) / 2);
      if (this.charactersAfter(middle) > characters) rev = middle + 1;
      else high = middle;
    }
    this.#compactedAttribution = this.attributionOf(rev);
    this.#removedCharacters = this.#addedCharacters - this.charactersAfter(rev);
    this.#compactedRev = rev;
    const chunkCount = Math.floor((rev + 1 - this.#firstRev) / REVISIONS_PER_CHUNK);
    this.#chunks.splice(0, chunkCount);
    this.#firstRev += chunkCount * REVISIONS_PER_CHUNK;
  }

  /** The characters of the retained revisions after this one. */
  charactersAfter(rev: number): number {
    if (rev >= this.#lastRev) return 0;
    return rev <= this.#compactedRev ? this.characters : this.#addedCharacters - this.#offsetOf(rev);
  }

  #offsetOf(rev: number): number {
    return this.#chunkOf(rev).offsets[(rev - this.#firstRev) % REVISIONS_PER_CHUNK] ?? this.#addedCharacters;
  }

  setBounds(bounds: HistoryBounds): void {
    this.#bounds = bounds;
    if (bounds.revisions === 0) this.resetTo(this.#lastRev);
    this.#compact();
  }

  /**
   * Records the progress of the watches: synced ones have every revision through `dispatchedRev`, and those that are
   * catching up have every revision through `deliveredRev`. To retain undelivered revisions, the history may grow to
   * twice its bounds, plus one revision of any size. `extendedCharacters` is not doubled, since no more memory is spare.
   */
  setWatchProgress(dispatchedRev: number, deliveredRev = dispatchedRev): void {
    this.#dispatchedRev = dispatchedRev;
    this.#deliveredRev = deliveredRev;
    this.#compact();
  }

  /** Compacts through `rev`. Revisions not yet dispatched to the watches are compacted after their dispatch. */
  compactThrough(rev: number): void {
    this.#compactTargetRev = Math.max(rev, this.#compactTargetRev);
    this.#compact();
  }

  /** The last compacted revision; 0 if there is none. */
  get compacted(): number {
    return this.#compactedRev;
  }

  /**
   * The last revision inherited from a predecessor cluster. Revisions up to it can be listed but not watched, since a
   * client may have seen revisions of that cluster that were lost.
   */
  get inherited(): number {
    return this.#inheritedRev;
  }

  /** See `Store.rebaseForNewCluster`. */
  rebase(offset: number): void {
    this.#firstRev += offset;
    this.#lastRev += offset;
    this.#compactedRev += offset;
    this.#inheritedRev = this.#lastRev;
  }

  restoreInherited(rev: number): void {
    this.#inheritedRev = rev;
  }

  get lastRev(): number {
    return this.#lastRev;
  }

  /** The events of a revision; undefined if it was compacted or does not exist yet. */
  at(rev: number): Revision | undefined {
    if (rev <= this.#compactedRev || rev > this.#lastRev) return undefined;
    const revision = this.#chunkOf(rev).revisions[(rev - this.#firstRev) % REVISIONS_PER_CHUNK];
    return revision === undefined || isRevision(revision) ? revision : [revision];
  }

  /** The time and user of a retained revision, or of the last compacted one. */
  attributionOf(rev: number): Attribution {
    if (rev === this.#compactedRev) return this.#compactedAttribution;
    if (rev < this.#compactedRev || rev > this.#lastRev) return UNATTRIBUTED;
    return this.#chunkOf(rev).attributions[(rev - this.#firstRev) % REVISIONS_PER_CHUNK] ?? UNATTRIBUTED;
  }

  /** The revision after the last one known to be older than `date`, or else the oldest retained revision. */
  firstSince(date: number): number {
    const isOlder = (attribution: Attribution | undefined) => (attribution?.date ?? date) < date;
    const index = this.#chunks.findLastIndex(({ attributions }) => isOlder(attributions.at(-1))) + 1;
    const lastOlderIndex = this.#chunks[index]?.attributions.findLastIndex(isOlder) ?? -1;
    const lastOlderRev = this.#firstRev + index * REVISIONS_PER_CHUNK + lastOlderIndex;
    return Math.min(Math.max(lastOlderRev, this.#compactedRev), this.#lastRev) + 1;
  }

  #chunkOf(rev: number): HistoryChunk {
    const chunk = this.#chunks[Math.floor((rev - this.#firstRev) / REVISIONS_PER_CHUNK)];
    if (chunk === undefined) throw new Error(`broken invariant: revision ${rev} is not in the history`);
    return chunk;
  }

  /** Appends a revision. `time` is its cluster time, and `characters` the sum of `charactersOf` over its events. */
  add(
    revision: Revision,
    time = 0,
    characters = revision.reduce((sum, event) => sum + this.charactersOf(event), 0),
    attribution = UNATTRIBUTED,
  ): void {
    this.#lastRev += 1;
    this.#time = time;
    this.#attribution = attribution;
    if (this.#bounds.revisions === 0) {
      this.resetTo(this.#lastRev);
      return;
    }
    let chunk = this.#chunks.at(-1);
    if (chunk === undefined || chunk.revisions.length === REVISIONS_PER_CHUNK) {
      chunk = { revisions: [], offsets: [], attributions: [], time };
      this.#chunks.push(chunk);
    }
    const [event] = revision;
    chunk.revisions.push(event !== undefined && revision.length === 1 ? event : revision);
    this.#addedCharacters += characters + (attribution.message?.length ?? 0);
    chunk.offsets.push(this.#addedCharacters);
    chunk.attributions.push(attribution);
    chunk.time = time;
    if (characters >= this.#largestNeededCharacters) {
      this.#largestUndeliveredRev = this.#lastRev;
      this.#largestCharacters = characters;
    }
    this.#compact();
  }

  /** The size charged for an event of the next revision. */
  charactersOf(event: KeyEvent): number {
    return (
      EVENT_CHARACTERS + event.key.length + (event.entry?.value.length ?? 0) + this.prevCharactersOf(event)
    );
  }

  /**
   * The size charged for an event's previous value: 0 if an earlier retained revision holds that value. The value stays
   * uncharged after that revision is compacted, so the real size can be up to twice the charged size.
   */
  prevCharactersOf({ prev }: KeyEvent): number {
    return prev === undefined || prev.mod > this.#compactedRev ? 0 : prev.value.length;
  }

  /** Discards the history, and continues after `rev`, which was written at `date`. */
  resetTo(rev: number, date = rev === this.#lastRev ? this.#attribution.date : undefined): void {
    this.#compactedAttribution = { date, user: undefined };
    this.#chunks = [];
    this.#firstRev = rev + 1;
    this.#lastRev = rev;
    this.#compactedRev = rev;
    this.#removedCharacters = this.#addedCharacters;
  }

  /** The size of the largest undelivered revision; 0 once it is delivered or compacted. */
  get #largestNeededCharacters(): number {
    return this.#largestUndeliveredRev > Math.max(this.#compactedRev, this.#deliveredRev)
      ? this.#largestCharacters
      : 0;
  }

  get #shouldRemoveOldest(): boolean {
    if (this.#compactedRev < Math.min(this.#compactTargetRev, this.#dispatchedRev)) return true;
    const { revisions, characters, extendedCharacters = 0 } = this.#bounds;
    const count = this.#lastRev - this.#compactedRev;
    const isOldestUndelivered = this.#compactedRev >= this.#deliveredRev;
    if (isOldestUndelivered && count <= 1) return false;
    const maxCharacters = isOldestUndelivered
      ? Math.max(2 * characters, extendedCharacters) + this.#largestNeededCharacters
      : Math.max(characters, extendedCharacters);
    if (this.characters > maxCharacters) return true;
    if (count <= (isOldestUndelivered ? 2 * revisions : revisions)) return false;
    return !this.#isOldestRecent;
  }

  get #isOldestRecent(): boolean {
    const time = this.#bounds.extendedTime ?? this.#bounds.time;
    return time !== undefined && (this.#chunks[0]?.time ?? 0) + time >= this.#time;
  }

  #compact(): void {
    while (this.#shouldRemoveOldest) {
      if (this.#compactedRev >= this.#compactTargetRev && this.#isOldestRecent) this.#earlyCompactions += 1;
      this.#compactedAttribution = this.attributionOf(this.#compactedRev + 1);
      this.#compactedRev += 1;
      const size = this.#offsetOf(this.#compactedRev) - this.#removedCharacters;
      this.#removedCharacters += size;
      if (this.#compactedRev - this.#firstRev + 1 < REVISIONS_PER_CHUNK) {
        if (size > LARGE_REVISION_CHARACTERS) this.#clearRevision(this.#compactedRev);
        continue;
      }
      this.#chunks.shift();
      this.#firstRev += REVISIONS_PER_CHUNK;
    }
  }

  /** Frees the events of one revision, without affecting copies that share its chunk. */
  #clearRevision(rev: number): void {
    const index = rev - this.#firstRev;
    const chunk = copyChunk(this.#chunkOf(rev));
    chunk.revisions[index % REVISIONS_PER_CHUNK] = [];
    this.#chunks[Math.floor(index / REVISIONS_PER_CHUNK)] = chunk;
  }
}

function copyChunk({ revisions, offsets, attributions, time }: HistoryChunk): HistoryChunk {
  return { revisions: [...revisions], offsets: [...offsets], attributions: [...attributions], time };
}

function isRevision(stored: Revision | KeyEvent): stored is Revision {
  return Array.isArray(stored);
}
