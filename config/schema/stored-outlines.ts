/* Reads the outlines of a store, of which there may be any number, in a bounded part of the heap. */
import { partitionPoint } from '../../src/collections/partition-point.ts';
import { TextList } from '../../src/collections/text-list.ts';
import { freeHeapBytes } from '../../src/ports/room.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import {
  type Member,
  type Outline,
  type OutlineLookup,
  outlineKeyOf,
  parseOutline,
} from '../document/outline.ts';
import type { KeyView } from './key-view.ts';
import type { Meter } from './work.ts';

/** What an entry of the cache takes besides its texts, in characters. */
const ENTRY_CHARACTERS = 24;
/** The cache grows with the free heap, of which it takes about half a percent. */
const FREE_BYTES_PER_CHARACTER = 2_048;
/** Relative to the minimum cache size: the smallest evicted outline to keep, and the total of all large ones. */
const MIN_EVICTED_RATIO = 1 / 128;
const MAX_EVICTED_RATIO = 64;
/** Even a packed outline takes at least 1 kB of the heap, so only a few are kept below this multiple. */
const MEDIUM_RATIO = 1 / 8;
const MAX_MEDIUM_OUTLINES = 256;
/** A shorter outline is cheap to parse again. */
const MIN_REUSED_CHARACTERS = 1_024;

interface CacheEntry {
  readonly outline: Outline | undefined;
  readonly characters: number;
}

/**
 * An outline lookup with a bounded cache. Keys are mostly visited in order, so a full cache keeps only the ancestors of
 * the current directory. A key with a lease is not an outline. Parsing counts towards the time slice of `meter`.
 */
export function outlinesOf(view: Pick<KeyView, 'get'>, meter?: Meter): OutlineLookup {
  let cache = new Map<string, CacheEntry>();
  let cachedCharacters = 0;
  const evicted = new EvictedOutlines();
  let spareCharacters: number | undefined;
  const isFull = (): boolean => {
    if (cachedCharacters <= THRESHOLDS.validationCacheCharacters) return false;
    spareCharacters ??= freeHeapBytes() / FREE_BYTES_PER_CHARACTER;
    return cachedCharacters > spareCharacters;
  };
  return directory => {
    const cached = cache.get(directory) ?? evicted.get(directory);
    if (cached !== undefined) return cached.outline;
    const entry = view.get(outlineKeyOf(directory));
    const text = entry?.lease === undefined ? entry?.value : undefined;
    const characters = ENTRY_CHARACTERS + directory.length + (text?.length ?? 0);
    cachedCharacters += characters;
    if (isFull()) {
      for (const [other, old] of cache) if (!directory.startsWith(other)) evicted.offer(other, old);
      cache = new Map([...cache].filter(([other]) => directory.startsWith(other)));
      cachedCharacters = [...cache.values()].reduce((sum, kept) => sum + heapCharactersOf(kept), characters);
    }
    meter?.spend(text?.length ?? 0);
    cache.set(directory, { outline: parseOrReuse(text), characters });
    if (isFull()) {
      // This leaves the cache to the small outlines below a large one.
      for (const [other, kept] of cache) cache.set(other, pack(kept));
      cachedCharacters = 0;
    }
    return cache.get(directory)?.outline;
  };
}

/**
 * The long outlines of the last requests, by their text. Any full garbage collection between two requests frees them.
 */
let recent: WeakRef<{ readonly outlines: Map<string, Outline | undefined>; characters: number }> | undefined;

/** A client validates or writes the members of a wide object one by one, and each request needs the whole outline. */
function parseOrReuse(text: string | undefined): Outline | undefined {
  if (text === undefined || text.length < MIN_REUSED_CHARACTERS) return parseOutline(text);
  const kept = recent?.deref() ?? { outlines: new Map(), characters: 0 };
  if (kept.outlines.has(text)) return kept.outlines.get(text);
  const outline = parseOutline(text);
  const maxCharacters = Math.max(
    THRESHOLDS.validationCacheCharacters,
    freeHeapBytes() / FREE_BYTES_PER_CHARACTER,
  );
  if (text.length > maxCharacters) return outline;
  if (kept.characters + text.length > maxCharacters) {
    kept.outlines.clear();
    kept.characters = 0;
  }
  kept.outlines.set(text, outline);
  kept.characters += text.length;
  recent = new WeakRef(kept);
  return outline;
}

