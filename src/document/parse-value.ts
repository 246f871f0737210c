import { parseJson } from '../wire/json.ts';

export function isJson(text: string): boolean {
  return parseJson(text) !== undefined;
}
