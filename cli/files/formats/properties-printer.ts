/* Prints Java properties. The text is ASCII, because Java reads such files as ISO 8859-1 or as UTF-8, depending on the API. */
import { escapeKey, escapeValue } from 'properties-file/escape';
import type { Property } from '../../../src/config/reading/property-names.ts';

export function printProperties(properties: readonly Property[]): string {
  // `join` gives a flat string. A concatenation would keep all its parts in memory.
  return properties
    .map(({ name, value }) => [escapeKey(name, true), '=', escapeValue(value, true), '\n'].join(''))
    .join('');
}
