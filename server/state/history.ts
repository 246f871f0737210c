import { partitionPoint } from '../../src/collections/partition-point.ts';
import type { Entry } from '../../src/kv/keyspace.ts';
import { BrokenInvariantError } from '../../src/raft/invariant-error.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import { entryBytes, OBJECT_BYTES, stringBytes } from '../memory/sizes.ts';
import { SkippedRevisions } from './skipped-revisions.ts';
import type { Work } from './work.ts';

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
  /** Like `time`, but may also exceed the `characters` limit while there is spare memory (see `History.fitMemory`). */
  readonly extendedTime?: number;
}

export const UNBOUNDED_HISTORY: HistoryBounds = {
  revisions: Number.POSITIVE_INFINITY,
  characters: Number.POSITIVE_INFINITY,
};
export const DEFAULT_HISTORY = { revisions: 10_000, characters: 67_108_864 } as const;
export const NO_HISTORY: HistoryBounds = { revisions: 0, characters: 0 };

/** Revisions are stored in chunks. Copies of the history share full chunks, and a chunk is freed as a whole. */
const REVISIONS_PER_CHUNK = 32;
/** A revision above this size is freed as soon as it is compacted, without waiting for the rest of its chunk. */
const LARGE_REVISION_BYTES = 16_384;
/** The fixed overhead of an event, counted against the history's size limit in addition to its key and value. */
const EVENT_OVERHEAD_CHARACTERS = 64;

/** The memory that only this event keeps alive. Its new entry is charged to the store until it is replaced. */
export function eventBytes({ key, prev }: KeyEvent): number {
  return OBJECT_BYTES.event + (prev === undefined ? 0 : stringBytes(key) + entryBytes(prev.value));
}

const NO_SIZE = { characters: 0, bytes: 0 };

/** Consecutive revisions, in parallel arrays to save memory. */
interface HistoryChunk {
  /** A revision with one event is stored as that event. Most revisions have only one. */
  readonly revisions: (Revision | KeyEvent)[];
  /** For each revision, the total characters and bytes of all revisions up to and including it. */
  readonly offsets: number[];
  readonly byteOffsets: number[];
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
  #skipped = new SkippedRevisions();
  /** The position of the revision at the start of the first chunk (see `SkippedRevisions`). */
  #firstPosition = 1;
  #lastRev = 0;
  #compactedRev = 0;
  #inheritedRev = 0;
  /** Running totals, whose difference is the current size. */
  #addedCharacters = 0;
  #removedCharacters = 0;
  #addedBytes = 0;
  #removedBytes = 0;
  /** See `fitMemory`. */
  #maxBytes = Number.POSITIVE_INFINITY;
  #extendedBytes = 0;
  /** See `setWatchProgress`. */
  #dispatchedRev = Number.POSITIVE_INFINITY;
  #deliveredRev = Number.POSITIVE_INFINITY;
  /** The largest revision that some watch has not received yet, and its sizes. */
  #largestUndeliveredRev = 0;
  #largest = NO_SIZE;
  /** Revisions up to this one are compacted even if they are within the bounds. */
  #compactTargetRev = 0;
  /** The cluster time of the last revision. */
  #time = 0;
  #earlyCompactions = 0;
  #attribution = UNATTRIBUTED;
  #compactedAttribution = UNATTRIBUTED;
  #backdatedRevs: readonly number[] = [];

