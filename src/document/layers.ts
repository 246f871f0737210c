/* Merges the documents of several prefixes by the rules of `client.settings`. */
import type { Document, DocumentNode } from './document.ts';
import { type ConfigMap, type ConfigNode, checkDepth, type JsonParser, parsePlainJson } from './tree.ts';

/**
 * Applies each document over the ones before it. A stored value replaces everything at its path, even if it is a JSON
 * object, and the keys below a path replace single members. Throws a `DocumentError` if the result is nested too deeply.
 */
export function mergeLayers(
  documents: readonly Document[],
  parseJson: JsonParser = parsePlainJson,
): ConfigMap {
  return mergeMembers(
    new Map(),
    documents.map(({ root }) => root),
    parseJson,
    0,
  );
}

function mergeMembers(
  base: ConfigMap,
  objects: readonly DocumentNode[],
  parseJson: JsonParser,
  depth: number,
): ConfigMap {
  checkDepth(depth);
  const nodesByName = new Map<string, DocumentNode[]>();
  for (const { members } of objects)
    for (const [name, node] of members ?? []) nodesByName.set(name, [...(nodesByName.get(name) ?? []), node]);
  const merged = new Map(base);
  for (const [name, nodes] of nodesByName) {
    const last = nodes.findLastIndex(node => node.text !== undefined || node.isKeylessNull);
    const value = last === -1 ? base.get(name) : lastValueOf(nodes.slice(0, last + 1), parseJson);
    const later = nodes.slice(last + 1);
    if (later.length === 0) merged.set(name, value as ConfigNode);
    else
      merged.set(name, mergeMembers(value instanceof Map ? value : new Map(), later, parseJson, depth + 1));
  }
  return merged;
}

/** An override without a type of its own is a string if it replaces one, as it will be once it is promoted. */
function lastValueOf(nodes: readonly DocumentNode[], parseJson: JsonParser): ConfigNode {
  const node = nodes.at(-1) as DocumentNode;
  const isString = nodes.findLast(({ type }) => type !== undefined)?.type === 'string';
  return isString && node.text !== undefined ? node.text : node.valueTree(parseJson);
}
