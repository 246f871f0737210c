import { hasOutlineName } from '../../../config/document/listing.ts';
import { byCodePoint, prefixEnd } from '../../../src/wire/key-order.ts';
import { decodeKey } from './entries.ts';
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
  if (end.length === 0) return { key: decodeKey(key) };
  return { key: decodeKey(key), to: isUnbounded(end) ? '' : decodeKey(end) };
}

/**
 * Whether a Range or a watch leaves out outlines. One without an upper bound keeps them, since each page of the whole
 * store is such a range. So does one that asks for an outline's own key.
 */
export function hidesOutlines({
  key,
  rangeEnd,
}: {
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
}): boolean {
  if (rangeEnd.length === 0 || isUnbounded(rangeEnd)) return false;
  const from = decodeKey(key);
  return !hasOutlineName(from) || byCodePoint(decodeKey(rangeEnd), prefixEnd(from) ?? '') > 0;
}

/** A single zero byte means no upper bound. */
function isUnbounded(end: Buffer): boolean {
  return end.length === 1 && end[0] === 0;
}

/** Clamps a revision or version to the range that the store can hold, for comparison with stored values. */
export function clampToStoreRange(number: Int64): number {
  if (typeof number === 'number') return Math.max(0, number);
  return number.startsWith('-') ? 0 : Number.MAX_SAFE_INTEGER;
}
