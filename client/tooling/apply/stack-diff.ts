/*
 * Compares the merged values of stacks of layers before and after a run. Many stacks share their bases, so this merges
 * as little as it can:
 *
 * - A changed value at a path that no other layer uses needs no merge.
 * - At a path where the top layer of a stack has no data, the stack has the same changes as its base.
 * - Only the remaining paths are merged, from excerpts of the layers.
 *
 * These steps compare paths, so a stack with an escaped key is merged as a whole.
 */

import { isDeepStrictEqual } from 'node:util';
import { directoryOutlinedBy, isObjectListed, parseOutline } from '../../../config/document/outline.ts';
import { parentsOf } from '../../../config/document/paths.ts';
import type { JsonParser } from '../../../config/document/tree.ts';
import {
  diffMembers,
  type FlatMember,
  type FlatMembers,
  type LayerTexts,
  type MemberChange,
  mergedMembersOf,
  type Texts,
} from '../../../config/engine/environment.ts';
import { changedPathsOf, Excerpts, withoutIndex } from '../../config/excerpts.ts';

export interface WrittenLayer {
  readonly prefix: string;
  readonly texts: { readonly before: Texts; readonly after: Texts };
  readonly changes: readonly MemberChange[];
}

/** A layer over its bases, lowest first. */
export interface Stack {
  readonly before: readonly LayerTexts[];
  readonly after: readonly LayerTexts[];
}

export interface StackDiff {
  readonly changes: readonly MemberChange[];
  /** Merges other versions of its layers. The result has at least the members at the paths of `changes`. */
  merge(layers: readonly LayerTexts[]): FlatMembers;
}

export function diffStacks<Compared extends Stack>(
  stacks: readonly Compared[],
  written: readonly WrittenLayer[],
  parseJson: JsonParser,
): (Compared & StackDiff)[] {
  if (stacks.length === 0) return [];
  const owners = new PathOwners(stacks.flatMap(({ before, after }) => [...before, ...after]));
  const sorted = written.map(({ prefix, texts, changes }) => {
    const unshared = changes.filter(change => owners.isUnshared(prefix, change));
    const paths = changedPathsOf(prefix, texts, changes);
    return { prefix, unshared, paths, shared: new Set(paths).difference(new Set(unshared.map(pathOf))) };
  });
  const ofAll = new Excerpts(sorted.flatMap(({ paths }) => paths));
  const sharedPaths = [...new Set(sorted.flatMap(({ shared }) => [...shared]))];
  const ofShared = new Excerpts(sharedPaths);
  const unmerged = new Map(
    sorted.map(({ prefix, unshared }) => [prefix, unshared.filter(({ path }) => !ofShared.includes(path))]),
  );

  const mergedChanges = new Map<string, MemberChange[]>();
  const merge = (layers: readonly LayerTexts[], excerpts = ofAll): FlatMembers =>
    mergedMembersOf(
      layers.map(layer => excerpts.of(layer)),
      parseJson,
    );

  function diff({ before, after }: Stack): StackDiff {
    // If the stack gains or loses a base, any member may change.
    const isRebased = !isDeepStrictEqual(before.map(prefixOf), after.map(prefixOf));
    if (isRebased || [...before, ...after].some(layer => owners.hasEscapedKey(layer))) {
      const mergeWhole = (layers: readonly LayerTexts[]): FlatMembers => mergedMembersOf(layers, parseJson);
      return { changes: diffMembers(mergeWhole(before), mergeWhole(after)), merge: mergeWhole };
    }
    const own = after.flatMap(({ prefix }) => unmerged.get(prefix) ?? []);
    return { changes: [...own, ...sharedChangesOf({ before, after })], merge };
  }

  function sharedChangesOf({ before, after }: Stack): MemberChange[] {
    if (after.length === 0 || ofShared.isEmpty) return [];
    return mergedChanges.getOrInsertComputed(JSON.stringify(after.map(prefixOf)), () => {
      const ofBase = sharedChangesOf({ before: before.slice(0, -1), after: after.slice(0, -1) });
      const ofTop = new Excerpts([...before.slice(-1), ...after.slice(-1)].flatMap(pathsIn));
      const atTop = [...sharedPaths, ...ofBase.map(pathOf)].filter(path => ofTop.includes(path));
      // The merge replaces the base's changes at the parents of those paths too, so it needs them whole.
      const around = new Excerpts(atTop);
      const excerpts = new Excerpts([...atTop, ...ofBase.map(pathOf).filter(path => around.includes(path))]);
      // An excerpt may omit all members of an object that has no outline. The object would then wrongly seem added or
      // removed.
      const isCertain = (change: MemberChange): boolean =>
        (change.before !== undefined && change.after !== undefined) || excerpts.includesWhole(change.path);
      const merged = excerpts.isEmpty ? [] : diffMembers(merge(before, excerpts), merge(after, excerpts));
      return [...ofBase.filter(({ path }) => !excerpts.includes(path)), ...merged.filter(isCertain)];
    });
  }

  return stacks.map(stack => ({ ...stack, ...diff(stack) }));
}

