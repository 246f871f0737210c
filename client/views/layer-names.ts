/* The names of the layers of `settings`, `env` and `render`: a prefix, or `optional:` and a prefix, as in Spring. */

export const OPTIONAL_MARK = 'optional:';
export const ONLY_MARK = 'only:';

export interface Layers {
  /** Lowest first. */
  readonly prefixes: readonly string[];
  /** Those without the mark. */
  readonly required: readonly string[];
}

/** `complete` adds the separator that a prefix may lack. */
export function parseLayers(names: readonly string[], complete: (prefix: string) => string): Layers {
  return {
    prefixes: names.map(name => complete(prefixOfLayer(name))),
    required: names.filter(name => !name.startsWith(OPTIONAL_MARK)).map(complete),
  };
}

export function prefixOfLayer(name: string): string {
  return name.startsWith(OPTIONAL_MARK) ? name.slice(OPTIONAL_MARK.length) : name;
}

/** Splits `only:PREFIX`, which names a layer without its bases. */
export function parseOnly(name: string): { readonly prefix: string; readonly isAlone: boolean } {
  const isAlone = name.startsWith(ONLY_MARK);
  return { prefix: isAlone ? name.slice(ONLY_MARK.length) : name, isAlone };
}
