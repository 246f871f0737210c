/*
 * A deleted key leaves no trace in the store once its revision is compacted. This summary remembers roughly where and
 * when keys were deleted, so that a node can prove that an idle watch has missed no deletion (see `quiet-range.ts`).
 *
 * It may report a deletion that never happened, but never omits one. It is not replicated state: no write depends on
 * it, and nodes may merge it differently.
 */
import { isNonNegativeInteger } from '../../src/raft/log.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import type { Revision } from './history.ts';
import { runToCompletion, type Work, WorkMeter } from './work.ts';

/** The deletions of one key, or of any keys with a prefix. Prefixes are compared as strings, with `startsWith`. */
interface Deletions {
  readonly prefix: string;
  /** Whether `prefix` is the whole key, so that longer keys are not meant. */
  readonly isKey: boolean;
  /** The two newest revisions that deleted a key here. `previousRev` is 0 if there was only one. */
  readonly rev: number;
  readonly previousRev: number;
}

/** The deletions since the last merge, newest first. Copies of the summary share the list. */
interface Unmerged {
  readonly deletions: Deletions;
  readonly older: Unmerged | undefined;
}

/** Copies of the summary share a merge too. Its result does not depend on which of them runs the steps. */
interface Merge {
  readonly steps: Work<Deletions[]>;
  result?: Deletions[];
}

/** The summary in a snapshot. */
export interface DeletionSummaryImage {
  readonly after: number;
  readonly entries: readonly (readonly [prefix: string, isKey: number, rev: number, previousRev: number])[];
}

/** A longer key is recorded as a prefix of this length. */
const MAX_PREFIX_CHARACTERS = 256;
/** A long prefix counts as one entry for each this many characters, which bounds the summary in bytes too. */
const CHARACTERS_PER_ENTRY = 64;
/** The parts of the bound for the result of a merge, and for the deletions that start one. The rest fills while it runs. */
const MERGED_SHARE = 3 / 8;
const UNMERGED_SHARE = 1 / 2;
/** A revision with many events enters in chunks as large as the bound, each reduced to this part of the bound. */
const CHUNK_SHARE = 1 / 32;

export class DeletionSummary {
  #completeAfter = 0;
  /** The result of the last merge, or the input of the one in progress. Never changed in place, since copies share it. */
  #merged: readonly Deletions[] = [];
  #merge: Merge | undefined;
  #unmerged: Unmerged | undefined;
  #unmergedSize = 0;

  /** Creates an empty summary, or an independent copy of `source` in O(1). */
  constructor(source?: DeletionSummary) {
    if (source === undefined) return;
    this.#completeAfter = source.#completeAfter;
    this.#merged = source.#merged;
    this.#merge = source.#merge;
    this.#unmerged = source.#unmerged;
    this.#unmergedSize = source.#unmergedSize;
  }

  /** The summary has every deletion after this revision. A watch from this one or earlier has no proof. */
  get completeAfter(): number {
    return this.#completeAfter;
  }

  /** Gives up the revisions through `rev`. The next merge drops their entries. */
  forgetThrough(rev: number): void {
    this.#completeAfter = Math.max(this.#completeAfter, rev);
  }

  /** Records the deletion of one key, and runs a step of the merge in progress. */
  recordKey(key: string, rev: number): void {
    this.#add({ prefix: key, isKey: true, rev, previousRev: 0 });
  }