  /** Creates an empty history, or a copy of `source` that shares its full chunks. */
  constructor(bounds: HistoryBounds, source?: History) {
    this.#bounds = bounds;
    if (source === undefined) return;
    // Only the last chunk can still change.
    const last = source.#chunks.at(-1);
    this.#chunks = source.#chunks.slice();
    if (last !== undefined) this.#chunks[this.#chunks.length - 1] = copyChunk(last);
    this.#skipped = source.#skipped;
    this.#firstPosition = source.#firstPosition;
    this.#lastRev = source.#lastRev;
    this.#compactedRev = source.#compactedRev;
    this.#inheritedRev = source.#inheritedRev;
    this.#addedCharacters = source.#addedCharacters;
    this.#removedCharacters = source.#removedCharacters;
    this.#addedBytes = source.#addedBytes;
    this.#removedBytes = source.#removedBytes;
    this.#maxBytes = source.#maxBytes;
    this.#extendedBytes = source.#extendedBytes;
    this.#dispatchedRev = source.#dispatchedRev;
    this.#deliveredRev = source.#deliveredRev;
    this.#largestUndeliveredRev = source.#largestUndeliveredRev;
    this.#largest = source.#largest;
    this.#compactTargetRev = source.#compactTargetRev;
    this.#time = source.#time;
    this.#earlyCompactions = source.#earlyCompactions;
    this.#attribution = source.#attribution;
    this.#compactedAttribution = source.#compactedAttribution;
    this.#backdatedRevs = source.#backdatedRevs;
  }

  get bounds(): HistoryBounds {
    return this.#bounds;
  }

  /** How long revisions are to be retained, in milliseconds; 0 if their age does not matter. */
  get retentionMs(): number {
    return this.#bounds.extendedTime ?? this.#bounds.time ?? 0;
  }

  /** The memory of the retained revisions. */
  get bytes(): number {
    return this.#addedBytes - this.#removedBytes;
  }

