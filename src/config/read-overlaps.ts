/*
 * Only a value or a null can hide another key. Most prefixes have few keys that lie below one, so the search for hidden
 * keys reads only those, and need not build the document of all the others.
 */
import { directoryOutlinedBy, type Member, parseOutline } from '../document/outline.ts';
import { parentsOf, pathOf } from '../document/paths.ts';
import { trimName } from '../document/shape.ts';
import type { Layer, LayerEntry } from './read-layer.ts';

/** The layers with only the keys that may hide or be hidden. */
export function overlappingKeysOf(layers: readonly Layer[]): readonly Layer[] {
  const roots = findOverlaps(layers);
  const overlaps = (path: string) => roots.has(path) || parentsOf(path).some(parent => roots.has(parent));
  return layers.map(layer => {
    const { prefix, entries } = layer;
    const kept = [...entries.values()].filter(entry => {
      const path = pathOf(prefix, entry.key);
      return (
        overlaps(path) || listedIn(path, entry).some(([at, { type }]) => type === 'null' && overlaps(at))
      );
    });
    // The outlines of the other keys can still be looked up.
    return { ...layer, entries: { get: key => entries.get(key), values: () => kept } };
  });
}

/** The paths of the values and nulls that have keys below them, and of the nulls that meet a value. */
function findOverlaps(layers: readonly Layer[]): Set<string> {
  const [roots, nulls, withSlashedName] = [new Set<string>(), new Set<string>(), new Set<string>()];
  for (const { prefix, entries } of layers)
    for (const entry of entries.values())
      for (const [at, { name, type }] of listedIn(pathOf(prefix, entry.key), entry)) {
        // Another layer may have a member with an escaped name at its usual path.
        const usualPath = directoryOutlinedBy(pathOf(prefix, entry.key)) + trimName(name);
        if (at !== usualPath) roots.add(at).add(usualPath);
        if (type === 'null') nulls.add(at);
        if (name.includes('/')) withSlashedName.add(at);
      }
  const isValue = (path: string) => layers.some(layer => hasKeyAt(layer, path));
  const addRootsAbove = (path: string): void => {
    for (const parent of parentsOf(path)) if (isValue(parent) || nulls.has(parent)) roots.add(parent);
  };
  for (const { prefix, entries } of layers)
    for (const { key } of entries.values()) addRootsAbove(pathOf(prefix, key));
  for (const path of nulls) {
    addRootsAbove(path);
    if (isValue(path)) roots.add(path);
  }
  // Other layers adopt a name such as `/api` only if this one has keys for it, so an overlap below it needs all of them.
  for (const root of [...roots])
    for (const parent of parentsOf(root)) if (withSlashedName.has(parent)) roots.add(parent);
  return roots;
}

/** Under `/app`, both `/app/db` and `/appdb` have the path `db`. */
function hasKeyAt({ prefix, entries }: Layer, path: string): boolean {
  if (entries.get(prefix + path) !== undefined) return true;
  return !prefix.endsWith('/') && entries.get(`${prefix}/${path}`) !== undefined;
}

/** The members that an outline lists, by their paths in the layer. */
function listedIn(path: string, { value }: LayerEntry): [path: string, member: Member][] {
  const directory = directoryOutlinedBy(path);
  const outline = directory === undefined ? undefined : parseOutline(value);
  return [...(outline ?? [])].map(([memberPath, member]) => [directory + memberPath, member]);
}
