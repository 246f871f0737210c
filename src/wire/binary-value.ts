import { isUtf8 } from 'node:buffer';
import { isTooLongAsJson } from './fields.ts';
import { LARGE_LIMITS, LIMITS } from './limits.ts';

/**
 * Values are strings. Binary data is stored as a base64 data URL (RFC 2397), which browsers and many languages can
 * read.
 */
const DATA_URL_PREFIX = 'data:application/octet-stream;base64,';

/** The maximum bytes that fit into a value as a data URL. */
export const MAX_BINARY_VALUE_BYTES = Math.floor((LIMITS.value - DATA_URL_PREFIX.length) / 4) * 3;

/** Longer JSON takes a data URL, so that a value and its predecessor fit in a reply of 4 MiB. */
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

export type ValueBytes = Buffer;

/** The bytes that a value stands for. */
export function bytesOfValue(value: string): ValueBytes {
  return parseDataUrl(value) ?? Buffer.from(value);
}

export function isDataUrl(value: string): boolean {
  return parseDataUrl(value) !== undefined;
}

/** Undefined unless the value is a canonical data URL. One with a line break or a typo counts as text. */
function parseDataUrl(value: string): Buffer | undefined {
  if (!value.startsWith(DATA_URL_PREFIX)) return undefined;
  const encoded = value.slice(DATA_URL_PREFIX.length);
  const bytes = Buffer.from(encoded, 'base64');
  return bytes.toString('base64') === encoded ? bytes : undefined;
}
