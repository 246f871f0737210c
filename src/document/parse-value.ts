/* Parses the JSON in a stored value, which can take far more memory than its text. */
import { parseJson } from '../wire/json.ts';
import { viewOfJson } from './json-view.ts';

/** The heap to allow for one character of a parsed value. The worst values take about 12, and their validation adds more. */
export const MAX_BYTES_PER_PARSED_CHARACTER = 22;
const MIN_LARGE_CHARACTERS = 65_536;
/** Once parsed, a list or an object takes from 30 to 350 bytes, however short its text is. */
const MAX_PARSED_CONTAINERS = 16_384;

let makeRoom: ((bytes: number) => void) | undefined;

/** Sets the function that is told how much heap a large value may take, before it is parsed. A process has one heap. */
export function beforeLargeParse(listener: (bytes: number) => void): void {
  makeRoom = listener;
}

/** Like `parseJson`, in bounded memory. The result may be a view, so it must be neither changed nor given to a user. */
export function parseValue(text: string): unknown {
  if (text.length < MIN_LARGE_CHARACTERS) return parseJson(text);
  makeRoom?.(MAX_BYTES_PER_PARSED_CHARACTER * text.length);
  return countOpeningBrackets(text) > MAX_PARSED_CONTAINERS ? viewOfJson(text) : parseJson(text);
}

function countOpeningBrackets(text: string): number {
  let count = 0;
  for (const bracket of '[{')
    for (let at = text.indexOf(bracket); at !== -1; at = text.indexOf(bracket, at + 1)) count += 1;
  return count;
}
