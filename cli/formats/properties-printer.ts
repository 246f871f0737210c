/* Prints Java properties. The text is ASCII, because Java reads such files as ISO 8859-1 or as UTF-8, depending on the API. */
import { escapeKey, escapeValue } from 'properties-file/escape';
import type { PropertiesFile } from '../../config/engine/properties.ts';

/** Spring Boot separates documents with this line. For other readers, it is a comment. */
const DOCUMENT_SEPARATOR = '#---\n';

export function printProperties(documents: PropertiesFile['documents']): string {
  return documents.map(properties => properties.map(lineOf).join('')).join(DOCUMENT_SEPARATOR);
}

function lineOf({ name, value }: { readonly name: string; readonly value: string }): string {
  // `join` gives a flat string. A concatenation would keep all its parts in memory.
  return [escapeKey(name, true), '=', escapeValue(value, true), '\n'].join('');
}
