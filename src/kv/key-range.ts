import { byCodePoint, prefixEnd } from '../wire/text.ts';

/** The keys from `from` up to, but without, `to`. Without `to` they go on to the last key of the store. */
export interface KeyRange {
  readonly from: string;
  readonly to: string | undefined;
}

/** What a request names its keys with: one `key`, a range from `key` to `to`, or all keys with a `prefix`. */
export interface KeyTarget {
  readonly key?: string | undefined;
  /** The empty text is the end of all keys. */
  readonly to?: string | undefined;
  readonly prefix?: string | undefined;
}

/** The keys that a request names. By default these are all keys. */
export function rangeOf({ key, to, prefix = '' }: KeyTarget): KeyRange {
  if (key === undefined) return { from: prefix, to: prefixEnd(prefix) };
  // No other key lies between a key and the same with U+0000.
  if (to === undefined) return { from: key, to: `${key}\0` };
  return { from: key, to: to === '' ? undefined : to };
}

/** Whether every key that a range can have begins with a prefix. */
export function isWithinPrefix({ from, to }: KeyRange, prefix: string): boolean {
  if (!from.startsWith(prefix)) return false;
  const end = prefixEnd(prefix);
  return end === undefined || (to !== undefined && byCodePoint(to, end) <= 0);
}
