import type { Entry } from '../kv/keyspace.ts';

/** The change of one key in a revision. */
export interface KeyEvent {
  readonly key: string;
  /** The key afterwards; undefined when it was removed. */
  readonly entry: Entry | undefined;
  /** The key before; undefined when it was absent. Even a removal can have this, if the key was also set in that revision. */
  readonly prev: Entry | undefined;
}

/** The events of one revision, at most one for each key. */
export type Revision = readonly KeyEvent[];

/** When a revision was made, and by whom. Consecutive revisions with the same time and user share one object. */
export interface Attribution {
  /** Milliseconds since 1970 in UTC, as the leader's clock had it. Undefined if an earlier version has made the revision. */
  readonly date: number | undefined;
  /** The name of the user, or the name in the certificate; undefined if nobody had logged in. */
  readonly user: string | undefined;
}

/** For revisions of which neither is known. */
export const UNATTRIBUTED: Attribution = { date: undefined, user: undefined };

/** The limits of the history: the number of revisions, and their characters. */
export interface HistoryBounds {
  readonly revisions: number;
  readonly characters: number;
  /** Milliseconds of cluster time: younger revisions stay although there are more than `revisions`. */
  readonly time?: number;
}

export const UNBOUNDED_HISTORY: HistoryBounds = {
  revisions: Number.POSITIVE_INFINITY,
  characters: Number.POSITIVE_INFINITY,
};
export const DEFAULT_HISTORY = {
  revisions: 10_000,
  characters: 67_108_864,
} as const satisfies HistoryBounds;
export const NO_HISTORY: HistoryBounds = { revisions: 0, characters: 0 };

/** Revisions in one piece. A full piece is shared by all copies, and removed as a whole. */
const REVISIONS_PER_CHUNK = 32;
/** A revision with more characters than this is removed alone, before the rest of its piece. */
const LARGE_REVISION_CHARACTERS = 65_536;
/** Roughly the memory of an event without its key and its values, in characters. */
export const EVENT_CHARACTERS = 64;

/** Consecutive revisions, and the characters of each. It is compact, since there are many and they stay for long. */
interface HistoryChunk {
  /** A revision with one event is stored as that event. Most revisions have only one. */
  readonly revisions: (Revision | KeyEvent)[];
  /** For each revision, the value of `#addedCharacters` after it. */
  readonly offsets: number[];
  readonly attributions: Attribution[];
  /** The time of the last of them. */
  time: number;
}

/**
 * The latest revisions with their events, so that a watch can start in the past. The history is not a part of the replicated
 * state: no reply depends on it, and nodes may keep different amounts. But an image includes it, so that watches can resume
 * after a restart of the node.
 */
export class History {
  #bounds: HistoryBounds;
  /** Revisions in order, in pieces; the first piece may begin with some that are compacted. */
  #chunks: HistoryChunk[] = [];
  /** The revision of the first item of the first piece. */
  #firstRev = 1;
  #lastRev = 0;
  #compactedRev = 0;
  #inheritedRev = 0;
  /** The characters of all revisions that were ever added, and of those that were removed. */
  #addedCharacters = 0;
  #removedCharacters = 0;
  /** See `settle`. */
  #dispatchedRev = Number.POSITIVE_INFINITY;
  #deliveredRev = Number.POSITIVE_INFINITY;
  /** The largest revision that watches still need. */
  #largestRev = 0;
  #largestCharacters = 0;
  /** Revisions up to this one are to be removed, even if the limits allow them. */
  #compactTargetRev = 0;
  /** The time of the last revision. */
  #time = 0;
  #attribution = UNATTRIBUTED;
  /** That of the last revision that was removed. */
  #compactedAttribution = UNATTRIBUTED;

