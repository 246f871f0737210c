/* Where an exact import stores the members of an object. */
import { byCodePoint } from '../wire/key-order.ts';
import { directoriesOf, OUTLINE_NAME } from './outline.ts';
import { trimName } from './shape.ts';
import type { ConfigMap } from './tree.ts';

/**
 * The path of each name. It is the one that an ordinary import uses, unless that would be empty or belong to another
 * member, as with `/admin` beside `/admin/`. Then the name is escaped. A name without slashes has priority.
 */
export function memberPathsOf(object: ConfigMap): Map<string, string> {
  const names = [...object.keys()].sort(
    (a, b) => Number(a.includes('/')) - Number(b.includes('/')) || byCodePoint(a, b),
  );
  const nested = nestedPathsOf(object);
  const paths = new Map<string, string>();
  const taken = new Set<string>();
  for (const name of names) {
    let path = trimName(name);
    const isInSibling = directoriesOf(`${path}/`).some(directory => nested.has(directory));
    if (path === '' || path.endsWith(OUTLINE_NAME) || taken.has(path) || isInSibling) {
      path = escapeName(name);
      while (taken.has(path) || object.has(path)) path += '%';
    }
    taken.add(path);
    paths.set(name, path);
  }
  return paths;
}

/** Percent-encodes the characters that have a meaning in a path. */
export function escapeName(name: string): string {
  return name.replace(/[/%.]/g, character => `%${character.charCodeAt(0).toString(16).toUpperCase()}`) || '%';
}

export function firstSegmentOf(name: string): string {
  return trimName(name).split('/', 1)[0] as string;
}

/** The directories that the members of the nested objects begin with: `a/b/` for `{a: {"b/c": 1}}`. */
function nestedPathsOf(object: ConfigMap): Set<string> {
  const paths = new Set<string>();
  for (const [name, child] of object)
    if (child instanceof Map)
      for (const inner of child.keys()) paths.add(`${trimName(name)}/${firstSegmentOf(inner)}/`);
  return paths;
}
