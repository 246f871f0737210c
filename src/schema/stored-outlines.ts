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

/** What an entry of the cache takes besides its texts, in characters. */
const ENTRY_CHARACTERS = 24;

/**
 * A lookup that caches the outlines that it has parsed. Keys are mostly visited in order, so a full cache keeps only
 * the directories around the current one. A key with a lease is no outline.
 */
export function outlinesOf(view: Pick<KeyView, 'get'>): OutlineLookup {
  let cache = new Map<string, { readonly outline: Outline | undefined; readonly characters: number }>();
  let cachedCharacters = 0;
  const isFull = () => cachedCharacters > THRESHOLDS.validationCacheCharacters;
  return directory => {
    const cached = cache.get(directory);
    if (cached !== undefined) return cached.outline;
    const entry = view.get(outlineKeyOf(directory));
    const text = entry?.lease === undefined ? entry?.value : undefined;
    const characters = ENTRY_CHARACTERS + directory.length + (text?.length ?? 0);
    cachedCharacters += characters;
    if (isFull()) {
      cache = new Map([...cache].filter(([other]) => directory.startsWith(other)));
      cachedCharacters = [...cache.values()].reduce((sum, kept) => sum + kept.characters, characters);
    }
    const parsed = parseOutline(text);
    const outline = parsed !== undefined && isFull() ? new PackedOutline(parsed) : parsed;
    cache.set(directory, { outline, characters });
    return outline;
  };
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
