/*
 * PyYAML finds `404: a.html` under the number 404, and `"404": a.html` under a string. A key has only the text, so the
 * outline marks what had no quotes. A list is one key, and has one mark for its names and one for its values.
 */
import { isBareString } from './bare-strings.ts';
import { type Marks, marksOf } from './outline.ts';
import { isDialectValue, plainScalar } from './plain-scalar.ts';
import { type ConfigMap, type ConfigNode, Literal } from './tree.ts';

/** Whether a name has quotes in YAML unless it is marked. Without them, `<<` is a merge, and the empty name nothing. */
export function needsMark(name: string): boolean {
  return !isBareString(name) && name !== '' && name !== '<<';
}

/** For a map that is being built. */
export function markBareName(map: ConfigMap, name: string): void {
  if (!needsMark(name)) return;
  map.bareNames ??= new Set();
  map.bareNames.add(name);
}

/** The marks of a member of a YAML file. Undefined if it has none. `isOneKey` is false for an object of several keys. */
export function bareMarksOf(parent: ConfigMap, name: string, isOneKey: boolean): Marks | undefined {
  const [bare, value] = [parent.bareNames?.has(name), parent.get(name)];
  if (!(isOneKey && (value instanceof Map || Array.isArray(value)))) return bare ? { bare } : undefined;
  // Whether each of the names and values in question is bare.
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

/** The marks that a stored member keeps if its file has no way to show them. A string of such a file is meant as one. */
export function keptBareMarksOf({ bare, bareNames }: Marks = {}): Marks | undefined {
  return bare || bareNames ? marksOf({ bare, bareNames }) : undefined;
}

/** The JSON value of a key, with the names and values that its marks exempt from quotes. */
export function withBareParts(node: ConfigNode, marks: Marks | undefined): ConfigNode {
  if (!(marks?.bareNames || marks?.bareValues)) return node;
  if (typeof node === 'string') return marks.bareValues && isDialectValue(node) ? plainScalar(node) : node;
  if (Array.isArray(node)) return node.map(item => withBareParts(item, marks));
  if (!(node instanceof Map)) return node;
  const map: ConfigMap = new Map([...node].map(([name, member]) => [name, withBareParts(member, marks)]));
  if (marks.bareNames) for (const name of map.keys()) markBareName(map, name);
  return map;
}
