/*
 * A large base may lie under many layers, and merging it whole for each of them would take longer than the rest of a run.
 * But a member depends only on what the layers have at its path, above it and below it, and on the other items of its
 * list. An excerpt is that part of a layer.
 */

import {
  directoryOutlinedBy,
  formatOutline,
  isOutline,
  parseOutline,
} from '../../config/document/outline.ts';
import { parentsOf, rootKeyOf } from '../../config/document/paths.ts';
import type { LayerTexts, MemberChange, Texts } from '../../config/engine/environment.ts';

/** The paths of the members that change in a layer, and those of its keys, since a hidden key is no member. */
export function changedPathsOf(
  prefix: string,
  { before, after }: { readonly before: Texts; readonly after: Texts },
  changes: readonly MemberChange[],
): string[] {
  const keys = [...new Set([...before.keys(), ...after.keys()])].filter(
    key => before.get(key) !== after.get(key) && !isOutline(key, after.get(key) ?? before.get(key)),
  );
  // The second of two members with one path has a `%` after it.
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
