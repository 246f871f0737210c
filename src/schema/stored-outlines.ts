/* Reads the outlines of a store, of which there may be any number, in a bounded part of the heap. */
import { partitionPoint } from '../collections/partition-point.ts';
import { TextList } from '../collections/text-list.ts';
import {
  type Member,
  type Outline,
  type OutlineLookup,
  outlineKeyOf,
  parseOutline,
} from '../document/outline.ts';
import { THRESHOLDS } from '../tuning/thresholds.ts';
import type { KeyView } from './key-view.ts';
import type { Meter } from './work.ts';

/** What an entry of the cache takes besides its texts, in characters. */
const ENTRY_CHARACTERS = 24;
/** Multiples of the size of the cache: the smallest outline that is kept once it is evicted, and all of those together. */
const MIN_EVICTED_RATIO = 1 / 8;
const MAX_EVICTED_RATIO = 64;

interface CacheEntry {
  readonly outline: Outline | undefined;
  readonly characters: number;
}

/**
 * A lookup that caches the outlines that it has parsed. Keys are mostly visited in order, so a full cache keeps only
 * the directories around the current one. A key with a lease is no outline. Parsing brings the end of `meter`'s step
 * closer.
 */
export function outlinesOf(view: Pick<KeyView, 'get'>, meter?: Meter): OutlineLookup {
  let cache = new Map<string, CacheEntry>();
  let cachedCharacters = 0;
  const evicted = new EvictedOutlines();
  const isFull = () => cachedCharacters > THRESHOLDS.validationCacheCharacters;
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
      cachedCharacters = [...cache.values()].reduce((sum, kept) => sum + kept.characters, characters);
    }
    meter?.spend(text?.length ?? 0);
    const parsed = parseOutline(text);
    const outline = parsed !== undefined && isFull() ? new PackedOutline(parsed) : parsed;
    cache.set(directory, { outline, characters });
    return outline;
  };
}

/**
 * Keeps the first large outlines that leave the cache. A transaction or a schema may alternate between a few large
 * objects, and their outlines would otherwise be parsed again for every key or rule.
 */
class EvictedOutlines {
  readonly #entries = new Map<string, CacheEntry>();
  #freeCharacters = MAX_EVICTED_RATIO * THRESHOLDS.validationCacheCharacters;

  get(directory: string): CacheEntry | undefined {
    return this.#entries.get(directory);
  }

  offer(directory: string, { outline, characters }: CacheEntry): void {
    const isSmall = characters < MIN_EVICTED_RATIO * THRESHOLDS.validationCacheCharacters;
    if (isSmall || characters > this.#freeCharacters) return;
    this.#freeCharacters -= characters;
    const packed = outline instanceof Map ? new PackedOutline(outline) : outline;
    this.#entries.set(directory, { outline: packed, characters });
  }
}

/** An outline outside V8's heap, where a parsed one takes about eight times the size of its text. */
class PackedOutline implements Outline {
  readonly size: number;
  readonly #paths = new TextList();
  /** As JSON, without a name that equals the path. */
  readonly #members = new TextList();
  /** The positions of the members, sorted by path. */
  readonly #sorted: Int32Array;

  constructor(outline: Outline) {
    this.size = outline.size;
    for (const [path, member] of outline) {
      this.#paths.push(path);
      this.#members.push(JSON.stringify(member.name === path ? { ...member, name: undefined } : member));
    }
    const paths = [...outline.keys()];
    const byPath = (a: number, b: number) => ((paths[a] as string) < (paths[b] as string) ? -1 : 1);
    this.#sorted = Int32Array.from([...paths.keys()].sort(byPath));
  }

  get(path: string): Member | undefined {
    const sorted = this.#sorted;
    const position =
      sorted[partitionPoint(0, this.size, rank => this.#paths.at(sorted[rank] as number) < path)];
    return position !== undefined && this.#paths.at(position) === path
      ? this.#memberAt(position, path)
      : undefined;
  }

  #memberAt(position: number, path: string): Member {
    return { name: path, ...JSON.parse(this.#members.at(position)) };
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
