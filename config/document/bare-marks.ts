/*
 * PyYAML reads the name in `404: a.html` as a number, and in `"404": a.html` as a string. Keys store only the text, so
 * the outline marks unquoted names as `bare`. A list is one key, with one mark for all names and one for all values.
 */
import { isBareString } from './bare-strings.ts';
import { type Marks, marksOf } from './outline.ts';
import { isDialectValue, plainScalar } from './plain-scalar.ts';
import { type ConfigMap, type ConfigNode, Literal } from './tree.ts';

/** True if a YAML export quotes this name unless it is marked. `<<` (a merge key) and `""` are always quoted. */
export function needsMark(name: string): boolean {
  return !isBareString(name) && name !== '' && name !== '<<';
}

/** Mutates the map, so call it only while building the map. */
export function markBareName(map: ConfigMap, name: string): void {
  if (!needsMark(name)) return;
  map.bareNames ??= new Set();
  map.bareNames.add(name);
}

/** The marks for a member of a YAML file, if any. `isOneKey` is false for an object that is stored as several keys. */
export function bareMarksOf(parent: ConfigMap, name: string, isOneKey: boolean): Marks | undefined {
  const [bare, value] = [parent.bareNames?.has(name), parent.get(name)];
  if (!(isOneKey && (value instanceof Map || Array.isArray(value)))) return bare ? { bare } : undefined;
  const [names, values] = [new Set<boolean>(), new Set<boolean>()];
  function visit(node: ConfigNode): void {
    if (Array.isArray(node)) node.forEach(visit);
    else if (node instanceof Map)
      for (const [inner, member] of node) {
        if (needsMark(inner)) names.add(node.bareNames?.has(inner) === true);
        visit(member);
      }
    else if (node !== null && isDialectValue(node instanceof Literal ? node.spelling : node))
      values.add(node instanceof Literal);
  }
  visit(value);
  const areAllBare = (found: Set<boolean>) => found.has(true) && !found.has(false);
  return marksOf({ bare, bareNames: areAllBare(names), bareValues: areAllBare(values) });
}

/** The stored marks that survive the import of a format such as JSON, which cannot express bare names. */
export function keptBareMarksOf({ bare, bareNames }: Marks = {}): Marks | undefined {
  return bare || bareNames ? marksOf({ bare, bareNames }) : undefined;
}

/** Restores the unquoted names and values in a key's JSON value, according to its marks. */
export function withBareParts(node: ConfigNode, marks: Marks | undefined): ConfigNode {
  if (!(marks?.bareNames || marks?.bareValues)) return node;
  if (typeof node === 'string') return marks.bareValues && isDialectValue(node) ? plainScalar(node) : node;
  if (Array.isArray(node)) return node.map(item => withBareParts(item, marks));
  if (!(node instanceof Map)) return node;
  const map: ConfigMap = new Map([...node].map(([name, member]) => [name, withBareParts(member, marks)]));
  if (marks.bareNames) for (const name of map.keys()) markBareName(map, name);
  return map;
}
