const BINARY_PATTERN = /^data:application\/octet-stream;base64,([A-Za-z0-9+/]*={0,2})$/;

export type ValueType = 'binary data' | 'a JSON object' | 'a JSON array' | 'a number' | 'a boolean' | 'text';

/** The store has only strings. This is the type that an application which parses the value would see. */
export function typeOfValue(value: string, isString = false): ValueType {
  if (decodeBinary(value) !== undefined) return 'binary data';
  if (isString) return 'text';
  let parsed: unknown;
  try {
    parsed = JSON.parse(value);
  } catch {
    return 'text';
  }
  if (typeof parsed === 'number') return 'a number';
  if (typeof parsed === 'boolean') return 'a boolean';
  if (Array.isArray(parsed)) return 'a JSON array';
  return typeof parsed === 'object' && parsed !== null ? 'a JSON object' : 'text';
}

/** The bytes of a binary value, or undefined for text. Unlike src/wire/binary-value.ts, this also runs in a browser. */
export function decodeBinary(value: string): Uint8Array<ArrayBuffer> | undefined {
  const base64 = BINARY_PATTERN.exec(value)?.[1];
  if (base64 === undefined || base64.length % 4 !== 0) return undefined;
  const bytes = atob(base64);
  return btoa(bytes) === base64 ? Uint8Array.from(bytes, byte => byte.charCodeAt(0)) : undefined;
}
