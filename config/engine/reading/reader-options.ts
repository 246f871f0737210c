/*
 * The ways in which readers differ, and what each means for a stored text. `READERS` in ../read.ts chooses among them.
 */
import { jsonTextOf } from '../../document/json-text.ts';
import { readValue } from '../../document/shape.ts';
import {
  type ConfigNode,
  checkDepth,
  type JsonParser,
  Literal,
  treeOf,
  unlessTooComplex,
  unquotedValue,
} from '../../document/tree.ts';
import type { Interpreter } from './merge.ts';
import type { StoredValue } from './precedence.ts';
import { booleanOfSwitch } from './switches.ts';

export interface ReadOptions {
  /**
   * What becomes of `db/host` if `db` has a value.
   * - `hidden`: the reader does not see it.
   * - `kept`: the reader sees both. Only an exact null of a later layer removes it.
   * - `kept-unless-listed`: it is hidden only if an outline lists `db`.
   * - `kept-below-scalar`: it is kept below a string, a number or a boolean that no outline lists, as a logger
   *   keeps its children.
   */
  readonly keysBelowValue: 'hidden' | 'kept' | 'kept-unless-listed' | 'kept-below-scalar';
  /**
   * How a text is read outside exact documents.
   * - `text`: as a string. A setting then parses it by the type of its default.
   * - `json`: as JSON, if it is valid and the schema allows its type.
   * - `switches`: as `json`, but words such as `False` and `off` may be booleans, in any document (`switches.ts`).
   * - `reimportable`: as JSON only if an import would store the same text again. A JSON object stays a string.
   */
  readonly plainValues: 'text' | 'json' | 'switches' | 'reimportable';
  /** Whether the members of an exact object without a recorded order are sorted by name, and not by key. */
  readonly sortsNames: boolean;
  /** Whether a document that is too deep for a file is an error. */
  readonly limitsDepth: boolean;
}

/** Reads a path as a node of a file. `depth` is the number of objects around it. */
export function interpreterOf(
  options: ReadOptions,
  parseJson: JsonParser,
  depth = 0,
): Interpreter<ConfigNode> {
  const { plainValues, sortsNames, limitsDepth } = options;
  let inner: Interpreter<ConfigNode> | undefined;
  return {
    names: 'all',
    sortsNames,
    keepsKeysBelow: stored => keepsKeysBelow(stored, options, parseJson),
    parse(stored, overridden, place) {
      const { text, node } = stored;
      if (plainValues === 'switches')
        return booleanOfSwitch(stored, overridden, place) ?? node.valueTree(parseJson);
      if (text === undefined || node.isExact || node.isTyped || plainValues === 'json')
        return node.valueTree(parseJson);
      return plainValues === 'text' ? text : reimportable(text, stored, parseJson, depth);
    },
    member() {
      if (limitsDepth) checkDepth(depth);
      inner ??= interpreterOf(options, parseJson, depth + 1);
      return inner;
    },
  };
}

export function keepsKeysBelow(
  { layer, key, text, node }: StoredValue,
  { keysBelowValue }: ReadOptions,
  parseJson: JsonParser,
): boolean {
  if (text === undefined) return false;
  if (keysBelowValue === 'kept-unless-listed') return !node.isTyped;
  if (keysBelowValue !== 'kept-below-scalar' || layer.lists(key)) return false;
  const value = node.valueTree(parseJson);
  return typeof value === 'string' || value instanceof Literal;
}

/** Converts a text to a number, boolean, list or empty value only if an import would store the same text. */
function reimportable(
  text: string,
  { node: { shape } }: StoredValue,
  parseJson: JsonParser,
  depth: number,
): ConfigNode {
  const value = readValue(text, shape.types);
  if (typeof value === 'string') return text;
  if (text === 'null' && shape.whenEmpty('null') === 'store') return null;
  if (text === '{}' && shape.whenEmpty('object') === 'store') return new Map();
  if (!Array.isArray(value)) return unquotedValue(text);
  const list = unlessTooComplex(() => {
    // Throws unless the list fits at this depth of a file, whose parser counts one more level.
    treeOf(value, depth + 1);
    const items = parseJson(text);
    return jsonTextOf(items, '') === text ? items : undefined;
  });
  return list ?? text;
}