  /** Records the deletions among the events of a revision. */
  *record(events: Revision, rev: number): Work<void> {
    const chunkLength = THRESHOLDS.deletionSummaryEntries;
    const maxChunkSize = entriesFor(CHUNK_SHARE);
    for (let start = 0; start < events.length; start += chunkLength) {
      if (start > 0) yield;
      const chunk: Deletions[] = [];
      for (const { key, entry } of events.slice(start, start + chunkLength))
        if (entry === undefined) chunk.push({ prefix: key, isKey: true, rev, previousRev: 0 });
      for (const deletions of chunk.length > maxChunkSize ? yield* reduceTo(chunk, maxChunkSize) : chunk) {
        this.#add(deletions);
        if (this.#merge !== undefined) yield;
      }
    }
  }

  #add(deletions: Deletions): void {
    this.#unmerged = { deletions: shorten(deletions), older: this.#unmerged };
    this.#unmergedSize += sizeOf(this.#unmerged.deletions);
    if (this.#merge === undefined && this.#unmergedSize >= entriesFor(UNMERGED_SHARE)) {
      this.#merged = this.#entries();
      this.#merge = { steps: reduceTo(this.#merged, entriesFor(MERGED_SHARE)) };
      this.#unmerged = undefined;
      this.#unmergedSize = 0;
    }
    if (this.#merge !== undefined) this.#advanceMerge(this.#merge);
  }

  /** Runs one step, or all of them if the summary has no room for another deletion. */
  #advanceMerge(merge: Merge): void {
    const size = entriesFor(MERGED_SHARE) + entriesFor(UNMERGED_SHARE) + this.#unmergedSize;
    const isFull = size + MAX_PREFIX_CHARACTERS / CHARACTERS_PER_ENTRY > THRESHOLDS.deletionSummaryEntries;
    while (merge.result === undefined) {
      const step = merge.steps.next();
      if (step.done) merge.result = step.value;
      else if (!isFull) return;
    }
    this.#merged = merge.result;
    this.#merge = undefined;
  }

  #entries(): Deletions[] {
    const entries = [...this.#merged];
    for (let item = this.#unmerged; item !== undefined; item = item.older) entries.push(item.deletions);
    return entries.filter(({ rev }) => rev > this.#completeAfter);
  }

  /**
   * Upper bounds for the last revision that deleted this key, or a key with this prefix: of all revisions, and of those
   * through `throughRev`. Each is 0 if there is none after `completeAfter`.
   */
  lastDeletions(text: string, isKey: boolean, throughRev: number): { overall: number; through: number } {
    const last = { overall: 0, through: 0 };
    for (const { prefix, isKey: isWholeKey, rev, previousRev } of this.#entries()) {
      const isWithin = isKey ? prefix === text : prefix.startsWith(text);
      if (!isWithin && (isWholeKey || !text.startsWith(prefix))) continue;
      last.overall = Math.max(last.overall, rev);
      // If both revisions are later, a third one may be anywhere before them.
      last.through = Math.max(last.through, rev <= throughRev ? rev : Math.min(previousRev, throughRev));
    }
    return last;
  }

  toImage(): DeletionSummaryImage {
    return {
      after: this.#completeAfter,
      entries: this.#entries().map(({ prefix, isKey, rev, previousRev }) => [
        prefix,
        +isKey,
        rev,
        previousRev,
      ]),
    };
  }

  /** Fills an empty summary from the result of `toImage`. Throws if that is malformed. */
  restore(image: DeletionSummaryImage): void {
    const isEntry = (entry: unknown) =>
      Array.isArray(entry) &&
      entry.length === 4 &&
      typeof entry[0] === 'string' &&
      entry.slice(1).every(isNonNegativeInteger);
    if (!isNonNegativeInteger(image?.after) || !Array.isArray(image.entries) || !image.entries.every(isEntry))
      throw new Error('malformed summary of deletions');
    this.#completeAfter = image.after;
    const entries = image.entries.map(([prefix, isKey, rev, previousRev]) => {
      return { prefix, isKey: isKey === 1, rev, previousRev };
    });
    this.#merged = runToCompletion(reduceTo(entries, entriesFor(MERGED_SHARE)));
  }
}

function entriesFor(share: number): number {
  return Math.ceil(share * THRESHOLDS.deletionSummaryEntries);
}

/** How many entries it counts as. */
function sizeOf({ prefix }: Deletions): number {
  return Math.max(1, Math.ceil(prefix.length / CHARACTERS_PER_ENTRY));
}

function shorten(deletions: Deletions): Deletions {
  const { prefix, rev, previousRev } = deletions;
  if (prefix.length <= MAX_PREFIX_CHARACTERS) return deletions;
  return { prefix: startOf(prefix, MAX_PREFIX_CHARACTERS), isKey: false, rev, previousRev };
}

/** A slice keeps the whole text in memory, so that of a long text is copied. */
function startOf(text: string, length: number): string {
  const start = text.slice(0, length);
  return text.length > CHARACTERS_PER_ENTRY ? JSON.parse(JSON.stringify(start)) : start;
}

