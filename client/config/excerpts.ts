/*
 * An excerpt is the part of a layer that can affect the merged values at some paths: the keys at, above and below those
 * paths, and the other items of the same list.
 *
 * Many layers may share one large base. Merging that whole base for each layer would take longer than the rest of
 * `apply`.
 */

import {
  directoryOutlinedBy,
  formatOutline,
  isOutline,
  parseOutline,
} from '../../config/document/outline.ts';
import { parentsOf, rootKeyOf } from '../../config/document/paths.ts';
import type { LayerTexts, MemberChange, Texts } from '../../config/engine/environment.ts';

/**
 * The paths that change in a layer. Keys are compared as well as members, because a hidden key appears in no member.
 */
export function changedPathsOf(
  prefix: string,
  { before, after }: { readonly before: Texts; readonly after: Texts },
  changes: readonly MemberChange[],
): string[] {
  const keys = [...new Set([...before.keys(), ...after.keys()])].filter(
    key => before.get(key) !== after.get(key) && !isOutline(key, after.get(key) ?? before.get(key)),
  );
  // If two members would have the same path, the second gets a `%` suffix. Its path without the suffix counts too.
  const paths = changes.flatMap(({ path }) => [path, path.replace(/%+(?=\/|$)/g, '')]);
  return [...paths, ...keys.map(key => key.slice(prefix.length))];
}

/** The outermost list in a path of a properties file, such as `hosts` for `hosts[1]/name`. Any other path stays. */
export function withoutIndex(path: string): string {
  return path.replace(/\[\d+\].*/s, '');
}

export class Excerpts {
  readonly #paths: ReadonlySet<string>;
  readonly #parents: ReadonlySet<string>;
  readonly #known = new Map<Texts, Texts>();

  constructor(paths: readonly string[]) {
    this.#paths = new Set(paths.map(withoutIndex));
    this.#parents = new Set(['', ...paths.flatMap(parentsOf)]);
  }

  get isEmpty(): boolean {
    return this.#paths.size === 0;
  }

  includes(path: string): boolean {
    return this.#parents.has(path) || this.includesWhole(path);
  }

  /** Whether the excerpts also have everything below a path. */
  includesWhole(path: string): boolean {
    // An escaped name may have another path in another layer.
    if (path.includes('%') || this.#paths.has(withoutIndex(path))) return true;
    return parentsOf(path).some(parent => this.#paths.has(parent));
  }

  of({ prefix, texts }: LayerTexts): LayerTexts {
    const excerpt = this.#known.getOrInsertComputed(texts, () => this.#cut(prefix, texts));
    return { prefix, texts: excerpt };
  }

  #cut(prefix: string, texts: Texts): Texts {
    const excerpt = new Map<string, string>();
    for (const [key, text] of texts) {
      const path = key.slice(prefix.length);
      const directory = directoryOutlinedBy(path);
      if (!this.includes(directory === undefined ? path : rootKeyOf(directory))) continue;
      const outline = directory === undefined ? undefined : parseOutline(text);
      const members = outline && [...outline].filter(([name]) => this.includes(directory + name));
      excerpt.set(key, members === undefined ? text : formatOutline(new Map(members)));
    }
    return excerpt;
  }
}
