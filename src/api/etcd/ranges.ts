import { isUtf8 } from 'node:buffer';
import { prefixEnd } from '../../wire/text.ts';
import { decodeUtf8 } from './entries.ts';
import { invalidArgument } from './errors.ts';
import type { Int64 } from './schema.ts';

/** The keys that a request names: `key` alone, or all from `key` up to, but without, `to`. An empty `to` is the end of all. */
export interface KeyRange {
  readonly key: string;
  readonly to?: string;
}

/** The keys that etcd's clients name with `key` and `range_end`. */
export function toKeyRange(key: Buffer, end: Buffer): KeyRange {
  if (key.length === 0) throw invalidArgument('etcdserver: key is not provided');
  return end.length === 0 ? { key: decodeUtf8(key, 'key') } : rangeBetween(key, end);
}

/**
 * The range between two byte strings. Keys are text, but the ends of a range need not be: the end of the prefix `п` lies
 * within a character. The same keys lie between the first texts that are not before these ends.
 */
export function rangeBetween(from: Buffer, end: Buffer): KeyRange {
  const key = ceilingString(from);
  // A single zero byte means: without an end. Behind the last text there are no keys.
  const to = end.length === 1 && end[0] === 0 ? '' : (ceilingString(end) ?? '');
  return key === undefined ? { key: '\0', to: '\0' } : { key, to };
}

/** The code points that text can have: all but the surrogates. */
const CODE_POINT_COUNT = 0x110000 - 0x800;

/** The first text, in the order of bytes, that is not before these bytes; undefined behind the last text. */
export function ceilingString(bytes: Buffer): string | undefined {
  if (isUtf8(bytes)) return bytes.toString();
  const length = validUtf8Length(bytes);
  const text = bytes.toString('utf8', 0, length);
  const rest = bytes.subarray(length);
  let low = 0;
  for (let high = CODE_POINT_COUNT; low < high; ) {
    const middle = (low + high) >> 1;
    if (Buffer.from(characterAt(middle)).compare(rest) < 0) low = middle + 1;
    else high = middle;
  }
  return low < CODE_POINT_COUNT ? text + characterAt(low) : prefixEnd(text);
}

/** The bytes of the whole characters before the first byte that is not UTF-8. */
function validUtf8Length(bytes: Buffer): number {
  for (let offset = 0; ; ) {
    const first = bytes[offset] ?? 0;
    const size = first < 0x80 ? 1 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
    if (!isUtf8(bytes.subarray(offset, offset + size))) return offset;
    offset += size;
  }
}

/** The character with this place among all characters. */
function characterAt(index: number): string {
  return String.fromCodePoint(index < 0xd800 ? index : index + 0x800);
}

/**
 * A revision, a version or another number of a key, to compare with those in the store. Beyond the numbers that the store
 * can have, the nearest of them compares in the same way.
 */
export function clampToStoreRange(number: Int64): number {
  if (typeof number === 'number') return Math.max(0, number);
  return number.startsWith('-') ? 0 : Number.MAX_SAFE_INTEGER;
}
