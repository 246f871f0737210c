// The web page loads this module with the key-value core, so it imports nothing from Node.js.

/**
 * Values are strings. Binary data is stored as a base64 data URL (RFC 2397), which browsers and many languages can
 * read.
 */
export const DATA_URL_PREFIX = 'data:application/octet-stream;base64,';

export type ValueBytes = Buffer;

/** The bytes that a value stands for. */
export function bytesOfValue(value: string): ValueBytes {
  return parseDataUrl(value) ?? Buffer.from(value);
}

export function viewOfMemory(memory: ArrayBufferLike): ValueBytes {
  return Buffer.from(memory);
}

/** Undefined unless the value is a canonical data URL. One with a line break or a typo counts as text. */
export function parseDataUrl(value: string): Buffer | undefined {
  if (!value.startsWith(DATA_URL_PREFIX)) return undefined;
  const encoded = value.slice(DATA_URL_PREFIX.length);
  const bytes = Buffer.from(encoded, 'base64');
  return bytes.toString('base64') === encoded ? bytes : undefined;
}
