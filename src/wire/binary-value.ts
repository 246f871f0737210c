import { isUtf8 } from 'node:buffer';
import { isTooLongAsJson } from './fields.ts';
import { LIMITS } from './limits.ts';

/**
 * Values are text. Other bytes are stored as a data URL (RFC 2397): this head, and then the bytes in base64. Browsers and many
 * languages can read that.
 */
const DATA_URL_PREFIX = 'data:application/octet-stream;base64,';

/** The most bytes that fit into a value as a data URL. */
export const MAX_BINARY_VALUE_BYTES = Math.floor((LIMITS.value - DATA_URL_PREFIX.length) / 4) * 3;

/**
 * The value that stands for these bytes. A text stands for itself, with two exceptions. One that looks like such a data URL
 * becomes one, too, so that `decodeBinaryValue` always returns the same bytes. And one with so many control characters that no node
 * takes it, such as a file of zeros, is shorter as a data URL.
 */
export function encodeBinaryValue(bytes: Buffer): string {
  const text = isUtf8(bytes) ? bytes.toString() : undefined;
  const isText =
    text !== undefined &&
    !isDataUrl(text) &&
    !(bytes.length <= MAX_BINARY_VALUE_BYTES && isTooLongAsJson(text));
  return isText ? text : DATA_URL_PREFIX + bytes.toString('base64');
}

/** The bytes for which a value stands; a text if they are the bytes of that text. */
export function decodeBinaryValue(value: string): string | Buffer {
  return parseDataUrl(value) ?? value;
}

/** Whether a value stands for other bytes than its own. */
export function isDataUrl(value: string): boolean {
  return parseDataUrl(value) !== undefined;
}

/** The bytes in a data URL; undefined for a text, also if it is such a URL with a line break or a typing mistake. */
function parseDataUrl(value: string): Buffer | undefined {
  if (!value.startsWith(DATA_URL_PREFIX)) return undefined;
  const encoded = value.slice(DATA_URL_PREFIX.length);
  const bytes = Buffer.from(encoded, 'base64');
  return bytes.toString('base64') === encoded ? bytes : undefined;
}
