import { isUtf8 } from 'node:buffer';
import { DATA_URL_PREFIX, parseDataUrl } from './data-url.ts';
import { isTooLongAsJson } from './fields.ts';
import { LARGE_LIMITS, LIMITS } from './limits.ts';

/** The maximum bytes that fit into a value as a data URL. */
export const MAX_BINARY_VALUE_BYTES = Math.floor((LIMITS.value - DATA_URL_PREFIX.length) / 4) * 3;

/** Text with longer JSON is stored as a data URL, so that a value and its previous value fit in a reply of 4 MiB. */
const MAX_LARGE_TEXT_JSON_BYTES = LARGE_LIMITS.value - 65_536;

/**
 * Encodes bytes as a value. UTF-8 text is stored as is, with two exceptions: text that looks like such a data URL, so
 * that decoding round-trips, and text with so many control characters that its JSON would be too long.
 */
export function encodeBinaryValue(bytes: Buffer): string {
  const text = isUtf8(bytes) ? bytes.toString() : undefined;
  const maxJsonBytes = bytes.length > MAX_BINARY_VALUE_BYTES ? MAX_LARGE_TEXT_JSON_BYTES : undefined;
  const isText = text !== undefined && !isDataUrl(text) && !isTooLongAsJson(text, maxJsonBytes);
  return isText ? text : DATA_URL_PREFIX + bytes.toString('base64');
}

/** The inverse of `encodeBinaryValue`. Text is returned as a string. */
export function decodeBinaryValue(value: string): string | Buffer {
  return parseDataUrl(value) ?? value;
}

export function isDataUrl(value: string): boolean {
  return parseDataUrl(value) !== undefined;
}
