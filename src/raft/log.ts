import { THRESHOLDS } from '../tuning/thresholds.ts';
import { BrokenInvariantError } from './invariant-error.ts';

/** An entry of the replicated log (§5.3): a command for the state machine, and the term in which the leader received it. */
export interface Entry {
  readonly index: number;
  readonly term: number;
  /** `null` is the no-op. */
  readonly command: unknown;
  /** The size of the encoded record in bytes. It counts against batch and flow-control limits. */
  readonly size: number;
  /** The encoded log record. It is serialised once, on first use, and every node stores it verbatim. */
  line?: string | undefined;
  /**
   * The same record with its newline, as bytes. Set only for large entries that were sent to or received from a peer.
   */
  bytes?: Uint8Array | undefined;
}

/**
 * `currentTerm` and `votedFor` (Figure 2, "Persistent state"). They must be durable before responses that rely on
 * them.
 */
export interface Vote {
  readonly term: number;
  /** The candidate that got this node's vote in this term, or null. */
  readonly votedFor: string | null;
}

/** The index and term that identify a log entry. */
export interface Position {
  readonly index: number;
  readonly term: number;
}

/** A command for the log with its size, and with its record if that is already encoded. */
export type Proposal = Omit<Entry, keyof Position>;

/** The first entry of every elected leader. Committing it commits all entries of earlier terms (§8). */
export const NO_OP: Proposal = { command: null, size: 32 };

/** Consecutive entries of one term, by their first index. */
interface TermRun {
  readonly firstIndex: number;
  readonly term: number;
}

/**
 * The in-memory view of the log: the term of every entry after the base, run-length encoded, and a cache of the most
 * recent entries. Older entries are read from disk when a follower needs them.
 */
export class Log {
  /** The position just before the first entry, covered by a snapshot (§7). Index 0 and term 0 if never compacted. */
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

  /** The position of the last entry, or the base when there is none. */
  get last(): Position {
    return this.#last;
  }

  /** The index of the first cached entry; `last.index + 1` if the cache is empty. */
  get firstCachedIndex(): number {
    return this.#cache[0]?.index ?? this.#last.index + 1;
  }

  get cachedLength(): number {
    return this.#cache.length;
  }

  get cachedBytes(): number {
    return this.#cacheBytes;
  }

  /** The term of an entry or of the base; undefined if the index is out of range. */
  termAt(index: number): number | undefined {
    if (index === this.#last.index) return this.#last.term;
    if (index === this.#base.index) return this.#base.term;
    if (index < this.#base.index || index > this.#last.index) return undefined;
    return this.#termRuns[this.#findRun(index)]?.term;
  }

  /** Appends entries, whose indexes must continue the log without a gap. */
  append(entries: readonly Entry[]): void {
    for (const entry of entries) {
      if (entry.index !== this.#last.index + 1) {
        throw new BrokenInvariantError(`entry ${entry.index} cannot follow entry ${this.#last.index}`);
      }
      if (entry.term < this.#last.term) {
        throw new BrokenInvariantError(`log term decreases from ${this.#last.term} to ${entry.term}`);
      }
      if (entry.term !== this.#termRuns.at(-1)?.term)
        this.#termRuns.push({ firstIndex: entry.index, term: entry.term });
      this.#cache.push(entry);
      this.#cacheBytes += entry.size;
      this.#last = { index: entry.index, term: entry.term }; // The entry itself would outlive its eviction.
    }
  }

  /** Removes the entry at this index and all that follow it. */
  truncate(from: number): void {
    if (from <= this.#base.index) throw new BrokenInvariantError(`entry ${from} is compacted`);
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

  /** Discards the entries up to and including `index`, which a snapshot covers (§7). */
  compact(index: number): void {
    if (index <= this.#base.index) return;
    const term = this.termAt(index);
    if (term === undefined) throw new BrokenInvariantError(`index ${index} is past the end of the log`);
    const obsoleteRuns = this.#termRuns.findIndex(
      (_, runIndex) => (this.#termRuns[runIndex + 1]?.firstIndex ?? this.#last.index + 1) > index + 1,
    );
    this.#termRuns.splice(0, obsoleteRuns === -1 ? this.#termRuns.length : obsoleteRuns);
    const firstKept = this.#cache.findIndex(entry => entry.index > index);
    const evicted = this.#cache.splice(0, firstKept === -1 ? this.#cache.length : firstKept);
    for (const { size } of evicted) this.#cacheBytes -= size;
    this.#base = { index, term };
  }

  /** Discards the whole log and restarts it after a snapshot that it does not match (§7). */
  resetTo(base: Position): void {
    this.#termRuns.length = 0;
    this.#cache = [];
    this.#cacheBytes = 0;
    this.#base = base;
    this.#last = base;
  }

  /** The entries from `from` to `to`, limited to `maxBytes` but at least one. Empty if the first is not cached. */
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

  /** The entries from `from` to `to`, inclusive. Throws if the first is not cached. */
  range(from: number, to: number): Entry[] {
    const first = this.firstCachedIndex;
    if (from < first)
      throw new BrokenInvariantError(`entry ${from} is not in memory; the cache starts at ${first}`);
    return this.#cache.slice(from - first, to + 1 - first);
  }

  /** Evicts the entries up to an index, but only if they are at least half of the cache, since the rest is copied. */
  evictThrough(throughIndex: number): void {
    const count = Math.min(throughIndex, this.#last.index) + 1 - this.firstCachedIndex;
    if (this.#cacheBytes < THRESHOLDS.minEvictionBytes || count < this.#cache.length - count) return;
    for (let offset = 0; offset < count; offset += 1) this.#cacheBytes -= this.#cache[offset]?.size ?? 0;
    this.#cache = this.#cache.slice(count);
  }

  /**
   * Evicts the oldest entries, up to `throughIndex` at most, until the cache fits in `maxBytes`. It first lets the
   * cache grow 25% over the limit, to amortise the cost of copying the rest.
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
   * The last index at or before `index` whose term is at most `term`; the two logs cannot match beyond it. Leader and
   * follower both use it to skip a whole term per round trip while searching for their last common entry (§5.3).
   */
  findConflictByTerm(index: number, term: number): number {
    let candidate = Math.min(index, this.#last.index);
    while (candidate > this.#base.index && (this.termAt(candidate) ?? 0) > term) {
      candidate = (this.#termRuns[this.#findRun(candidate)]?.firstIndex ?? 1) - 1;
    }
    return Math.max(candidate, this.#base.index);
  }

  /** Binary search for the run that contains an index. */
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

export function isNonNegativeInteger(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
