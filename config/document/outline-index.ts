/* Indexes outlines by the key of each member, so that their entries can be merged and copied like values. */
import { needsMark } from './bare-marks.ts';
import {
  directoriesOf,
  directoryOutlinedBy,
  formatOutline,
  isObjectListed,
  type Member,
  marksOf,
  outlineKeyOf,
  parseOutline,
} from './outline.ts';
import { rootKeyOf } from './paths.ts';

export interface ListedMember extends Member {
  /** The directory whose outline lists the member. */
  readonly directory: string;
}

export class OutlineIndex {
  /** The directories that have an outline. */
  readonly directories = new Set<string>();
  readonly members = new Map<string, ListedMember>();
  /** The keys that are not outlines. */
  readonly values = new Map<string, string>();

  constructor(texts: Iterable<readonly [key: string, text: string]> = []) {
    for (const [key, text] of texts) {
      const directory = directoryOutlinedBy(key);
      const outline = directory === undefined ? undefined : parseOutline(text);
      if (directory === undefined || outline === undefined) this.values.set(key, text);
      else {
        this.directories.add(directory);
        for (const [path, member] of outline) this.members.set(directory + path, { ...member, directory });
      }
    }
  }

  /** Whether the object that a key is a member of has an outline. */
  isExactAt(key: string): boolean {
    return this.members.has(key) || this.directories.has(key.slice(0, key.lastIndexOf('/') + 1));
  }

  /** The keys of the objects around a key, innermost first. A slash in a listed name starts no object. */
  *parentsOf(key: string): Generator<string> {
    for (let child = key; ;) {
      const directory = this.members.get(child)?.directory ?? child.slice(0, child.lastIndexOf('/') + 1);
      child = rootKeyOf(directory);
      if (child === '') return;
      yield child;
    }
  }

  /** All keys with their texts. A listed member gives its directory an outline. */
  toTexts(): Map<string, string> {
    const outlines = new Map([...this.directories].map(directory => [directory, new Map<string, Member>()]));
    for (const [key, member] of this.members) {
      const { directory } = member;
      outlines.set(
        directory,
        (outlines.get(directory) ?? new Map()).set(key.slice(directory.length), member),
      );
    }
    const texts = [...outlines].map(
      ([directory, outline]) => [outlineKeyOf(directory), formatOutline(outline)] as const,
    );
    return new Map([...texts, ...this.values]);
  }
}

/**
 * Builds the outlines for a copy of some keys, from the entries that the enclosing outlines have for those keys.
 * `copyOf` gives the new name of a copied key, and undefined for any other.
 */
export function copyOuterOutlines(
  outer: ReadonlyMap<string, string>,
  copyOf: (key: string) => string | undefined,
): Map<string, string> {
  const copy = new OutlineIndex();
  for (const [key, member] of new OutlineIndex(outer).members) {
    const newKey = copyOf(key);
    if (newKey === undefined) continue;
    const path = key.slice(member.directory.length);
    const keepsName = newKey.endsWith(`/${path}`) || newKey === key;
    const directory = keepsName ? newKey.slice(0, -path.length) : (directoriesOf(newKey).at(-1) ?? '');
    const name = keepsName ? member.name : newKey.slice(directory.length);
    const marks = marksOf({ ...member, bare: member.bare && needsMark(name) });
    // An object that is listed only for its position needs no entry in the copy.
    if (member.type !== 'object' || marks.bare || (keepsName && isObjectListed(name, path)))
      copy.members.set(newKey, {
        type: member.type,
        name,
        directory,
        ...marks,
      });
  }
  return copy.toTexts();
}
