/*
 * Prints a document as Java properties, with the names that Spring gives to the same document in YAML. The text is
 * ASCII, because Java reads such files as ISO 8859-1 or as UTF-8, depending on the API.
 */
import { escapeKey, escapeValue } from 'properties-file/escape';
import { type ConfigMap, type ConfigNode, DocumentError, Literal } from '../../../src/document/tree.ts';

/** Spring drops all other characters from the key of a map, unless it is in brackets. */
const PLAIN_NAME = /^[\w.-]+$/;

/** Throws a `DocumentError` if two members get the same name, as `a.b` and `a: {b: …}` do. */
export function printProperties(tree: ConfigMap): string {
  const values = new Map<string, string>();
  for (const [name, node] of tree) addProperties(values, name, node);
  return [...values].map(([name, text]) => `${escapeKey(name, true)}=${escapeValue(text, true)}\n`).join('');
}

/** As in Spring, a null and an empty list are an empty value, and an empty object has no property. */
function addProperties(values: Map<string, string>, path: string, node: ConfigNode): void {
  if (node instanceof Map)
    for (const [name, member] of node) addProperties(values, path + suffixOf(name), member);
  else if (Array.isArray(node) && node.length > 0)
    for (const [index, item] of node.entries()) addProperties(values, `${path}[${index}]`, item);
  else if (values.has(path))
    throw new DocumentError('is the property name of two values; remove or rename one', path);
  else values.set(path, node instanceof Literal ? textOf(node) : typeof node === 'string' ? node : '');
}

/** An unquoted `yes` or date of YAML is a string in JSON, and must not keep those quotes. */
function textOf({ text, spelling }: Literal): string {
  return text.startsWith('"') ? spelling : text;
}

function suffixOf(name: string): string {
  if (PLAIN_NAME.test(name)) return `.${name}`;
  return /^\[.*\]$/.test(name) ? name : `[${name}]`;
}
