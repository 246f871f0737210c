/* Parses the JSON in a stored value, which can take far more memory than its text. */

import { parseJson } from '../wire/json.ts';
import { makeRoom } from './heap-room.ts';
import { viewOfJson } from './json-view.ts';
import { ensureRoomForMembers } from './load-guard.ts';

/** The heap to allow for one character of a parsed value. It takes up to 12, and its validation adds more. */
export const MAX_BYTES_PER_PARSED_CHARACTER = 22;
/** A *dense* value has more lists and objects than this. Each takes from 30 to 350 bytes, however short its text is. */
const MAX_SPARSE_CONTAINERS = 16_384;
const MAX_BYTES_PER_DENSE_CHARACTER = 50;
const MIN_LARGE_CHARACTERS = 65_536;

/**
 * Undefined if the text is not JSON. A node that has no room for a dense value gets a slower, read-only view of it.
 * Throws a `NoRoomError` if even the members of its objects do not fit.
 */
export function parseValue(text: string): unknown {
  if (text.length < MIN_LARGE_CHARACTERS) return parseJson(text);
  const isDenseValue = isDense(text);
  const bytesPerCharacter = isDenseValue ? MAX_BYTES_PER_DENSE_CHARACTER : MAX_BYTES_PER_PARSED_CHARACTER;
  if (makeRoom(bytesPerCharacter * text.length)) return parseJson(text);
  if (isDenseValue) return viewOfJson(text);
  ensureRoomForMembers(countOfNames(text));
  return parseJson(text);
}

function countOfNames(text: string): number {
  const endOfName = /[^\\]"\s*:/g;
  let count = 0;
  while (endOfName.test(text)) count += 1;
  return count;
}

/** Whether a text is valid JSON. A dense value is checked in place, since a client's heap may not hold it. */
export function isJson(text: string): boolean {
  return (isDense(text) ? viewOfJson(text) : parseValue(text)) !== undefined;
}

function isDense(text: string): boolean {
  return text.length >= MIN_LARGE_CHARACTERS && countOf('[{', text) > MAX_SPARSE_CONTAINERS;
}

/** Like `Object.entries`, which would parse all members of a view at once. */
export function* entriesOf(object: object): Generator<[string, unknown], void> {
  for (const name of Object.keys(object)) yield [name, Reflect.get(object, name)];
}

export function countOf(characters: string, text: string): number {
  let count = 0;
  for (const character of characters)
    for (let at = text.indexOf(character); at !== -1; at = text.indexOf(character, at + 1)) count += 1;
  return count;
}
