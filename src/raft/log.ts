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
interface TermRun {
  readonly firstIndex: number;
  readonly term: number;
}

/** While the cache holds fewer bytes than this, nothing is removed from it: that would copy the entries that stay. */
const MIN_CACHE_BYTES_TO_EVICT = 262_144;

/**
 * The log in memory: the term of every entry since the base, and a cache of the latest entries. Older entries are only on
 * the disk, and the host reads them there when a follower needs them. Terms are kept as runs, since there are few.
 */
export class Log {
  /** The position just before the first entry. A snapshot holds everything up to there (§7). 0 and 0 without one. */
  #base: Position;
  readonly #termRuns: TermRun[] = [];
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
  get firstCachedIndex(): number {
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
    return this.#termRuns[this.#findRun(index)]?.term;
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
      if (entry.term !== this.#termRuns.at(-1)?.term)
        this.#termRuns.push({ firstIndex: entry.index, term: entry.term });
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
    while ((this.#termRuns.at(-1)?.firstIndex ?? 0) >= from) this.#termRuns.pop();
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
    const obsoleteRuns = this.#termRuns.findIndex(
      (_, runIndex) => (this.#termRuns[runIndex + 1]?.firstIndex ?? this.#last.index + 1) > index + 1,
    );
    this.#termRuns.splice(0, obsoleteRuns === -1 ? this.#termRuns.length : obsoleteRuns);
    const firstKept = this.#cache.findIndex(entry => entry.index > index);
    const evicted = this.#cache.splice(0, firstKept === -1 ? this.#cache.length : firstKept);
    for (const { size } of evicted) this.#cacheBytes -= size;
    this.#base = { index, term };
  }

  /** Removes everything, and restarts after a snapshot that this log does not match (§7). */
  resetTo(base: Position): void {
    this.#termRuns.length = 0;
    this.#cache = [];
    this.#cacheBytes = 0;
    this.#base = base;
    this.#last = base;
  }

  /** Entries of a range: at most `bytes` bytes, but at least one entry. None when the first is not in memory. */
  cachedEntries(from: number, to: number, maxBytes: number): Entry[] {
    const first = this.firstCachedIndex;
    const maxEnd = Math.min(to, this.#last.index) + 1 - first;
    if (from < first || from - first >= maxEnd) return [];
    let end = from - first;
    for (let size = 0; end < maxEnd; end += 1) {
      size += this.#cache[end]?.size ?? 0;
      if (size > maxBytes && end > from - first) break;
    }
    return this.#cache.slice(from - first, end);
  }

  /** All entries of a range. Throws when the first is not in memory. */
  range(from: number, to: number): Entry[] {
    const first = this.firstCachedIndex;
    if (from < first)
      throw new Error(`broken invariant: entry ${from} is not in memory, whose first is ${first}`);
    return this.#cache.slice(from - first, to + 1 - first);
  }

  /** Removes entries up to an index from memory, if they are at least half of the cache: the others are copied. */
  evictThrough(throughIndex: number): void {
    const count = Math.min(throughIndex, this.#last.index) + 1 - this.firstCachedIndex;
    if (this.#cacheBytes < MIN_CACHE_BYTES_TO_EVICT || count < this.#cache.length - count) return;
    for (let offset = 0; offset < count; offset += 1) this.#cacheBytes -= this.#cache[offset]?.size ?? 0;
    this.#cache = this.#cache.slice(count);
  }

  /**
   * Removes entries up to an index from memory, oldest first, when the cache is a quarter larger than `bytes`. Their terms
   * stay known. It does not happen sooner, since the entries that stay are copied.
   */
  shrinkCache(throughIndex: number, maxBytes: number): void {
    if (this.#cacheBytes < maxBytes * 1.25) return;
    let count = 0;
    for (let size = this.#cacheBytes; size > maxBytes; count += 1) {
      const entry = this.#cache[count];
      if (entry === undefined || entry.index > throughIndex) break;
      size -= entry.size;
      this.#cacheBytes = size;
    }
    if (count > 0) this.#cache = this.#cache.slice(count);
  }

  /**
   * The last index up to `index` whose term is at most `term`. Two logs cannot agree after it. The leader and the follower
   * both use it to search for the last entry that they share, and skip a whole term with each message (§5.3).
   */
  findConflictByTerm(index: number, term: number): number {
    let candidate = Math.min(index, this.#last.index);
    while (candidate > this.#base.index && (this.termAt(candidate) ?? 0) > term) {
      candidate = (this.#termRuns[this.#findRun(candidate)]?.firstIndex ?? 1) - 1;
    }
    return Math.max(candidate, this.#base.index);
  }

  /** The number of the run that holds an index. */
  #findRun(index: number): number {
    let low = 0;
    let high = this.#termRuns.length - 1;
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      if ((this.#termRuns[middle]?.firstIndex ?? 0) <= index) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}

/** Whether a value is a whole number of at least 0, like an index or a term. */
export function isNonNegativeInteger(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
