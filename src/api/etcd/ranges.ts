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
  // A single zero byte means no upper bound.
  return { key: decodeKey(key), to: end.length === 1 && end[0] === 0 ? '' : decodeKey(end) };
}

/** Clamps a revision or version to the range that the store can hold, for comparison with stored values. */
export function clampToStoreRange(number: Int64): number {
  if (typeof number === 'number') return Math.max(0, number);
  return number.startsWith('-') ? 0 : Number.MAX_SAFE_INTEGER;
}
