import type { LeaseId } from '../wire/fields.ts';

/** A key's value and its revisions: when it was created, when last modified, and how often since its creation. */
export interface Entry {
  readonly value: string;
  readonly create: number;
  readonly mod: number;
  /** 1 on creation. */
  readonly version: number;
  /** The lease that the key belongs to, if any. The key is removed when the lease ends. */
  readonly lease?: LeaseId;
}

/**
 * Creates an entry. The order of its fields affects the hash of the state, because sessions remember replies with entries, and
 * hash the text of these replies. So the order must never change.
 */
export function newEntry(
  value: string,
  create: number,
  mod: number,
  version: number,
  lease: LeaseId | undefined,
): Entry {
  if (lease === undefined) return { value, create, mod, version };
  return { value, create, mod, version, lease };
}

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
const PIECE = 32;
/** A revision with more characters than this is removed alone, before the rest of its piece. */
const LARGE = 65_536;
/** Roughly the memory of an event without its key and its values, in characters. */
export const EVENT_CHARACTERS = 64;

/** Consecutive revisions, and the characters of each. It is compact, since there are many and they stay for long. */
interface Piece {
  /** A revision with one event is stored as that event. Most revisions have only one. */
  readonly revisions: (Revision | KeyEvent)[];
  /** For each revision, the value of `#added` after it. */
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
  #pieces: Piece[] = [];
  /** The revision of the first item of the first piece. */
  #first = 1;
  #last = 0;
  #compacted = 0;
  #inherited = 0;
  /** The characters of all revisions that were ever added, and of those that were removed. */
  #added = 0;
  #removed = 0;
  /** See `settle`. */
  #dispatched = Number.POSITIVE_INFINITY;
  #delivered = Number.POSITIVE_INFINITY;
  /** The largest revision that watches still need. */
  #largestRev = 0;
  #largestCharacters = 0;
  /** Revisions up to this one are to be removed, even if the limits allow them. */
  #unwanted = 0;
  /** The time of the last revision. */
  #time = 0;
  #attribution = UNATTRIBUTED;
  /** That of the last revision that was removed. */
  #oldest = UNATTRIBUTED;

  /** Without `from`, this is empty. With it, this is a copy, and the cost does not depend on its size. */
  constructor(bounds: HistoryBounds, from?: History) {
    this.#bounds = bounds;
    if (from === undefined) return;
    // Only the last piece can still change, so only that one is copied.
    this.#pieces = from.#pieces.map((piece, at) => (at === from.#pieces.length - 1 ? copyOf(piece) : piece));
    this.#first = from.#first;
    this.#last = from.#last;
    this.#compacted = from.#compacted;
    this.#inherited = from.#inherited;
    this.#added = from.#added;
    this.#removed = from.#removed;
    this.#dispatched = from.#dispatched;
    this.#delivered = from.#delivered;
    this.#largestRev = from.#largestRev;
    this.#largestCharacters = from.#largestCharacters;
    this.#unwanted = from.#unwanted;
    this.#time = from.#time;
    this.#attribution = from.#attribution;
    this.#oldest = from.#oldest;
  }

  get bounds(): HistoryBounds {
    return this.#bounds;
  }

  /** Roughly the characters that the history takes. */
  get characters(): number {
    return this.#added - this.#removed;
  }

  /** The characters of all revisions that were ever added. */
  get added(): number {
    return this.#added;
  }

  /** The characters of the retained revisions after this one. */
  charactersAfter(rev: number): number {
    if (rev >= this.#last) return 0;
    return rev <= this.#compacted ? this.characters : this.#added - this.#offsetOf(rev);
  }

  #offsetOf(rev: number): number {
    return this.#piece(rev).offsets[(rev - this.#first) % PIECE] ?? this.#added;
  }

