/*
 * `settings` reads `False`, `no` and `off` as false. A JSON or YAML file has them as text, which most programs take for
 * true. That is a mistake only where a boolean is expected: `off` may also be one of several modes.
 */
import { plainScalar } from '../../document/plain-scalar.ts';
import { type ConfigNode, Literal } from '../../document/tree.ts';
import type { Member } from './merge.ts';
import type { StoredValue } from './precedence.ts';
import type { ReadFinding } from './warnings.ts';

const SWITCH_WORD = /^\s*(?:true|false|yes|no|on|off)\s*$/i;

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
  if (type === 'yaml') return isBoolean(plainScalar(layer.listedTextOf(key) ?? ''));
  return type === 'boolean' || shape.types?.has('boolean') === true;
}

function isBoolean(node: ConfigNode | undefined): boolean {
  return node instanceof Literal && (node.text === 'true' || node.text === 'false');
}