const prefixOf = ({ prefix }: LayerTexts): string => prefix;
const pathOf = ({ path }: MemberChange): string => path;

/** The paths of a layer's keys, and those that only its outlines list. */
function pathsIn({ prefix, texts }: LayerTexts): string[] {
  return [...texts].flatMap(([key, text]) => {
    const path = key.slice(prefix.length);
    return [path, ...(listedPathsIn(path, text) ?? [])];
  });
}

/** The values, nulls and members with a special name that an outline lists. Undefined for any other key. */
function listedPathsIn(path: string, text: string): string[] | undefined {
  const directory = directoryOutlinedBy(path);
  const outline = directory === undefined ? undefined : parseOutline(text);
  return (
    outline &&
    [...outline].flatMap(([member, { name, type }]) =>
      type !== 'object' || isObjectListed(name, member) ? directory + member : [],
    )
  );
}

/** The owner of a path that several layers use, or whose value may get its name and type from another layer. */
const SHARED = Symbol('shared');

/** Which layer has a value, a null or a member with a special name at each path. */
class PathOwners {
  readonly #owners = new Map<string, string | typeof SHARED>();
  readonly #objects = new Set<string>();
  readonly #layersWithEscapedKey = new Set<string>();

  constructor(layers: readonly LayerTexts[]) {
    for (const [texts, prefix] of new Map(layers.map(({ prefix, texts }) => [texts, prefix])))
      this.#add(prefix, texts);
  }

  /** The path of such a key is not that of its member. For example, the name `/` is stored as `%2F`. */
  hasEscapedKey({ prefix }: LayerTexts): boolean {
    return this.#layersWithEscapedKey.has(prefix);
  }

  /** Whether a value changes in place, and no other layer has anything at its path, above it or below it. */
  isUnshared(prefix: string, { path, before, after }: MemberChange): boolean {
    const isValue = (member: FlatMember | undefined): boolean =>
      member?.key === prefix + path && member.hasMembers === undefined;
    return (
      isValue(before) &&
      isValue(after) &&
      this.#owners.get(path) === prefix &&
      withoutIndex(path) === path &&
      !this.#objects.has(path) &&
      !parentsOf(path).some(parent => this.#owners.has(parent))
    );
  }

  #add(prefix: string, texts: Texts): void {
    const [values, listed] = [new Set<string>(), new Set<string>()];
    for (const [key, text] of texts) {
      const path = key.slice(prefix.length);
      for (const parent of parentsOf(path)) this.#objects.add(parent);
      const members = listedPathsIn(path, text);
      if (members === undefined) values.add(path);
      for (const member of members ?? []) listed.add(member);
      if ([path, ...(members ?? [])].some(one => one.includes('%'))) this.#layersWithEscapedKey.add(prefix);
    }
    for (const path of listed)
      this.#owners.set(path, (this.#owners.get(path) ?? prefix) === prefix ? prefix : SHARED);
    for (const path of values.difference(listed)) this.#owners.set(path, SHARED);
  }
}
