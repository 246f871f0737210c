/* Parses the JSON in a stored value, which can take far more memory than its text. */
import { parseJson } from '../wire/json.ts';

/**
 * The most heap that one character takes once it is parsed, counting the escapes that a value's size limit counts. Nested
 * objects with the name "34" take this much, because V8 gives each an array of 35 elements.
 */
export const MAX_BYTES_PER_PARSED_CHARACTER = 40;
const MIN_LARGE_CHARACTERS = 65_536;

let makeRoom: ((bytes: number) => void) | undefined;

/** Sets the function that is told how much heap a large value may take, before it is parsed. A process has one heap. */
export function beforeLargeParse(listener: (bytes: number) => void): void {
  makeRoom = listener;
}

/** Undefined if the text is not JSON. */
export function parseValue(text: string): unknown {
  if (text.length >= MIN_LARGE_CHARACTERS) makeRoom?.(MAX_BYTES_PER_PARSED_CHARACTER * text.length);
  return parseJson(text);
}