  /** Without `from`, this is empty. With it, this is a copy, and the cost does not depend on its size. */
  constructor(bounds: HistoryBounds, source?: History) {
    this.#bounds = bounds;
    if (source === undefined) return;
    // Only the last piece can still change, so only that one is copied.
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
    this.#largestRev = source.#largestRev;
    this.#largestCharacters = source.#largestCharacters;
    this.#compactTargetRev = source.#compactTargetRev;
    this.#time = source.#time;
    this.#attribution = source.#attribution;
    this.#compactedAttribution = source.#compactedAttribution;
  }

  get bounds(): HistoryBounds {
    return this.#bounds;
  }

  /** Roughly the characters that the history takes. */
  get characters(): number {
    return this.#addedCharacters - this.#removedCharacters;
  }

  /** The characters of all revisions that were ever added. */
  get addedCharacters(): number {
    return this.#addedCharacters;
  }

  /** The characters of the retained revisions after this one. */
  charactersAfter(rev: number): number {
    if (rev >= this.#lastRev) return 0;
    return rev <= this.#compactedRev ? this.characters : this.#addedCharacters - this.#offsetOf(rev);
  }

  #offsetOf(rev: number): number {
    return this.#chunkOf(rev).offsets[(rev - this.#firstRev) % REVISIONS_PER_CHUNK] ?? this.#addedCharacters;
  }

