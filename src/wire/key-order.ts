import { partitionPoint } from '../collections/partition-point.ts';
import { escapedByteAt, isBinaryKey, keyFromBytes, keyToBytes, utf8ByteOf } from './binary-key.ts';

/**
 * Compares strings by their bytes. Only for text is that the order of code points: an escape in a binary key sorts as
 * the byte that it stands for (see `binary-key.ts`). JavaScript's `<` compares UTF-16 code units instead, and so sorts
 * U+FF5E after U+1F600, whose surrogates are smaller.
 */
export function byCodePoint(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  const start = length > MIN_BLOCK_LENGTH ? skipEqualBlocks(a, b, length) : 0;
  for (let index = start; index < length; index += 1) {
    const x = a.charCodeAt(index);
    const y = b.charCodeAt(index);
    if (x !== y) return x < 0xd800 && y < 0xd800 ? x - y : compareAt(a, b, index);
  }
  return a.length - b.length;
}

/** Below this length, comparing character by character is as fast as comparing slices. */
const MIN_BLOCK_LENGTH = 64;

/**
 * Skips the common prefix of two strings, stopping within `MIN_BLOCK_LENGTH` characters of their first difference.
 * `===` compares whole blocks in native code, about a hundred times as fast as a loop over characters.
 */
function skipEqualBlocks(a: string, b: string, length: number): number {
  let index = 0;
  for (let blockLength = 65_536; blockLength >= MIN_BLOCK_LENGTH; blockLength /= 4) {
    while (
      index + blockLength <= length &&
      a.slice(index, index + blockLength) === b.slice(index, index + blockLength)
    )
      index += blockLength;
  }
  return index;
}

/** Compares two strings whose first different code unit is at `index`. */
function compareAt(a: string, b: string, index: number): number {
  const isEscapeA = escapedByteAt(a, index) !== undefined;
  const isEscapeB = escapedByteAt(b, index) !== undefined;
  if (isEscapeA === isEscapeB) return (a.codePointAt(index) as number) - (b.codePointAt(index) as number);
  return isEscapeA
    ? compareWithCharacter(a, index, b.codePointAt(index) as number)
    : -compareWithCharacter(b, index, a.codePointAt(index) as number);
}

/**
 * Compares the bytes of a key, from the escaped byte at `index` on, with the UTF-8 of a code point. The two are never
 * equal, since bytes that form a character are not escaped.
 */
function compareWithCharacter(key: string, index: number, codePoint: number): number {
  for (let offset = 0; index + offset < key.length; offset += 1) {
    const byte =
      escapedByteAt(key, index + offset) ?? utf8ByteOf(key.codePointAt(index + offset) as number, 0);
    const order = byte - utf8ByteOf(codePoint, offset);
    if (order !== 0) return order;
  }
  return -1;
}

/** The smallest key that is greater than all keys that begin with `prefix`; undefined when there is none. */
export function prefixEnd(prefix: string): string | undefined {
  const lastUnit = prefix.charCodeAt(prefix.length - 1);
  if (lastUnit < 0x7f) return prefix.slice(0, -1) + String.fromCharCode(lastUnit + 1);
  const bytes = keyToBytes(prefix);
  const last = bytes.findLastIndex(byte => byte < 0xff);
  if (last === -1) return undefined;
  bytes[last] = (bytes[last] as number) + 1;
  return keyFromBytes(bytes.subarray(0, last + 1));
}

/** All code points except the surrogates. */
const CHARACTER_COUNT = 0x110000 - 0x800;

/**
 * The smallest text that is not less than a bound; undefined if there is none. As a range bound, it selects the same
 * UTF-8 keys as the original, which may be binary.
 */
export function ceilingText(bound: string): string | undefined {
  if (!isBinaryKey(bound)) return bound;
  const index = bound.search(/\p{Cs}/u);
  const codePointOf = (rank: number) => (rank < 0xd800 ? rank : rank + 0x800);
  const rank = partitionPoint(
    0,
    CHARACTER_COUNT,
    at => compareWithCharacter(bound, index, codePointOf(at)) > 0,
  );
  const text = bound.slice(0, index);
  if (rank < CHARACTER_COUNT) return text + String.fromCodePoint(codePointOf(rank));
  // No character follows U+10FFFF. Dropping it here keeps the recursion shallow.
  const characters = Array.from(text);
  while (characters.at(-1) === '\u{10ffff}') characters.pop();
  const end = prefixEnd(characters.join(''));
  return end === undefined ? undefined : ceilingText(end);
}
