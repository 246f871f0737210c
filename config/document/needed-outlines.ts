/* Whether readers would get an edited object right without an outline, or without an order in it. */
import { byCodePoint } from '../../src/wire/key-order.ts';
import { guessTypeOf, type Member } from './outline.ts';
import { splitPath } from './paths.ts';
import { plainScalar } from './plain-scalar.ts';
import { readValue, type Shape } from './shape.ts';
import type { StoredKeys } from './stored-keys.ts';
import { Literal } from './tree.ts';
import { isCapitalBoolean, isGuessedLiteral } from './unquoted.ts';

/** Whether a reader would guess the name of a member from its path, and its type from its text. */
export function isEvident(
  path: string,
  { name, type, strict, bare, bareNames, bareValues }: Member,
  parent: Shape,
  { before, after }: Readonly<Record<'before' | 'after', string | undefined>>,
  isSecret: (text: string) => boolean,
): boolean {
  const [step, next] = splitPath(path, parent);
  if (step?.name !== name || next !== undefined || bare || bareNames || bareValues) return false;
  if (after === undefined) return type === 'object';
  if (strict && after !== before) return false;
  if (after !== before && isCapitalBoolean(after) && step.shape.types === undefined)
    return type === 'string' && isSecret(after);
  const isString =
    typeof readValue(after, step.shape.types) === 'string' ||
    (isGuessedLiteral(after, step.shape) && isSecret(after));
  if (type === 'yaml') return isString && isStringLiteral(after);
  return type === (isString ? 'string' : guessTypeOf(after));
}

/** True for an unquoted value that is a string in JSON, such as a date. */
function isStringLiteral(text: string): boolean {
  const node = plainScalar(text);
  return node instanceof Literal && node.text.startsWith('"');
}

/** Whether an edit has reordered an object that has no recorded order. The position of a new member is ignored. */
export function isReordered(
  members: ReadonlyMap<string, Member>,
  directory: string,
  stored: StoredKeys,
): boolean {
  const [outline, isNew] = [stored.outlineOf(directory), !stored.hasKeysIn(directory)];
  const sortKeys: string[] = [];
  for (const [path, { name, type }] of members) {
    const hasText = stored.textAt(directory + path) !== undefined;
    const hasMembers = stored.hasKeysIn(`${directory}${path}/`);
    if (!(isNew || hasText || hasMembers || outline?.has(path))) continue;
    // An export sorts the members of an outline by name, and any others by their first keys.
    const isDirectory = isNew ? type === 'object' : !hasText;
    sortKeys.push(outline === undefined ? path + (isDirectory ? '/' : '') : name);
  }
  return sortKeys.some((key, index) => index > 0 && byCodePoint(sortKeys[index - 1] as string, key) > 0);
}
