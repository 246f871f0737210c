/* The keys and outlines around a write, which the rules about a document's shape compare it with. */

import { baseKeyOf } from '../../document/base.ts';
import { directoriesOf, outlineKeyOf } from '../../document/outline.ts';
import { OutlineIndex } from '../../document/outline-index.ts';
import { parentsOf } from '../../document/paths.ts';
import type { Target } from './goals.ts';
import type { Inheritance } from './inheritance.ts';

/** A variable such as `DB_POOL_SIZE` is looked up for a path of up to this many names. */
const MAX_JOINED_NAMES = 3;

/** The keys to load before reviewing a write to `key`, whatever the store holds. */
export function keysAround(key: string): string[] {
  const spellings = usualSpellingsOf(key);
  const directories = [key, ...spellings].flatMap(directoriesOf);
  const around = [
    key,
    ...spellings,
    ...parentsOf(key),
    ...directories.map(outlineKeyOf),
    ...directoriesOf(key).map(baseKeyOf),
  ];
  return [...new Set(around)].filter(other => other !== '');
}

/** The listed members that these new keys may conflict with. Load them and call this again, as they may list more. */
export function listedRivalsOf(keys: Iterable<string>, known: Target['entries']): Set<string> {
  const document = new Surroundings(known);
  const rivals = new Set<string>();
  for (const key of document.members.size === 0 ? [] : keys)
    for (const member of [...document.membersBelow(key), ...document.spellingsAlong(key)])
      rivals.add(document.isSection(member) ? outlineKeyOf(`${member}/`) : member);
  return rivals;
}

/** An entry in `members` does not prove that the key exists: an outline still lists a removed member. */
export class Surroundings extends OutlineIndex {
  #membersByParent: Map<string, string[]> | undefined;
  #keysBySpelling: Map<string, string[]> | undefined;
  /** Maps the first segment of each listed name with a slash, such as `example.com/`, to the member's key. */
  #namesWithSlash: Map<string, string> | undefined;

  constructor(versions: Target['entries']) {
    super(
      [...versions].flatMap(([key, { value, lease }]) =>
        lease === undefined ? [[key, value ?? ''] as const] : [],
      ),
    );
  }

  /** Adds what the layer itself lacks. An inherited object hides no key, since a layer can override its members. */
  inherit({ directories, members, values }: Inheritance): void {
    for (const directory of directories) this.directories.add(directory);
    for (const [key, member] of members) if (!this.members.has(key)) this.members.set(key, member);
    for (const [key, { value, isObject }] of values)
      if (!isObject && !this.values.has(key)) this.values.set(key, value);
  }

  /**
   * True only for an object that its parent lists. Imported properties have none, so a logger may get a parent logger.
   */
  isSection(key: string): boolean {
    return this.members.get(key)?.type === 'object';
  }

  isNull(key: string): boolean {
    return this.members.get(key)?.type === 'null';
  }

  membersBelow(key: string): string[] {
    if (!this.isSection(key)) return [];
    if (this.#membersByParent === undefined) {
      this.#membersByParent = new Map();
      for (const member of this.members.keys())
        for (const parent of parentsOf(member)) this.#membersByParent.getOrInsert(parent, []).push(member);
    }
    return this.#membersByParent.get(key) ?? [];
  }

  /** The members that are spelled like a key, and the sections that are spelled like a start of it. */
  spellingsAlong(key: string): string[] {
    const starts = [...key.matchAll(WORD_END)].map(({ index }) => key.slice(0, index));
    const sections = starts.flatMap(start => this.#spelledLike(start)).filter(other => this.isSection(other));
    return [...sections, ...this.#spelledLike(key)];
  }

  /** Excludes the key itself and its parents: `db/_` normalises to the same text as `db`. */
  otherSpellingsOf(key: string): string[] {
    return this.#spelledLike(key).filter(other => !`${key}/`.startsWith(`${other}/`));
  }

  /** A listed name such as `example.com/size`, if readers would take the key `example.com/mode` for a section. */
  nameSplitBy(key: string): string | undefined {
    this.#namesWithSlash ??= new Map(
      [...this.members].flatMap(([other, { directory }]) => {
        const slash = other.indexOf('/', directory.length);
        return slash === -1 ? [] : [[other.slice(0, slash + 1), other] as const];
      }),
    );
    const directory = directoriesOf(key).find(
      start => this.#namesWithSlash?.has(start) && !this.directories.has(start),
    );
    // The key may be inside an object that has such a name.
    const isInListedObject = parentsOf(key).some(
      parent => this.members.has(parent) && parent.startsWith(directory ?? ''),
    );
    return directory === undefined || isInListedObject ? undefined : this.#namesWithSlash.get(directory);
  }

  #spelledLike(key: string): string[] {
    this.#keysBySpelling ??= Map.groupBy(
      new Set([...this.members.keys(), ...this.values.keys()]),
      plainSpellingOf,
    );
    return this.#keysBySpelling.get(plainSpellingOf(key)) ?? [];
  }
}

/** A separator, or the place before a capital in `maxActive`. */
const WORD_END = /[./_-]|(?<=[a-z\d])(?=[A-Z])/g;

/**
 * Normalises case and separators, which `env` and Spring ignore. A separator between digits stays, since `10.0.1.11` is
 * not `10.0.11.1`. A leading separator stays too, since `/a` and `a` are different keys.
 */
function plainSpellingOf(key: string): string {
  return key
    .toLowerCase()
    .replace(/[./-]/g, '_')
    .replace(/(?<=\D)_|(?<=\d)_(?!\d)/g, '');
}

/** Recognises a key from a `.env` file, which has no outline, by a name such as `DB_HOST`. */
export function isVariableName(key: string): boolean {
  return /(?:^|\/)[A-Z][A-Z\d]*(?:_[A-Z\d]+)+$/.test(key);
}

/** An import of properties stores the name `db.host` as `db/host`, and needs no outline for it. */
export function nestedSpellingOf(key: string): string {
  const nameStart = key.lastIndexOf('/') + 1;
  return key.slice(0, nameStart) + key.slice(nameStart).replaceAll('.', '/');
}

/** The likely other spellings of a key. Without an outline they cannot be searched for, so each is looked up. */
function usualSpellingsOf(key: string): string[] {
  const directories = directoriesOf(key);
  const directory = directories.at(-1) ?? '';
  const wordsIn = (start: string) => key.slice(start.length).split(WORD_END);
  const words = wordsIn(directory).map(word => word.toLowerCase());
  const camel = words
    .map((word, index) => (index === 0 ? word : word.charAt(0).toUpperCase() + word.slice(1)))
    .join('');
  const lowerCase = isVariableName(key)
    ? [camel, ...['_', '-', '.'].map(separator => words.join(separator))]
    : [];
  const joined = (directories.length === 0 ? [''] : directories.slice(-MAX_JOINED_NAMES)).flatMap(start => [
    ...[start + wordsIn(start).join('_').toUpperCase()].filter(isVariableName),
    start + key.slice(start.length).replaceAll('/', '.'),
  ]);
  return [nestedSpellingOf(key), ...[words.join('/'), ...lowerCase].map(name => directory + name), ...joined];
}