  /**
   * The part of `bytes` that cannot be freed, because watches still need it: all revisions that live watches have not
   * received, and the largest revision that a watch which is catching up has not received.
   */
  get awaitedBytes(): number {
    const isLargestDispatched = this.#largestUndeliveredRev <= this.#dispatchedRev;
    return this.bytesAfter(this.#dispatchedRev) + (isLargestDispatched ? this.#largestNeeded.bytes : 0);
  }

  /** The size of the retained revisions, as `HistoryBounds.characters` counts it. */
  get characters(): number {
    return this.#addedCharacters - this.#removedCharacters;
  }

  /** The characters of all revisions that were ever added. */
  get addedCharacters(): number {
    return this.#addedCharacters;
  }

  /** How many revisions were compacted for lack of memory before they reached the age to be retained. */
  get earlyCompactions(): number {
    return this.#earlyCompactions;
  }

  /**
   * Drops the revisions that exceed the bounds and are retained only because of `extendedTime`. A copy for a snapshot
   * or a backup must do so at once: it can live for minutes, and would keep that memory in use when the keys need it.
   */
  dropExtension(): void {
    const { revisions, characters, time, extendedTime } = this.#bounds;
    if (extendedTime === undefined) return;
    const oldestByCount = this.#skipped.revAt(this.#skipped.positionOf(this.#lastRev) - revisions);
    const oldest = Math.max(this.#compactedRev, time === undefined ? oldestByCount : 0);
    const rev = partitionPoint(
      oldest,
      this.#lastRev,
      candidate => this.charactersAfter(candidate) > characters,
    );
    this.#compactedAttribution = this.attributionOf(rev);
    this.#removedCharacters = this.#addedCharacters - this.charactersAfter(rev);
    this.#removedBytes = this.#addedBytes - this.bytesAfter(rev);
    this.#compactedRev = rev;
    const chunkCount = Math.floor((this.#indexOf(rev) + 1) / REVISIONS_PER_CHUNK);
    this.#chunks.splice(0, chunkCount);
    this.#firstPosition += chunkCount * REVISIONS_PER_CHUNK;
  }

  /** The characters of the retained revisions after this one. */
  charactersAfter(rev: number): number {
    if (rev >= this.#lastRev) return 0;
    return this.#isNoneRetainedThrough(rev)
      ? this.characters
      : this.#addedCharacters - this.#offsetOf(rev, 'offsets');
  }

  bytesAfter(rev: number): number {
    if (rev >= this.#lastRev) return 0;
    return this.#isNoneRetainedThrough(rev)
      ? this.bytes
      : this.#addedBytes - this.#offsetOf(rev, 'byteOffsets');
  }

  #isNoneRetainedThrough(rev: number): boolean {
    return rev < this.#skipped.next(this.#compactedRev);
  }

  #countAfter(rev: number): number {
    return this.#indexOf(this.#lastRev) - this.#indexOf(rev);
  }

  /** The index of a revision, counted through all chunks. */
  #indexOf(rev: number): number {
    return this.#skipped.positionOf(rev) - this.#firstPosition;
  }

  /** Whether the revisions after this one exceed `maxCharacters`, or a quarter of what the history can retain. */
  isFarBehind(rev: number, maxCharacters: number): boolean {
    const { revisions, characters } = this.#bounds;
    if (this.#countAfter(rev) > revisions / 4 || this.bytesAfter(rev) > this.#maxBytes / 4) return true;
    return this.charactersAfter(rev) > Math.min(maxCharacters, characters / 4);
  }

  #offsetOf(rev: number, unit: 'offsets' | 'byteOffsets'): number {
    return this.#chunkOf(rev)[unit][this.#indexOf(rev) % REVISIONS_PER_CHUNK] as number;
  }

  /**
   * Limits the memory of the history to `maxBytes` plus `awaitedBytes`, whatever its bounds. While it uses at most
   * `extendedBytes`, it may exceed `bounds.characters`.
   */
  fitMemory(maxBytes: number, extendedBytes = 0): void {
    this.#maxBytes = maxBytes;
    this.#extendedBytes = extendedBytes;
    this.#compact();
  }

  setBounds(bounds: HistoryBounds): void {
    this.#bounds = bounds;
    if (bounds.revisions === 0) this.resetTo(this.#lastRev);
    this.#compact();
  }

  /**
   * Records the progress of the watches: live ones have every revision through `dispatchedRev`, and those that are
   * catching up have every revision through `deliveredRev`. To retain undelivered revisions, the history may grow to
   * twice its bounds, plus one revision of any size. The limits of `fitMemory` are not doubled.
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

  /** See `rebaseForNewCluster`. */
  rebase(offset: number): void {
    this.#skipped = this.#skipped.rebase(offset);
    this.#firstPosition += offset;
    this.#lastRev += offset;
    this.#compactedRev += offset;
    this.#backdatedRevs = this.#backdatedRevs.map(rev => rev + offset);
    this.#inheritedRev = this.#lastRev;
  }

  restoreInherited(rev: number): void {
    this.#inheritedRev = rev;
  }

  get skipped(): SkippedRevisions {
    return this.#skipped;
  }

  /** Must be followed by `resetTo`. */
  restoreSkipped(skipped: SkippedRevisions): void {
    this.#skipped = skipped;
  }

  /**
   * Appends `rev` as an empty, inherited revision, and skips the numbers before it. It has the date of the last revision,
   * since it has the same keys, so that a search by time never ends at a skipped number.
   */
  skipTo(rev: number, time: number): void {
    const { date } = this.attributionOf(this.#lastRev);
    this.#skipped = this.#skipped.with([this.#lastRev, rev]);
    this.add([], time, 0, { date, user: undefined });
    this.#inheritedRev = rev;
  }

  get lastRev(): number {
    return this.#lastRev;
  }

  /** The events of a revision; undefined if it was compacted or skipped, or does not exist yet. */
  at(rev: number): Revision | undefined {
    if (rev <= this.#compactedRev || rev > this.#lastRev || this.#skipped.has(rev)) return undefined;
    const revision = this.#chunkOf(rev).revisions[this.#indexOf(rev) % REVISIONS_PER_CHUNK];
    return revision === undefined || isRevision(revision) ? revision : [revision];
  }

  /** The time and user of a retained revision, or of the last compacted one. */
  attributionOf(rev: number): Attribution {
    if (rev < this.#compactedRev || rev > this.#lastRev) return UNATTRIBUTED;
    if (this.#isNoneRetainedThrough(rev)) return this.#compactedAttribution;
    return this.#chunkOf(rev).attributions[this.#indexOf(rev) % REVISIONS_PER_CHUNK] ?? UNATTRIBUTED;
  }

  momentOf(rev: number): { readonly rev: number; readonly date: number | undefined } {
    return { rev, date: this.attributionOf(rev).date };
  }

  /** The revisions whose date is earlier than that of the previous one. Some may be compacted. */
  get backdatedRevs(): readonly number[] {
    return this.#backdatedRevs;
  }

  #chunkOf(rev: number): HistoryChunk {
    const chunk = this.#chunks[Math.floor(this.#indexOf(rev) / REVISIONS_PER_CHUNK)];
    if (chunk === undefined) throw new BrokenInvariantError(`revision ${rev} is not in the history`);
    return chunk;
  }

  /** Appends a revision made at the cluster time `time`. Its sizes are the sums of `charactersOf` and `eventBytes`. */
  add(
    revision: Revision,
    time = 0,
    characters = revision.reduce((sum, event) => sum + this.charactersOf(event), 0),
    attribution = UNATTRIBUTED,
    bytes = revision.reduce((sum, event) => sum + eventBytes(event), 0),
  ): void {
    const rev = this.#skipped.next(this.#lastRev);
    if ((attribution.date ?? 0) < (this.attributionOf(this.#lastRev).date ?? 0))
      this.#backdatedRevs = [...this.#backdatedRevs.filter(other => other > this.#compactedRev), rev];
    this.#lastRev = rev;
    this.#time = time;
    this.#attribution = attribution;
    if (this.#bounds.revisions === 0) {
      this.resetTo(this.#lastRev);
      return;
    }
    let chunk = this.#chunks.at(-1);
    if (chunk === undefined || chunk.revisions.length === REVISIONS_PER_CHUNK) {
      chunk = { revisions: [], offsets: [], byteOffsets: [], attributions: [], time };
      this.#chunks.push(chunk);
    }
    const [event] = revision;
    chunk.revisions.push(event !== undefined && revision.length === 1 ? event : revision);
    const { message } = attribution;
    this.#addedCharacters += characters + (message?.length ?? 0);
    this.#addedBytes += OBJECT_BYTES.revision + bytes + (message ? stringBytes(message) : 0);
    chunk.offsets.push(this.#addedCharacters);
    chunk.byteOffsets.push(this.#addedBytes);
    chunk.attributions.push(attribution);
    chunk.time = time;
    const largest = this.#largestNeeded;
    if (characters + bytes >= largest.characters + largest.bytes) {
      this.#largestUndeliveredRev = this.#lastRev;
      this.#largest = { characters, bytes };
    }
    this.#compact();
  }

  /** The size charged for an event of the next revision. */
  charactersOf(event: KeyEvent): number {
    return (
      EVENT_OVERHEAD_CHARACTERS +
      event.key.length +
      (event.entry?.value.length ?? 0) +
      this.prevCharactersOf(event)
    );
  }

  /**
   * The size charged for an event's previous value. It is 0 if the revision that wrote that value is still retained,
   * since that revision was charged for it. The charge is not corrected when that revision is compacted.
   */
  prevCharactersOf({ prev }: KeyEvent): number {
    return prev === undefined || prev.mod > this.#compactedRev ? 0 : prev.value.length;
  }

  /** Discards the history, and continues after `rev`, which was written at `date`. */
  resetTo(rev: number, date = rev === this.#lastRev ? this.#attribution.date : undefined): void {
    this.#compactedAttribution = { date, user: undefined };
    this.#chunks = [];
    this.#firstPosition = this.#skipped.positionOf(rev) + 1;
    this.#lastRev = rev;
    this.#compactedRev = rev;
    this.#removedCharacters = this.#addedCharacters;
    this.#removedBytes = this.#addedBytes;
  }

  /** The size of the largest undelivered revision; 0 once it is delivered or compacted. */
  get #largestNeeded(): typeof NO_SIZE {
    const isNeeded = this.#largestUndeliveredRev > Math.max(this.#compactedRev, this.#deliveredRev);
    return isNeeded ? this.#largest : NO_SIZE;
  }

  /** Why the oldest revision must be compacted; undefined if it can be retained. */
  get #reasonToCompact(): 'request' | 'memory' | 'bounds' | undefined {
    if (this.#compactedRev < Math.min(this.#compactTargetRev, this.#dispatchedRev)) return 'request';
    const { revisions, characters, extendedTime } = this.#bounds;
    const count = this.#countAfter(this.#compactedRev);
    const isOldestUndelivered = this.#compactedRev >= this.#deliveredRev;
    if (isOldestUndelivered && count <= 1) return undefined;
    if (this.bytes > this.#maxBytes && this.bytes - this.awaitedBytes > this.#maxBytes) return 'memory';
    const largest = this.#largestNeeded;
    const maxCharacters = isOldestUndelivered ? 2 * characters + largest.characters : characters;
    if (this.characters > maxCharacters && this.bytes - largest.bytes > this.#extendedBytes)
      return extendedTime === undefined ? 'bounds' : 'memory';
    const maxRevisions = isOldestUndelivered ? 2 * revisions : revisions;
    return count <= maxRevisions || this.#isOldestRecent ? undefined : 'bounds';
  }

  get #isOldestRecent(): boolean {
    return this.retentionMs > 0 && (this.#chunks[0]?.time ?? 0) + this.retentionMs >= this.#time;
  }

  #compact(): void {
    for (let reason = this.#reasonToCompact; reason !== undefined; reason = this.#reasonToCompact) {
      if (reason === 'memory' && this.#isOldestRecent) this.#earlyCompactions += 1;
      this.#compactedRev = this.#skipped.next(this.#compactedRev);
      // The oldest revision is always in the first chunk.
      const { attributions, offsets, byteOffsets } = this.#chunks[0] as HistoryChunk;
      const index = this.#indexOf(this.#compactedRev);
      this.#compactedAttribution = attributions[index] as Attribution;
      const characters = (offsets[index] as number) - this.#removedCharacters;
      this.#removedCharacters += characters;
      const bytes = (byteOffsets[index] as number) - this.#removedBytes;
      this.#removedBytes += bytes;
      if (index + 1 < REVISIONS_PER_CHUNK) {
        // Only `characters` includes the new values, which the store may have dropped since.
        if (Math.max(bytes, characters) > LARGE_REVISION_BYTES) this.#clearRevision(this.#compactedRev);
        continue;
      }
      this.#chunks.shift();
      this.#firstPosition += REVISIONS_PER_CHUNK;
    }
  }

  /** Frees the events of one revision, without affecting copies that share its chunk. */
  #clearRevision(rev: number): void {
    const index = this.#indexOf(rev);
    const chunk = copyChunk(this.#chunkOf(rev));
    chunk.revisions[index % REVISIONS_PER_CHUNK] = [];
    this.#chunks[Math.floor(index / REVISIONS_PER_CHUNK)] = chunk;
  }
}

function copyChunk({ revisions, offsets, byteOffsets, attributions, time }: HistoryChunk): HistoryChunk {
  return {
    revisions: [...revisions],
    offsets: [...offsets],
    byteOffsets: [...byteOffsets],
    attributions: [...attributions],
    time,
  };
}

function isRevision(stored: Revision | KeyEvent): stored is Revision {
  return Array.isArray(stored);
}

/**
 * Merges the events of a write into one per key, since a watch reports only a key's final state in each revision. A key
 * that was created and deleted in the same revision still gets an event.
 */
export function* mergeEventsByKey(steps: readonly KeyEvent[]): Work<Revision> {
  // Only a key that was set can occur twice, so the map need not hold a million deleted keys.
  const positionBySetKey = new Map<string, number | undefined>();
  for (const { key, entry } of steps) if (entry !== undefined) positionBySetKey.set(key, undefined);
  const events: KeyEvent[] = [];
  for (const [index, event] of steps.entries()) {
    if (index % THRESHOLDS.visitsPerStep === THRESHOLDS.visitsPerStep - 1) yield;
    const { key, entry } = event;
    const position = positionBySetKey.get(key);
    const first = position === undefined ? undefined : events[position];
    if (position !== undefined && first !== undefined) events[position] = { key, entry, prev: first.prev };
    else {
      if (positionBySetKey.has(key)) positionBySetKey.set(key, events.length);
      events.push(event);
    }
  }
  return events;
}
