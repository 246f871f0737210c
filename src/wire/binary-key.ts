/**
 * A key is any sequence of bytes, spelled as a string. Valid UTF-8 is spelled as the text that it encodes. Every other
 * byte B is *escaped* as the lone surrogate U+DC00+B, which no text contains (Python's `surrogateescape`, PEP 383).
 * Bytes that form a character are never escaped, so each key has one spelling, and `===` compares keys.
 *
 * This module avoids `Buffer`, since the web page runs it too.
 */

const ESCAPE_OFFSET = 0xdc00;

/** Whether a key has bytes that are not UTF-8. */
export function isBinaryKey(key: string): boolean {
  return !key.isWellFormed();
}

/** The byte that the code unit at `index` escapes; undefined if it is part of a character. */
export function escapedByteAt(key: string, index: number): number | undefined {
  const unit = key.charCodeAt(index);
  const isEscape = unit >= 0xdc80 && unit <= 0xdcff && (key.charCodeAt(index - 1) & 0xfc00) !== 0xd800;
  return isEscape ? unit - ESCAPE_OFFSET : undefined;
}

/** The byte at `offset` in the UTF-8 of a code point. */
export function utf8ByteOf(codePoint: number, offset: number): number {
  const length = utf8LengthOf(codePoint);
  if (length === 1) return codePoint;
  const bits = codePoint >> (6 * (length - 1 - offset));
  return offset === 0 ? ((0xff00 >> length) & 0xff) | bits : 0x80 | (bits & 0x3f);
}

function utf8LengthOf(codePoint: number): number {
  return codePoint < 0x80 ? 1 : codePoint < 0x800 ? 2 : codePoint < 0x10000 ? 3 : 4;
}

export function keyToBytes(key: string): Uint8Array {
  const bytes: number[] = [];
  for (let index = 0; index < key.length; index += 1) {
    const escapedByte = escapedByteAt(key, index);
    if (escapedByte !== undefined) {
      bytes.push(escapedByte);
      continue;
    }
    const codePoint = key.codePointAt(index) as number;
    const length = utf8LengthOf(codePoint);
    for (let offset = 0; offset < length; offset += 1) bytes.push(utf8ByteOf(codePoint, offset));
    if (length === 4) index += 1;
  }
  return new Uint8Array(bytes);
}

/** Code points are converted in batches, since a function can take only so many arguments. */
const CODE_POINTS_PER_BATCH = 4_096;

export function keyFromBytes(bytes: Uint8Array): string {
  let key = '';
  const codePoints: number[] = [];
  for (let offset = 0; offset < bytes.length;) {
    const codePoint = characterAt(bytes, offset);
    codePoints.push(codePoint ?? ESCAPE_OFFSET + (bytes[offset] as number));
    offset += codePoint === undefined ? 1 : utf8LengthOf(codePoint);
    if (codePoints.length === CODE_POINTS_PER_BATCH) key += String.fromCodePoint(...codePoints.splice(0));
  }
  return key + String.fromCodePoint(...codePoints);
}

/** The code point that starts at `offset`; undefined if the bytes there are not valid UTF-8 (RFC 3629). */
function characterAt(bytes: Uint8Array, offset: number): number | undefined {
  const first = bytes[offset] as number;
  if (first < 0x80) return first;
  if (first < 0xc2 || first > 0xf4) return undefined;
  const length = first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
  let codePoint = first & (0x7f >> length);
  for (let index = 1; index < length; index += 1) {
    const byte = bytes[offset + index] ?? 0;
    if ((byte & 0xc0) !== 0x80) return undefined;
    codePoint = (codePoint << 6) | (byte & 0x3f);
  }
  const isSurrogate = codePoint >= 0xd800 && codePoint <= 0xdfff;
  return utf8LengthOf(codePoint) === length && !isSurrogate && codePoint <= 0x10ffff ? codePoint : undefined;
}

/** A lone surrogate that is no escape, or the escapes of two bytes that may begin a character. */
const MAY_BE_MISSPELLED = /[\ud800-\udc7f\udd00-\udfff]|[\udcc2-\udcf4][\udc80-\udcbf]/u;

/**
 * Whether a string is the one valid spelling of a key: each lone surrogate escapes a byte, and those bytes are not
 * UTF-8.
 */
export function isCanonicalKey(key: string): boolean {
  return !MAY_BE_MISSPELLED.test(key) || keyFromBytes(keyToBytes(key)) === key;
}

/**
 * Removes an incomplete UTF-8 character from the end of a prefix. The prefix spells those bytes as escapes, but a key
 * that completes the character spells it as text. So `startsWith` finds all keys of a prefix only by this stem.
 */
export function stemOfPrefix(prefix: string): string {
  if (escapedByteAt(prefix, prefix.length - 1) === undefined) return prefix;
  return prefix.replace(/[\udcc2-\udcf4][\udc80-\udcbf]{0,2}$/u, '');
}

/** Whether the bytes of a key start with those of a prefix. `startsWith` misses a prefix that ends inside a character. */
export function hasPrefix(key: string, prefix: string): boolean {
  if (key.startsWith(prefix)) return true;
  const stem = stemOfPrefix(prefix);
  if (stem.length === prefix.length || !key.startsWith(stem)) return false;
  const character = keyToBytes(key.slice(stem.length, stem.length + 2));
  const isCharacter = escapedByteAt(key, stem.length) === undefined;
  return isCharacter && keyToBytes(prefix.slice(stem.length)).every((byte, i) => byte === character[i]);
}

/** Whether a key can have both prefixes. */
export function prefixesOverlap(a: string, b: string): boolean {
  return hasPrefix(a, b) || hasPrefix(b, a);
}
