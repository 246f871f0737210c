import { byCodePoint, prefixEnd } from '../../../src/wire/key-order.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import { stringBytes } from '../../memory/sizes.ts';
import { decodeKey } from './entries.ts';
import { EtcdError } from './errors.ts';

/** The key or prefix that the node watches, plus a key filter if that prefix is wider than the requested range. */
export interface WatchedRange {
  readonly watched: { readonly key: string } | { readonly prefix: string };
  readonly includes?: (key: string) => boolean;
  /** The memory of that filter's bounds. */
  readonly filterBytes?: number;
}

const ZERO_BYTE = Buffer.of(0);

/**
 * Converts etcd's `key` and `range_end`. An empty `end` means a single key, and a single zero byte means no upper
 * bound. The node watches the longest common prefix of the range.
 */
export function toWatchedRange(key: Buffer, end: Buffer): WatchedRange {
  if (end.length === 0) return { watched: { key: key.length === 0 ? '\0' : decodeKey(key) } };
  const from = decodeKey(key);
  if (end.equals(ZERO_BYTE)) {
    if (key.compare(ZERO_BYTE) <= 0) return { watched: { prefix: '' } };
    // Every key from `key` on starts with the same leading 0xff bytes, so those are the common prefix.
    const [prefix = ''] = /^\udcff*/.exec(from) ?? [];
    return { watched: { prefix }, ...filterOf(key) };
  }
  if (key.compare(end) >= 0) throw new EtcdError('INVALID_ARGUMENT', 'mvcc: watcher range is empty');
  if (key.length <= LIMITS.key && decodeKey(end) === prefixEnd(from)) return { watched: { prefix: from } };
  // If `end` is the range end of a prefix of `key`, all keys in the range start with that prefix.
  const lastPrefix = Buffer.from(end);
  lastPrefix[lastPrefix.length - 1] = (lastPrefix.at(-1) ?? 0) - 1;
  let length = 0;
  while (length < key.length && key[length] === end[length]) length += 1;
  const commonPrefix = key.subarray(0, lastPrefix.length).equals(lastPrefix)
    ? lastPrefix
    : key.subarray(0, length);
  return { watched: { prefix: decodeKey(commonPrefix) }, ...filterOf(key, end) };
}

function filterOf(key: Buffer, end?: Buffer): Omit<WatchedRange, 'watched'> {
  const from = decodeKey(key);
  const to = end && decodeKey(end);
  return {
    includes: name => byCodePoint(from, name) <= 0 && (to === undefined || byCodePoint(name, to) < 0),
    filterBytes: stringBytes(from) + stringBytes(to ?? ''),
  };
}
