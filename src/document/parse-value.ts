/* Parses the JSON in a stored value, which can take far more memory than its text. */
import { parseJson } from '../wire/json.ts';

/** The most heap that one character takes once it is parsed, as measured for a list of empty objects. */
export const MAX_BYTES_PER_PARSED_CHARACTER = 22;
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
