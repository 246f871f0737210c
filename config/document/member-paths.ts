/* Where an import stores the members of an object. */
import { byCodePoint } from '../../src/wire/key-order.ts';
import { directoriesOf, OUTLINE_NAME } from './outline.ts';
import { trimName } from './shape.ts';
import type { StoredKeys } from './stored-keys.ts';
import type { ConfigMap } from './tree.ts';

/**
 * The path of each name. It is the name without its outer slashes, unless that would be empty or belong to another
 * member, as with `/admin` beside `/admin/`. Then the name is escaped. A name without slashes has priority.
 */
export function memberPathsOf(object: ConfigMap, fixed: ReadonlyMap<string, string>): Map<string, string> {
  const names = [...object.keys()].sort(
    (a, b) => Number(a.includes('/')) - Number(b.includes('/')) || byCodePoint(a, b),
  );
  const nested = nestedPathsOf(object);
  const paths = new Map(fixed);
  const taken = new Set(fixed.values());
  for (const name of names.filter(name => !fixed.has(name))) {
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

/**
 * Maps the synthetic names of an export, which no outline can list, to their paths. An export shows the keys below the
 * value `log` under the name `log/`, and the key `dir/` as the member `""` of `dir`.
 */
export function unlistedPathsOf(
  object: ConfigMap,
  directory: string,
  stored: StoredKeys,
): Map<string, string> {
  const listedNames = new Set([...(stored.outlineOf(directory)?.values() ?? [])].map(({ name }) => name));
  const paths = new Map<string, string>();
  for (const name of object.keys()) {
    const [path, below] = [trimName(name), `${name}/`];
    if (listedNames.has(name) || paths.has(name) || directory + path === '') continue;
    const hasValue = stored.textAt(directory + path) !== undefined;
    const hasMembers = stored.hasKeysIn(`${directory}${path}/`);
    if (hasValue && hasMembers && object.get(below) instanceof Map) paths.set(name, path).set(below, path);
    else if (name === '' && (hasValue || hasMembers)) paths.set(name, path);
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
