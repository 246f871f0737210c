import { isUtf8 } from 'node:buffer';
import { prefixEnd } from '../../wire/key-order.ts';
import { decodeUtf8 } from './entries.ts';
import { invalidArgument } from './errors.ts';
import type { Int64 } from './schema.ts';

/** Either `key` alone, or the half-open range from `key` to `to`. An empty `to` is unbounded. */
export interface KeyRange {
  readonly key: string;
  readonly to?: string;
}

/** Converts etcd's `key` and `range_end`. */
export function toKeyRange(key: Buffer, end: Buffer): KeyRange {
  if (key.length === 0) throw invalidArgument('etcdserver: key is not provided');
  return end.length === 0 ? { key: decodeUtf8(key, 'key') } : rangeBetween(key, end);
}

/**
 * Keys are UTF-8, but range bounds need not be: the end of a prefix range can fall inside a character. Rounding each
 * bound up to the next valid string selects the same keys.
 */
export function rangeBetween(from: Buffer, end: Buffer): KeyRange {
  const key = ceilingString(from);
  // The range is unbounded if `end` is a single zero byte, or sorts after every valid string.
  const to = end.length === 1 && end[0] === 0 ? '' : (ceilingString(end) ?? '');
  return key === undefined ? { key: '\0', to: '\0' } : { key, to };
}

/** All code points except the surrogates. */
const CODE_POINT_COUNT = 0x110000 - 0x800;

/** The smallest valid string that is not less than `bytes` in byte order; undefined if there is none. */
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

/** The length of the longest valid UTF-8 prefix. */
function validUtf8Length(bytes: Buffer): number {
  for (let offset = 0; ; ) {
    const first = bytes[offset] ?? 0;
    const size = first < 0x80 ? 1 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
    if (!isUtf8(bytes.subarray(offset, offset + size))) return offset;
    offset += size;
  }
}

/** The character with this index among all code points other than surrogates. */
function characterAt(index: number): string {
  return String.fromCodePoint(index < 0xd800 ? index : index + 0x800);
}

/** Clamps a revision or version to the range that the store can hold, for comparison with stored values. */
export function clampToStoreRange(number: Int64): number {
  if (typeof number === 'number') return Math.max(0, number);
  return number.startsWith('-') ? 0 : Number.MAX_SAFE_INTEGER;
}
