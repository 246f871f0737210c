/** Whether a parsed JSON value is an object, and not null or a list. */
export function isObject(input: unknown): input is object {
  return typeof input === 'object' && input !== null && !Array.isArray(input);
}

/** Objects that contain a string of at least this many characters are serialised with `stringifyLong`. */
export const LONG_STRING_LENGTH = 2_048;

/** A string as JSON. Most strings need no escape, and a quick test for that saves time. */
export function quoteJson(text: string): string {
  const isPlain = text.length < LONG_STRING_LENGTH ? /^[ !#-[\]-~]*$/.test(text) : needsNoEscaping(text);
  return isPlain ? `"${text}"` : JSON.stringify(text);
}

/**
 * Appends the fields of a plain object, except `writtenName`, to the JSON of an object that is still open and already
 * has a field. For a small object this is faster than `JSON.stringify`, since most fields are integers or plain strings.
 */
export function appendFields(json: string, fields: object, writtenName: string): string {
  for (const name in fields) {
    const value: unknown = fields[name as keyof typeof fields];
    if (name === writtenName || value === undefined) continue;
    json += fieldPrefix(name);
    if (typeof value === 'string') json += quoteJson(value);
    else json += Number.isSafeInteger(value) ? value : JSON.stringify(value);
  }
  return json;
}

/** Caches the `,"name":` prefix of each field. It stays small, since replies and commands have few distinct names. */
const fieldPrefixes = new Map<string, string>();

function fieldPrefix(name: string): string {
  let prefix = fieldPrefixes.get(name);
  if (prefix === undefined) {
    prefix = `,${JSON.stringify(name)}:`;
    fieldPrefixes.set(name, prefix);
  }
  return prefix;
}

/** Long strings are encoded in chunks of this many characters. */
const ENCODE_CHUNK_LENGTH = 8_192;
const encoder = new TextEncoder();
const scratchBytes = new Uint8Array(ENCODE_CHUNK_LENGTH * 3);
const scratchWords = new Int32Array(scratchBytes.buffer);

/**
 * Whether a long string is ASCII without control characters, quotes or backslashes. It tests four bytes at a time,
 * twice as fast as the regular expression. In each 32-bit word, the four terms set the high bit of a byte that is
 * not ASCII, is below 0x20, is a quote (0x22) or is a backslash (0x5c), in that order.
 */
function needsNoEscaping(text: string): boolean {
  for (let start = 0; start < text.length; start += ENCODE_CHUNK_LENGTH) {
    const { written } = encoder.encodeInto(text.slice(start, start + ENCODE_CHUNK_LENGTH), scratchBytes);
    scratchBytes.fill(0x20, written, written + 3);
    let escapeBits = 0;
    for (let index = 0; index * 4 < written; index += 1) {
      const word = scratchWords[index] ?? 0;
      escapeBits |=
        word | (word - 0x20202020) | ((word ^ 0x22222222) - 0x01010101) | ((word ^ 0x5c5c5c5c) - 0x01010101);
    }
    if ((escapeBits & 0x80808080) !== 0) return false;
  }
  return true;
}

/**
 * Like `JSON.stringify` for plain objects and arrays. It is three times as fast if they contain long strings without
 * escapes, but slower for short strings.
 */
export function stringifyLong(value: unknown): string | undefined {
  if (typeof value === 'string') return quoteJson(value);
  if (typeof value !== 'object' || value === null || 'toJSON' in value) return JSON.stringify(value);
  const isArray = Array.isArray(value);
  let json = '';
  // The parts are concatenated, and not joined, since `join` would copy the long strings at each level.
  for (const [name, content] of Object.entries(value)) {
    const text = stringifyLong(content);
    if (text === undefined && !isArray) continue;
    if (json !== '') json += ',';
    json += isArray ? (text ?? 'null') : `${quoteJson(name)}:${text}`;
  }
  return isArray ? `[${json}]` : `{${json}}`;
}

/** Whether `stringifyLong` is likely to be the faster encoder for a write. */
export function hasLongValue({ value, then }: { value?: string; then?: readonly object[] }): boolean {
  return value === undefined ? then?.some(hasLongValue) === true : value.length >= LONG_STRING_LENGTH;
}

/** The bytes of a value as JSON in UTF-8. */
export function jsonBytesOf(value: unknown): number {
  return Buffer.byteLength(JSON.stringify(value));
}

/** An upper bound for the bytes of a value as JSON. It is rough, but quick to compute. */
export function maxJsonBytesOf(content: unknown): number {
  if (typeof content === 'string') return content.length * 6 + 2;
  if (typeof content !== 'object' || content === null) return 24;
  let sum = 2;
  // `for…in` is slow on an array, since it makes a string of each index.
  if (Array.isArray(content)) for (const item of content) sum += 1 + maxJsonBytesOf(item);
  else
    for (const name in content)
      sum += name.length + 4 + maxJsonBytesOf(content[name as keyof typeof content]);
  return sum;
}

/** Undefined if the text is not JSON. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
