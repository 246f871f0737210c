/*
 * An import stores an unquoted `+4930123` as it was written, with the type of a number. So `env` and `get` give
 * `+4930123`, and JSON and properties give 4930123. Such a value is often a phone number or an id.
 */
import { directoriesOf, type OutlineLookup, outlinesIn } from '../../document/outline.ts';
import { plainScalar } from '../../document/plain-scalar.ts';
import { Literal } from '../../document/tree.ts';
import type { PlanFinding } from './warnings.ts';

/** A plus sign, a leading zero, a base prefix or a digit separator, none of which JSON has. */
const NON_JSON_DIGITS = /^(?:\+|-?0[\dbox]|-?\d[\d.]*_)/;

/** Finds those of the `keys` that the writes turn into such a number, or into another one. */
export function findRespelledNumbers(
  keys: Iterable<string>,
  current: ReadonlyMap<string, string>,
  writes: ReadonlyMap<string, string | null>,
): PlanFinding[] {
  const textAfter = (key: string) => (writes.has(key) ? writes.get(key) : current.get(key));
  const [outlinesBefore, outlinesAfter] = [outlinesIn(key => current.get(key)), outlinesIn(textAfter)];
  const isNew = (key: string) => writes.has(key) || !isUnquoted(key, outlinesBefore);
  const found: string[] = [];
  for (const key of keys)
    if (isRespelled(textAfter(key) ?? '') && isUnquoted(key, outlinesAfter) && isNew(key)) found.push(key);
  return found.length === 0 ? [] : [{ code: 'respelled-number', keys: found }];
}

function isRespelled(text: string): boolean {
  const node = NON_JSON_DIGITS.test(text) && plainScalar(text);
  return node instanceof Literal && !node.text.startsWith('"');
}

function isUnquoted(key: string, outlineOf: OutlineLookup): boolean {
  return directoriesOf(key).some(
    directory => outlineOf(directory)?.get(key.slice(directory.length))?.type === 'yaml',
  );
}
