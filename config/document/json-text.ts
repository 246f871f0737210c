/* Serialises a list or an object as the JSON text of one key. */
import { LIMITS } from '../../src/wire/limits.ts';
import { type ConfigNode, checkDepth, DocumentError, Literal } from './tree.ts';

/** The names and indexes that lead to a value inside a list or an object. */
export type Place = readonly (string | number)[];

/** Numbers keep their digits, as in `1.0`. Throws a `DocumentError` if the text is too large for the key at `path`. */
export function jsonTextOf(
  root: ConfigNode,
  path: string,
  rootDepth = 0,
  textOf = (literal: Literal, _place: Place): string => literal.text,
): string {
  const parts: string[] = [];
  const place: (string | number)[] = [];
  let chars = 0;
  function append(part: string): void {
    parts.push(part);
    chars += part.length;
    if (chars > LIMITS.value)
      throw new DocumentError(
        `is ${Array.isArray(root) ? 'a list' : 'an object'} that exceeds the value limit of ${LIMITS.value} bytes`,
        path,
      );
  }
  function write(node: ConfigNode, depth: number): void {
    checkDepth(depth);
    if (node instanceof Literal) append(textOf(node, place) || 'null');
    else if (node === null || typeof node === 'string') append(JSON.stringify(node));
    else {
      append(Array.isArray(node) ? '[' : '{');
      let isFirst = true;
      for (const [name, child] of node.entries()) {
        if (!isFirst) append(',');
        isFirst = false;
        if (typeof name === 'string') append(`${JSON.stringify(name)}:`);
        place.push(name);
        write(child, depth + 1);
        place.pop();
      }
      append(Array.isArray(node) ? ']' : '}');
    }
  }
  write(root, rootDepth);
  return parts.join('');
}
