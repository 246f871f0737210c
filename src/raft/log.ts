/** An entry of the replicated log (§5.3): a command for the state machine, and the term in which the leader received it. */
export interface Entry {
  readonly index: number;
  readonly term: number;
  /** The command. `null` stands for the no-op. */
  readonly command: unknown;
  /** The bytes of its record in the log and on the wire. Batches and windows are limited by this size. */
  readonly size: number;
  /** The entry as a line of the log file. It is made when first needed, and then used unchanged on every node. */
  line?: string | undefined;
  /** The same line with its newline, as bytes, if a long entry was encoded for other nodes, or has come from one. */
  bytes?: Uint8Array | undefined;
}

/** The term and the vote. They must be on the disk before this node answers anybody (Figure 2, "persistent state"). */
export interface Vote {
  readonly term: number;
  /** The candidate that got this node's vote in this term, or null. */
  readonly votedFor: string | null;
}

/** The index and term of an entry. They tell which of two logs is more up to date (§5.4.1), and where a log begins. */
export interface Position {
  readonly index: number;
  readonly term: number;
}

/** A command for the log with its size, and with its record if that is already encoded. */
export type Proposal = Omit<Entry, keyof Position>;

/** The first entry of each elected leader. When it is committed, everything before it is committed, too (§8). */
export const NO_OP: Proposal = { command: null, size: 32 };

/** Consecutive entries of one term, by their first index. */
interface Run {
  readonly first: number;
  readonly term: number;
}

/** While the cache holds fewer bytes than this, nothing is removed from it: that would copy the entries that stay. */
const WORTH_FORGETTING = 262_144;

/**
 * The log in memory: the term of every entry since the base, and a cache of the latest entries. Older entries are only on
 * the disk, and the host reads them there when a follower needs them. Terms are kept as runs, since there are few.
 */
export class Log {
  /** The position just before the first entry. A snapshot holds everything up to there (§7). 0 and 0 without one. */
  #base: Position;
  readonly #runs: Run[] = [];
  #cache: Entry[] = [];
  #cacheBytes = 0;
  #last: Position;

  constructor(base: Position = { index: 0, term: 0 }, entries: readonly Entry[] = []) {
    this.#base = base;
    this.#last = base;
    this.append(entries);
  }

  get base(): Position {
    return this.#base;
  }

  /** The last entry, or the base when there is none. */
  get last(): Position {
    return this.#last;
  }

  /** The first index whose entry is in memory; one beyond the last when none is. */
  get firstCached(): number {
    return this.#cache[0]?.index ?? this.#last.index + 1;
  }

  get cachedBytes(): number {
    return this.#cacheBytes;
  }

