/*
 * A properties file has a key for each item of a list, such as `hosts[1]`. As in Spring, a layer that has item 0, or
 * the list as one value, replaces the whole list of the earlier layers. Any other item overrides only itself.
 */
import { directoryOutlinedBy, parseOutline } from '../../document/outline.ts';
import { findOverridden, listsOf, type NamedKey, namesOfPath } from './property-names.ts';
import type { Layer } from './typed-layer.ts';
import type { ReadFinding } from './warnings.ts';

/** The outermost list item in a name, and its member: `users[0]` and `.roles` in `users[0].roles[1]`. */
const ITEM_MEMBER = /^(.*?\[\d+\])(\.[^[]+)/;

/**
 * Leaves out the keys of replaced lists, for a reader that has no properties. `idOf` gives the same text for the names
 * that this reader takes for one.
 */
export function withoutReplacedItems(
  layers: readonly Layer[],
  idOf = (name: string): string => name,
): { layers: readonly Layer[]; findings: ReadFinding[] } {
  if (layers.length < 2 || !layers.some(hasItems)) return { layers, findings: [] };
  const all = layers.flatMap(namedKeysOf);
  const overridden = findOverridden(all, idOf);
  const current = all.filter(key => !overridden.has(key));
  // Keep a key that is overridden under the same name, since its override inherits its type and position.
  const currentIds = new Set(current.map(({ name }) => idOf(name)));
  const replaced = [...overridden].filter(({ name }) => !currentIds.has(idOf(name)));
  return {
    layers: layers.map((layer, index) => {
      const entries = new Map(Array.from(layer.entries.values(), entry => [entry.key, entry]));
      for (const { source } of replaced) if (source.layer.index === index) entries.delete(source.key);
      return { ...layer, entries };
    }),
    findings: findReplacedItems(replaced, current),
  };
}

/** Warns if a later layer sets only `servers[0].port`, which drops `servers[0].host` as it does in Spring. */
export function findReplacedItems(
  overridden: Iterable<NamedKey>,
  current: readonly NamedKey[],
): ReadFinding[] {
  const [items, members] = [new Set<string>(), new Set<string>()];
  for (const { name, source } of current) {
    const [member, item] = ITEM_MEMBER.exec(name) ?? [];
    // A list that is stored as one value is plainly meant as a whole.
    if (member === undefined || source.layer.index === 0 || !source.key.includes(']')) continue;
    items.add(item as string);
    members.add(member);
  }
  const keys = [...overridden].flatMap(({ name }) => {
    const [member = '', item = ''] = ITEM_MEMBER.exec(name) ?? [];
    return items.has(item) && !members.has(member) ? member : [];
  });
  return keys.length === 0 ? [] : [{ code: 'replaced-item', keys: [...new Set(keys)] }];
}

function hasItems({ entries }: Layer): boolean {
  for (const { key } of entries.values()) if (key.includes(']') && listsOf(key).length > 0) return true;
  return false;
}

/** The values of a layer, and the nulls of its outlines. */
function namedKeysOf({ prefix, entries }: Layer, index: number): NamedKey[] {
  const keys = [...entries.values()].flatMap(({ key, value }) => {
    const directory = directoryOutlinedBy(key);
    const outline = directory === undefined ? undefined : parseOutline(value);
    if (outline === undefined) return key;
    return [...outline].flatMap(([path, { type }]) => (type === 'null' ? directory + path : []));
  });
  const layer = { index };
  return keys.map(key => ({ ...namesOfPath(key.slice(prefix.length).split('/')), source: { key, layer } }));
}