  /** Sets new limits. */
  setBounds(bounds: HistoryBounds): void {
    this.#bounds = bounds;
    if (bounds.revisions === 0) this.resetTo(this.#lastRev);
    this.#compact();
  }

  /**
   * Records how far the watches are: those that are up to date have every revision through `dispatched`, and those
   * that are catching up have every revision through `delivered`. Later revisions are retained up to twice the limits,
   * plus one revision of any size.
   */
  setWatchProgress(dispatchedRev: number, deliveredRev = dispatchedRev): void {
    this.#dispatchedRev = dispatchedRev;
    this.#deliveredRev = deliveredRev;
    this.#compact();
  }

  /** Removes all revisions up to this one, each as soon as it has been dispatched to the watches. */
  compactThrough(rev: number): void {
    this.#compactTargetRev = Math.max(rev, this.#compactTargetRev);
    this.#compact();
  }

  /** The last revision that was removed; 0 if none was. */
  get compacted(): number {
    return this.#compactedRev;
  }

  /**
   * The last revision that an earlier cluster has made. No watch can begin before it, since clients may know revisions of
   * that cluster that are not here. People can still look at them.
   */
  get inherited(): number {
    return this.#inheritedRev;
  }

  /** A new cluster continues this history. `step` is added to all revisions, as `Store.succeed` does it. */
  rebase(offset: number): void {
    this.#firstRev += offset;
    this.#lastRev += offset;
    this.#compactedRev += offset;
    this.#inheritedRev = this.#lastRev;
  }

  /** Restores the last inherited revision from an image. */
  restoreInherited(rev: number): void {
    this.#inheritedRev = rev;
  }

  /** The latest revision. */
  get lastRev(): number {
    return this.#lastRev;
  }

  /** The events of a revision; undefined if it was removed or does not exist yet. */
  at(rev: number): Revision | undefined {
    if (rev <= this.#compactedRev || rev > this.#lastRev) return undefined;
    const revision = this.#chunkOf(rev).revisions[(rev - this.#firstRev) % REVISIONS_PER_CHUNK];
    return revision === undefined || isRevision(revision) ? revision : [revision];
  }

  /** When a revision of the history was made, and by whom. This is also known of the last one that was removed. */
  attributionOf(rev: number): Attribution {
    if (rev === this.#compactedRev) return this.#compactedAttribution;
    if (rev < this.#compactedRev || rev > this.#lastRev) return UNATTRIBUTED;
    return this.#chunkOf(rev).attributions[(rev - this.#firstRev) % REVISIONS_PER_CHUNK] ?? UNATTRIBUTED;
  }

  /**
   * The first revision since a date: the one behind the last that is known to be older. If the history begins later, this
   * is its first one.
   */
  firstSince(date: number): number {
    const isOlder = (attribution: Attribution | undefined) => (attribution?.date ?? date) < date;
    const index = this.#chunks.findLastIndex(({ attributions }) => isOlder(attributions.at(-1))) + 1;
    const lastOlderIndex = this.#chunks[index]?.attributions.findLastIndex(isOlder) ?? -1;
    return (
      Math.min(
        Math.max(this.#firstRev + index * REVISIONS_PER_CHUNK + lastOlderIndex, this.#compactedRev),
        this.#lastRev,
      ) + 1
    );
  }

  #chunkOf(rev: number): HistoryChunk {
    const chunk = this.#chunks[Math.floor((rev - this.#firstRev) / REVISIONS_PER_CHUNK)];
    if (chunk === undefined) throw new Error(`broken invariant: revision ${rev} is not in the history`);
    return chunk;
  }

  /**
   * Adds the next revision. `time` is the cluster time of the change, and `characters` the sum of `charactersOf` for its events.
   */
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
    this.#addedCharacters += characters;
    chunk.offsets.push(this.#addedCharacters);
    chunk.attributions.push(attribution);
    chunk.time = time;
    if (characters >= this.#largestNeededCharacters) {
      this.#largestRev = this.#lastRev;
      this.#largestCharacters = characters;
    }
    this.#compact();
  }

  /** The characters that an event of the next revision takes. */
  charactersOf(event: KeyEvent): number {
    return (
      EVENT_CHARACTERS + event.key.length + (event.entry?.value.length ?? 0) + this.prevCharactersOf(event)
    );
  }

  /**
   * The part of `charactersOf` for the previous value: nothing if an earlier revision in the history has that value. It
   * stays uncounted when that revision is removed, so the history can hold up to its limit again in such values.
   */
  prevCharactersOf({ prev }: KeyEvent): number {
    return prev === undefined || prev.mod > this.#compactedRev ? 0 : prev.value.length;
  }

  /** Removes everything, and continues after a revision, which was made at this date. */
  resetTo(rev: number, date = rev === this.#lastRev ? this.#attribution.date : undefined): void {
    this.#compactedAttribution = { date, user: undefined };
    this.#chunks = [];
    this.#firstRev = rev + 1;
    this.#lastRev = rev;
    this.#compactedRev = rev;
    this.#removedCharacters = this.#addedCharacters;
  }

  /** The characters of the largest revision that watches need, or 0 once it is delivered or removed. */
  get #largestNeededCharacters(): number {
    return this.#largestRev > Math.max(this.#compactedRev, this.#deliveredRev) ? this.#largestCharacters : 0;
  }

  get #shouldRemoveOldest(): boolean {
    if (this.#compactedRev < Math.min(this.#compactTargetRev, this.#dispatchedRev)) return true;
    const { revisions, characters, time } = this.#bounds;
    const count = this.#lastRev - this.#compactedRev;
    const isNeeded = this.#compactedRev >= this.#deliveredRev;
    if (isNeeded && count <= 1) return false;
    if (this.characters > (isNeeded ? 2 * characters + this.#largestNeededCharacters : characters))
      return true;
    if (count <= (isNeeded ? 2 * revisions : revisions)) return false;
    return time === undefined || (this.#chunks[0]?.time ?? 0) + time < this.#time;
  }

  #compact(): void {
    while (this.#shouldRemoveOldest) {
      this.#compactedRev += 1;
      const size = this.#offsetOf(this.#compactedRev) - this.#removedCharacters;
      this.#removedCharacters += size;
      this.#compactedAttribution =
        this.#chunkOf(this.#compactedRev).attributions[
          (this.#compactedRev - this.#firstRev) % REVISIONS_PER_CHUNK
        ] ?? UNATTRIBUTED;
      if (this.#compactedRev - this.#firstRev + 1 < REVISIONS_PER_CHUNK) {
        if (size > LARGE_REVISION_CHARACTERS) this.#clearRevision(this.#compactedRev);
        continue;
      }
      this.#chunks.shift();
      this.#firstRev += REVISIONS_PER_CHUNK;
    }
  }

  /** Removes the events of a revision. Copies that share its piece still have them. */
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
