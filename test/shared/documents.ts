/* Documents as earlier releases stored them. */
import { flatten } from '../../config/document/flatten.ts';
import { textsByPathOf } from '../../config/document/key-texts.ts';
import { formatOutline, isObjectListed, isOutline, parseOutline } from '../../config/document/outline.ts';
import { type ConfigMap, treeOf } from '../../config/document/tree.ts';

/** The texts of a document by path, without outlines. */
export function plainKeysOf(document: object): Map<string, string> {
  return textsByPathOf(treeOf(document) as ConfigMap);
}

/** The texts of a document by path, with outlines that record no order. */
export function unorderedKeysOf(document: object): Map<string, string> {
  const { values } = flatten(treeOf(document) as ConfigMap);
  for (const [key, text] of values) {
    if (!isOutline(key, text)) continue;
    const members = [...(parseOutline(text) ?? [])]
      .filter(([path, { name, type }]) => type !== 'object' || isObjectListed(name, path))
      .map(([path, { position: _, ...member }]) => [path, member] as const);
    values.set(key, formatOutline(new Map(members)));
  }
  return values;
}
