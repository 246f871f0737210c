/*
 * Only a value or a null can hide another key. Most prefixes have few keys that lie below one, so the search for hidden
 * keys reads only those, and need not build the document of all the others.
 */
import { directoryOutlinedBy, type Member, parseOutline } from '../document/outline.ts';
import { parentsOf, pathOf } from '../document/paths.ts';
import { trimName } from '../document/shape.ts';
import type { Layer, LayerEntry } from './reading/typed-layer.ts';

const BATCH_KEYS = 2_000;

/**
 * The layers with only the keys that may hide or be hidden. They come in parts, since one value may lie above all keys.
 * Each part has all values with keys below them. A null or a special name in an outline depends on every key below it,
 * so with those there is only one part.
 */
export function* overlappingKeysOf(layers: readonly Layer[]): Generator<readonly Layer[], void> {
  const { roots, hasNullsOrNames } = findOverlaps(layers);
  const overlapping = keysAtOrBelow(roots, layers);
  if (hasNullsOrNames) return yield overlapping;
  const parts = overlapping.map(layer => {
    const all = [...layer.entries.values()];
    const isShared = ({ key }: LayerEntry) =>
      roots.has(pathOf(layer.prefix, key)) || directoryOutlinedBy(key) !== undefined;
    return { layer, shared: all.filter(isShared), others: all.filter(entry => !isShared(entry)) };
  });
  const size = Math.max(BATCH_KEYS, ...parts.map(({ shared }) => shared.length));
  for (let start = 0; start === 0 || parts.some(({ others }) => start < others.length); start += size)
    yield parts.map(({ layer, shared, others }) =>
      withOnly(layer, [...shared, ...others.slice(start, start + size)]),
    );
}

/** The outlines of the other keys can still be looked up. */
function withOnly(layer: Layer, kept: readonly LayerEntry[]): Layer {
  return { ...layer, entries: { get: key => layer.entries.get(key), values: () => kept } };
}

function keysAtOrBelow(roots: ReadonlySet<string>, layers: readonly Layer[]): Layer[] {
  const overlaps = (path: string) => roots.has(path) || parentsOf(path).some(parent => roots.has(parent));
  return layers.map(layer => {
    const { prefix, entries } = layer;
    const kept = [...entries.values()].filter(entry => {
      const path = pathOf(prefix, entry.key);
      return (
        overlaps(path) || listedIn(path, entry).some(([at, { type }]) => type === 'null' && overlaps(at))
      );
    });
    return withOnly(layer, kept);
  });
}

/** The paths of the values and nulls that have keys below them, and of the nulls that meet a value. */
function findOverlaps(layers: readonly Layer[]): { roots: Set<string>; hasNullsOrNames: boolean } {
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
  const hasNames = roots.size + withSlashedName.size > 0;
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
  return { roots, hasNullsOrNames: hasNames || [...nulls].some(path => roots.has(path)) };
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