/** One entry for the deletions from `start` up to but excluding `end`, which all have the prefix. */
function combine(
  entries: readonly Deletions[],
  start: number,
  end: number,
  prefix: string,
  isKey: boolean,
): Deletions {
  let newest = 0;
  let second = 0;
  for (let index = start; index < end; index += 1) {
    const { rev, previousRev } = entries[index] as Deletions;
    if (rev !== newest) second = Math.max(second, Math.min(rev, newest));
    second = Math.max(second, previousRev);
    newest = Math.max(newest, rev);
  }
  return { prefix, isKey, rev: newest, previousRev: second };
}

/** Sorted entries from `start` up to but excluding `end` that have a common prefix: a branch of the key tree. */
interface Branch {
  readonly start: number;
  readonly end: number;
  readonly size: number;
}

/**
 * Sorts the entries, and reduces them to `maxSize`. Each branch of the key tree gets an equal share of its parent's
 * room, and a branch that does not fit becomes its common prefix. Merging the entries with the longest common prefix
 * would not do: random names have short ones, so they would stay, and crowd out the configuration.
 */
function* reduceTo(unsorted: readonly Deletions[], maxSize: number): Work<Deletions[]> {
  const sorted = unsorted.toSorted(byPrefix);
  yield;
  const entries = withoutRepetitions(sorted);
  const offsets = [0];
  let totalSize = 0;
  for (const entry of entries) {
    totalSize += sizeOf(entry);
    offsets.push(totalSize);
  }
  if (totalSize <= maxSize) return entries;
  const prefixAt = (index: number) => (entries[index] as Deletions).prefix;
  const reduced: (Deletions | undefined)[] = [...entries];
  const meter = new WorkMeter();

  /** Stops at `maxCount` + 1. A prefix that ends at this depth has no next character, and is a branch of its own. */
  function childrenOf({ start, end }: Branch, depth: number, maxCount: number): Branch[] {
    const children: Branch[] = [];
    for (let first = start; first < end && children.length <= maxCount;) {
      const character = prefixAt(first).charCodeAt(depth);
      let next = first + 1;
      while (next < end && prefixAt(next).charCodeAt(depth) === character) next += 1;
      children.push({
        start: first,
        end: next,
        size: (offsets[next] as number) - (offsets[first] as number),
      });
      first = next;
    }
    return children;
  }

  function* reduceBranch(branch: Branch, room: number): Work<void> {
    const { start, end } = branch;
    if (meter.endsStep(end - start)) yield;
    const depth = commonLength(prefixAt(start), prefixAt(end - 1));
    const children = room === 1 ? [] : childrenOf(branch, depth, room);
    if (children.length <= 1 || children.length > room) {
      const prefix = startOf(prefixAt(start), Math.min(depth, room * CHARACTERS_PER_ENTRY));
      reduced[start] = combine(entries, start, end, prefix, false);
      for (let index = start + 1; index < end; index += 1) reduced[index] = undefined;
      return;
    }
    // Only the branches that fit leave room to the others. Else random names would keep the summary full, and merges slow.
    let used = 0;
    let remaining = children.length;
    for (const child of children.sort((a, b) => a.size - b.size)) {
      const share = Math.floor((room - used) / remaining);
      if (child.size > share) yield* reduceBranch(child, share);
      used += Math.min(child.size, share);
      remaining -= 1;
    }
  }

  yield* reduceBranch({ start: 0, end: entries.length, size: totalSize }, maxSize);
  return reduced.filter(entry => entry !== undefined);
}

function byPrefix(a: Deletions, b: Deletions): number {
  return a.prefix < b.prefix ? -1 : a.prefix === b.prefix ? +a.isKey - +b.isKey : 1;
}

/** Combines the sorted entries that are about the same keys. */
function withoutRepetitions(entries: readonly Deletions[]): Deletions[] {
  const distinct: Deletions[] = [];
  for (let start = 0, end = 1; start < entries.length; start = end, end += 1) {
    const first = entries[start] as Deletions;
    while (entries[end]?.prefix === first.prefix && entries[end]?.isKey === first.isKey) end += 1;
    distinct.push(end === start + 1 ? first : combine(entries, start, end, first.prefix, first.isKey));
  }
  return distinct;
}

function commonLength(a: string, b: string): number {
  let length = 0;
  while (length < a.length && a.charCodeAt(length) === b.charCodeAt(length)) length += 1;
  return length;
}