  /** The term of an entry, or of the base; undefined outside. */
  termAt(index: number): number | undefined {
    if (index === this.#last.index) return this.#last.term;
    if (index === this.#base.index) return this.#base.term;
    if (index < this.#base.index || index > this.#last.index) return undefined;
    return this.#runs[this.#runOf(index)]?.term;
  }

  /** Adds entries, each at the index after the one before. */
  append(entries: readonly Entry[]): void {
    for (const entry of entries) {
      if (entry.index !== this.#last.index + 1) {
        throw new Error(
          `broken invariant: entry ${entry.index} cannot follow ${this.#last.index} in the log`,
        );
      }
      if (entry.term < this.#last.term) {
        throw new Error(`broken invariant: terms fall from ${this.#last.term} to ${entry.term} in the log`);
      }
      if (entry.term !== this.#runs.at(-1)?.term) this.#runs.push({ first: entry.index, term: entry.term });
      this.#cache.push(entry);
      this.#cacheBytes += entry.size;
      this.#last = entry;
    }
  }

  /** Removes the entry at this index and all that follow it. */
  truncate(from: number): void {
    if (from <= this.#base.index) throw new Error(`broken invariant: ${from} lies before the log's base`);
    if (from > this.#last.index) return;
    const term = this.termAt(from - 1) ?? this.#base.term;
    while ((this.#runs.at(-1)?.first ?? 0) >= from) this.#runs.pop();
    for (
      let entry = this.#cache.at(-1);
      entry !== undefined && entry.index >= from;
      entry = this.#cache.at(-1)
    ) {
      this.#cache.pop();
      this.#cacheBytes -= entry.size;
    }
    this.#last = { index: from - 1, term };
  }

  /** Removes the entries up to an index, which a snapshot now replaces. Later entries stay (§7). */
  compact(index: number): void {
    if (index <= this.#base.index) return;
    const term = this.termAt(index);
    if (term === undefined) throw new Error(`broken invariant: ${index} lies beyond the end of the log`);
    const runs = this.#runs.findIndex(
      (_, at) => (this.#runs[at + 1]?.first ?? this.#last.index + 1) > index + 1,
    );
    this.#runs.splice(0, runs === -1 ? this.#runs.length : runs);
    const kept = this.#cache.findIndex(entry => entry.index > index);
    const gone = this.#cache.splice(0, kept === -1 ? this.#cache.length : kept);
    for (const { size } of gone) this.#cacheBytes -= size;
    this.#base = { index, term };
  }

  /** Removes everything, and restarts after a snapshot that this log does not match (§7). */
  restart(base: Position): void {
    this.#runs.length = 0;
    this.#cache = [];
    this.#cacheBytes = 0;
    this.#base = base;
    this.#last = base;
  }

  /** Entries of a range: at most `bytes` bytes, but at least one entry. None when the first is not in memory. */
  cached(from: number, to: number, bytes: number): Entry[] {
    const first = this.firstCached;
    const most = Math.min(to, this.#last.index) + 1 - first;
    if (from < first || from - first >= most) return [];
    let end = from - first;
    for (let size = 0; end < most; end += 1) {
      size += this.#cache[end]?.size ?? 0;
      if (size > bytes && end > from - first) break;
    }
    return this.#cache.slice(from - first, end);
  }

  /** All entries of a range. Throws when the first is not in memory. */
  range(from: number, to: number): Entry[] {
    const first = this.firstCached;
    if (from < first)
      throw new Error(`broken invariant: entry ${from} is not in memory, whose first is ${first}`);
    return this.#cache.slice(from - first, to + 1 - first);
  }

  /** Removes entries up to an index from memory, if they are at least half of the cache: the others are copied. */
  forget(through: number): void {
    const count = Math.min(through, this.#last.index) + 1 - this.firstCached;
    if (this.#cacheBytes < WORTH_FORGETTING || count < this.#cache.length - count) return;
    for (let at = 0; at < count; at += 1) this.#cacheBytes -= this.#cache[at]?.size ?? 0;
    this.#cache = this.#cache.slice(count);
  }

  /**
   * Removes entries up to an index from memory, oldest first, when the cache is a quarter larger than `bytes`. Their terms
   * stay known. It does not happen sooner, since the entries that stay are copied.
   */
  shrink(through: number, bytes: number): void {
    if (this.#cacheBytes < bytes * 1.25) return;
    let count = 0;
    for (let size = this.#cacheBytes; size > bytes; count += 1) {
      const entry = this.#cache[count];
      if (entry === undefined || entry.index > through) break;
      size -= entry.size;
      this.#cacheBytes = size;
    }
    if (count > 0) this.#cache = this.#cache.slice(count);
  }

  /**
   * The last index up to `index` whose term is at most `term`. Two logs cannot agree after it. The leader and the follower
   * both use it to search for the last entry that they share, and skip a whole term with each message (§5.3).
   */
  lastWithin(index: number, term: number): number {
    let at = Math.min(index, this.#last.index);
    while (at > this.#base.index && (this.termAt(at) ?? 0) > term) {
      at = (this.#runs[this.#runOf(at)]?.first ?? 1) - 1;
    }
    return Math.max(at, this.#base.index);
  }

  /** The number of the run that holds an index. */
  #runOf(index: number): number {
    let low = 0;
    let high = this.#runs.length - 1;
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      if ((this.#runs[middle]?.first ?? 0) <= index) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}

/** Whether a value is a whole number of at least 0, like an index or a term. */
export function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