function heapCharactersOf({ outline, characters }: CacheEntry): number {
  return outline instanceof PackedOutline ? 0 : characters;
}

function pack({ outline, characters }: CacheEntry): CacheEntry {
  return { outline: outline instanceof Map ? new PackedOutline(outline) : outline, characters };
}

/**
 * Keeps the first large outlines that leave the cache. A transaction or a schema may alternate between a few large
 * objects, and their outlines would otherwise be parsed again for every key or rule.
 */
class EvictedOutlines {
  readonly #entries = new Map<string, CacheEntry>();
  #freeCharacters = MAX_EVICTED_RATIO * THRESHOLDS.validationCacheCharacters;
  #mediumCount = 0;

  get(directory: string): CacheEntry | undefined {
    return this.#entries.get(directory);
  }

  offer(directory: string, { outline, characters }: CacheEntry): void {
    const ratio = characters / THRESHOLDS.validationCacheCharacters;
    if (ratio >= MEDIUM_RATIO) {
      if (characters > this.#freeCharacters) return;
      this.#freeCharacters -= characters;
    } else {
      if (ratio < MIN_EVICTED_RATIO || this.#mediumCount === MAX_MEDIUM_OUTLINES) return;
      this.#mediumCount += 1;
    }
    this.#entries.set(directory, pack({ outline, characters }));
  }
}

/** An outline outside V8's heap, where a parsed one takes about eight times the size of its text. */
class PackedOutline implements Outline {
  readonly size: number;
  readonly #paths = new TextList();
  /** As JSON, or only the type if the member has nothing else but its path as its name. */
  readonly #members = new TextList();
  /** The positions of the members, sorted by path. */
  readonly #sorted: Int32Array;
  /** Lookups come mostly in order, so each starts where the last one ended. */
  #lastRank = 0;
  #lastFound: { readonly path: string; readonly member: Member } | undefined;

  constructor(outline: Outline) {
    this.size = outline.size;
    for (const [path, member] of outline) {
      this.#paths.push(path);
      const isPlain = member.name === path && (member.position ?? member.strict) === undefined;
      this.#members.push(isPlain ? member.type : JSON.stringify(member));
    }
    const paths = [...outline.keys()];
    const byPath = (a: number, b: number) => ((paths[a] as string) < (paths[b] as string) ? -1 : 1);
    this.#sorted = Int32Array.from([...paths.keys()].sort(byPath));
  }

  get(path: string): Member | undefined {
    if (this.#lastFound?.path === path) return this.#lastFound.member;
    this.#lastRank = this.#rankOf(path);
    const position = this.#sorted[this.#lastRank];
    if (position === undefined || this.#paths.at(position, path.length + 1) !== path) return undefined;
    this.#lastFound = { path, member: this.#memberAt(position, path) };
    return this.#lastFound.member;
  }

  /** How many members sort before a path. A listed path can be very long, so only its start is read. */
  #rankOf(path: string): number {
    const isBefore = (rank: number): boolean =>
      rank < 0 || (rank < this.size && this.#paths.at(this.#sorted[rank] as number, path.length) < path);
    const last = this.#lastRank;
    if (isBefore(last)) return isBefore(last + 1) ? partitionPoint(last + 2, this.size, isBefore) : last + 1;
    if (isBefore(last - 1)) return last;
    return isBefore(last - 2) ? last - 1 : partitionPoint(0, last - 2, isBefore);
  }

  #memberAt(position: number, path: string): Member {
    const text = this.#members.at(position);
    return text.startsWith('{') ? JSON.parse(text) : { name: path, type: text as Member['type'] };
  }

  has(path: string): boolean {
    return this.get(path) !== undefined;
  }

  *entries(): MapIterator<[string, Member]> {
    for (let position = 0; position < this.size; position += 1) {
      const path = this.#paths.at(position);
      yield [path, this.#memberAt(position, path)];
    }
  }

  [Symbol.iterator](): MapIterator<[string, Member]> {
    return this.entries();
  }

  *keys(): MapIterator<string> {
    for (const [path] of this) yield path;
  }

  *values(): MapIterator<Member> {
    for (const [, member] of this) yield member;
  }

  forEach(visit: (member: Member, path: string, outline: Outline) => void): void {
    for (const [path, member] of this) visit(member, path, this);
  }
}
