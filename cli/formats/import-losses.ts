/* What a document loses when it is stored as keys without outlines. */

import { layerOf, READERS, read, treeOfMembers } from '../../src/config/read.ts';
import type { Shape } from '../../src/document/shape.ts';
import {
  type ConfigMap,
  type ConfigNode,
  isBlank,
  type JsonParser,
  Literal,
} from '../../src/document/tree.ts';

/** The paths of the values in a file that an export of its keys would change, rename or leave out. */
export function findLosses(
  file: ConfigMap,
  values: ReadonlyMap<string, string>,
  shape: Shape | undefined,
  parseJson: JsonParser,
  hasEmptyStrings = false,
): string[] {
  const entries = [...values].map(([path, value]) => ({ key: `/${path}`, value }));
  const exported = read([layerOf('/', entries, shape)], READERS.export, parseJson).document();
  return lossesIn(file, treeOfMembers(exported), '', hasEmptyStrings);
}

function lossesIn(file: ConfigMap, exported: ConfigMap, prefix: string, hasEmptyStrings: boolean): string[] {
  return [...file].flatMap(([name, node]) => {
    const other = exported.get(name);
    if (node instanceof Map && node.size > 0 && (other instanceof Map || !name.includes('/')))
      return lossesIn(node, other instanceof Map ? other : new Map(), `${prefix}${name}/`, hasEmptyStrings);
    return isEqual(hasEmptyStrings && isBlank(node) ? '' : node, other) ? [] : prefix + name;
  });
}

function isEqual(node: ConfigNode, other: ConfigNode | undefined): boolean {
  if (other === undefined) return false;
  if (Array.isArray(node))
    return (
      Array.isArray(other) &&
      node.length === other.length &&
      node.every((item, index) => isEqual(item, other[index]))
    );
  if (node instanceof Map)
    return other instanceof Map && [...node].every(([name, member]) => isEqual(member, other.get(name)));
  return jsonOf(node) === jsonOf(other);
}

function jsonOf(node: ConfigNode): string {
  if (isBlank(node)) return 'null';
  return node instanceof Literal
    ? node.text
    : typeof node === 'object' && node !== null
      ? ''
      : JSON.stringify(node);
}
