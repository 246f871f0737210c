/*
 * Words such as `False`, `no` and `off`. As text in a JSON or YAML file, most programs take them for true. That is a
 * mistake only where a boolean is expected: `off` may also be one of several modes.
 */
import { plainScalar } from '../../document/plain-scalar.ts';
import { type ConfigNode, Literal, parsePlainJson } from '../../document/tree.ts';
import { isCapitalBoolean } from '../../document/unquoted.ts';
import type { Member } from './merge.ts';
import type { Place, StoredValue } from './precedence.ts';
import type { ReadFinding } from './warnings.ts';

const SWITCH_WORD = /^\s*(?:true|false|yes|no|on|off)\s*$/i;

/**
 * Converts a word such as `off` to a boolean if an outline or a schema expects one. Without a type, it converts only
 * `True`, `TRUE` and the same forms of false, or any capitalisation that overrides a boolean. `overridden` is the
 * member of a lower JSON object.
 */
export function booleanOfSwitch(
  stored: StoredValue,
  overridden: ConfigNode | undefined,
  place: Place,
): Literal | undefined {
  const { text = '', node } = stored;
  if (!SWITCH_WORD.test(text) || readsAsBoolean(stored)) return undefined;
  const isGuessed = !node.isTyped && node.shape.types === undefined && /true|false/i.test(text);
  const looksBoolean = () => isCapitalBoolean(text) || isBoolean(overridden) || hasBoolean(place.below);
  if (!expectsBoolean(stored) && !(isGuessed && looksBoolean())) return undefined;
  return new Literal(String(/true|yes|on/i.test(text)));
}

/** Finds the booleans that an export writes as strings, because it keeps the stored text. */
export function findSwitchesAsText(members: readonly Member[]): ReadFinding[] {
  const keys = members.flatMap(({ value, source }) =>
    source !== undefined && SWITCH_WORD.test(source.text ?? '') && !isBoolean(value) && expectsBoolean(source)
      ? source.key
      : [],
  );
  return keys.length === 0 ? [] : [{ code: 'switch-as-text', keys }];
}

function expectsBoolean({ layer, key, node: { type, shape } }: StoredValue): boolean {
  if (type === 'string' || shape.types?.has('string')) return false;
  // An outline has one type for an unquoted `True` and an unquoted `no`, so the imported text decides.
  if (type === 'yaml' && isBoolean(plainScalar(layer.listedTextOf(key) ?? ''))) return true;
  return type === 'boolean' || shape.types?.has('boolean') === true;
}

function hasBoolean(place: Place): boolean {
  return place.value !== undefined && (readsAsBoolean(place.value) || hasBoolean(place.below));
}

function readsAsBoolean({ node }: StoredValue): boolean {
  return isBoolean(node.valueTree(parsePlainJson));
}

function isBoolean(node: ConfigNode | undefined): boolean {
  return node instanceof Literal && (node.text === 'true' || node.text === 'false');
}
