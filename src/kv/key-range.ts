import { hasPrefix } from '../wire/binary-key.ts';
import { byCodePoint, ceilingText, prefixEnd } from '../wire/key-order.ts';

/** The half-open interval [from, to). Without `to` it has no upper bound. */
export interface KeyRange {
  readonly from: string;
  readonly to: string | undefined;
}

/** How a request selects keys: one `key`, a range from `key` to `to`, or a `prefix`. */
export interface KeyTarget {
  readonly key?: string | undefined;
  /** The empty string means no upper bound. */
  readonly to?: string | undefined;
  readonly prefix?: string | undefined;
}

/** An empty target selects all keys. */
export function rangeOf({ key, to, prefix = '' }: KeyTarget): KeyRange {
  if (key === undefined) return { from: prefix, to: prefixEnd(prefix) };
  // Appending U+0000 gives the next possible key.
  if (to === undefined) return { from: key, to: `${key}\0` };
  return { from: key, to: to === '' ? undefined : to };
}

/** Whether every possible key of a range starts with the prefix. With `isTextOnly`, binary keys are not possible. */
export function isWithinPrefix({ from, to }: KeyRange, prefix: string, isTextOnly = false): boolean {
  if (!hasPrefix(from, prefix)) return false;
  let end = prefixEnd(prefix);
  if (isTextOnly && end !== undefined) end = ceilingText(end);
  return end === undefined || (to !== undefined && byCodePoint(to, end) <= 0);
}