  /** Sets new limits. */
  limit(bounds: HistoryBounds): void {
    this.#bounds = bounds;
    if (bounds.revisions === 0) this.begin(this.#last);
    this.#compact();
  }

  /**
   * Records how far the watches are: those that are up to date have every revision through `dispatched`, and those
   * that are catching up have every revision through `delivered`. Later revisions are retained up to twice the limits,
   * plus one revision of any size.
   */
  settle(dispatched: number, delivered = dispatched): void {
    this.#dispatched = dispatched;
    this.#delivered = delivered;
    this.#compact();
  }

  /** Removes all revisions up to this one, each as soon as it has been dispatched to the watches. */
  forget(rev: number): void {
    this.#unwanted = Math.max(rev, this.#unwanted);
    this.#compact();
  }

  /** The last revision that was removed; 0 if none was. */
  get compacted(): number {
    return this.#compacted;
  }

  /**
   * The last revision that an earlier cluster has made. No watch can begin before it, since clients may know revisions of
   * that cluster that are not here. People can still look at them.
   */
  get inherited(): number {
    return this.#inherited;
  }

  /** A new cluster continues this history. `step` is added to all revisions, as `Store.succeed` does it. */
  inherit(step: number): void {
    this.#first += step;
    this.#last += step;
    this.#compacted += step;
    this.#inherited = this.#last;
  }

  /** Restores the last inherited revision from an image. */
  restoreInherited(rev: number): void {
    this.#inherited = rev;
  }

  /** The latest revision. */
  get last(): number {
    return this.#last;
  }

  /** The events of a revision; undefined if it was removed or does not exist yet. */
  at(rev: number): Revision | undefined {
    if (rev <= this.#compacted || rev > this.#last) return undefined;
    const revision = this.#piece(rev).revisions[(rev - this.#first) % PIECE];
    return revision === undefined || isRevision(revision) ? revision : [revision];
  }

  /** When a revision of the history was made, and by whom. This is also known of the last one that was removed. */
  attributionOf(rev: number): Attribution {
    if (rev === this.#compacted) return this.#oldest;
    if (rev < this.#compacted || rev > this.#last) return UNATTRIBUTED;
    return this.#piece(rev).attributions[(rev - this.#first) % PIECE] ?? UNATTRIBUTED;
  }

  /**
   * The first revision since a date: the one behind the last that is known to be older. If the history begins later, this
   * is its first one.
   */
  firstSince(date: number): number {
    const isOlder = (attribution: Attribution | undefined) => (attribution?.date ?? date) < date;
    const at = this.#pieces.findLastIndex(({ attributions }) => isOlder(attributions.at(-1))) + 1;
    const older = this.#pieces[at]?.attributions.findLastIndex(isOlder) ?? -1;
    return Math.min(Math.max(this.#first + at * PIECE + older, this.#compacted), this.#last) + 1;
  }

  #piece(rev: number): Piece {
    const piece = this.#pieces[Math.floor((rev - this.#first) / PIECE)];
    if (piece === undefined) throw new Error(`broken invariant: revision ${rev} is not in the history`);
    return piece;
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
    this.#last += 1;
    this.#time = time;
    this.#attribution = attribution;
    if (this.#bounds.revisions === 0) {
      this.begin(this.#last);
      return;
    }
    let piece = this.#pieces.at(-1);
    if (piece === undefined || piece.revisions.length === PIECE) {
      piece = { revisions: [], offsets: [], attributions: [], time };
      this.#pieces.push(piece);
    }
    const [event] = revision;
    piece.revisions.push(event !== undefined && revision.length === 1 ? event : revision);
    this.#added += characters;
    piece.offsets.push(this.#added);
    piece.attributions.push(attribution);
    piece.time = time;
    if (characters >= this.#largestNeeded) {
      this.#largestRev = this.#last;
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
    return prev === undefined || prev.mod > this.#compacted ? 0 : prev.value.length;
  }

  /** Removes everything, and continues after a revision, which was made at this date. */
  begin(rev: number, date = rev === this.#last ? this.#attribution.date : undefined): void {
    this.#oldest = { date, user: undefined };
    this.#pieces = [];
    this.#first = rev + 1;
    this.#last = rev;
    this.#compacted = rev;
    this.#removed = this.#added;
  }

  /** The characters of the largest revision that watches need, or 0 once it is delivered or removed. */
  get #largestNeeded(): number {
    return this.#largestRev > Math.max(this.#compacted, this.#delivered) ? this.#largestCharacters : 0;
  }

  get #shouldRemoveOldest(): boolean {
    if (this.#compacted < Math.min(this.#unwanted, this.#dispatched)) return true;
    const { revisions, characters, time } = this.#bounds;
    const count = this.#last - this.#compacted;
    const isNeeded = this.#compacted >= this.#delivered;
    if (isNeeded && count <= 1) return false;
    if (this.characters > (isNeeded ? 2 * characters + this.#largestNeeded : characters)) return true;
    if (count <= (isNeeded ? 2 * revisions : revisions)) return false;
    return time === undefined || (this.#pieces[0]?.time ?? 0) + time < this.#time;
  }

  #compact(): void {
    while (this.#shouldRemoveOldest) {
      this.#compacted += 1;
      const size = this.#offsetOf(this.#compacted) - this.#removed;
      this.#removed += size;
      this.#oldest =
        this.#piece(this.#compacted).attributions[(this.#compacted - this.#first) % PIECE] ?? UNATTRIBUTED;
      if (this.#compacted - this.#first + 1 < PIECE) {
        if (size > LARGE) this.#empty(this.#compacted);
        continue;
      }
      this.#pieces.shift();
      this.#first += PIECE;
    }
  }

  /** Removes the events of a revision. Copies that share its piece still have them. */
  #empty(rev: number): void {
    const at = rev - this.#first;
    const piece = copyOf(this.#piece(rev));
    piece.revisions[at % PIECE] = [];
    this.#pieces[Math.floor(at / PIECE)] = piece;
  }
}

function copyOf({ revisions, offsets, attributions, time }: Piece): Piece {
  return { revisions: [...revisions], offsets: [...offsets], attributions: [...attributions], time };
}

function isRevision(kept: Revision | KeyEvent): kept is Revision {
  return Array.isArray(kept);
}
