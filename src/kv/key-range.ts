import { hasPrefix, isBinaryKey } from '../wire/binary-key.ts';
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

/** Whether every possible key of a range starts with the prefix. */
export function isWithinPrefix({ from, to }: KeyRange, prefix: string): boolean {
  return hasPrefix(from, prefix) && endsAtOrBefore(to, prefixEnd(prefix));
}

/**
 * The part of a range that extends past a text prefix, if only binary (non-UTF-8) keys can lie in that part. For
 * example, the keys with the prefix п (bytes D0 BF) end at D0 C0. That is not UTF-8, so a client that handles only text
 * ends its range at the next character, р (D1 80). The overhang is then the range from D0 C0 to D1 80.
 */
export function binaryOverhang({ from, to }: KeyRange, prefix: string): KeyRange | undefined {
  const end = isBinaryKey(prefix) || !hasPrefix(from, prefix) ? undefined : prefixEnd(prefix);
  if (end === undefined || endsAtOrBefore(to, end) || !endsAtOrBefore(to, ceilingText(end))) return undefined;
  return { from: end, to };
}

export function isBeforeEnd(key: string, { to }: KeyRange): boolean {
  return to === undefined || byCodePoint(key, to) < 0;
}

export function rangesOverlap(a: KeyRange, b: KeyRange): boolean {
  return isBeforeEnd(a.from, b) && isBeforeEnd(b.from, a);
}

export function encloses(outer: KeyRange, inner: KeyRange): boolean {
  return byCodePoint(outer.from, inner.from) <= 0 && endsAtOrBefore(inner.to, outer.to);
}

/** The smallest range that covers both. */
export function enclosingRange(a: KeyRange, b: KeyRange): KeyRange {
  return {
    from: byCodePoint(a.from, b.from) < 0 ? a.from : b.from,
    to: endsAtOrBefore(a.to, b.to) ? b.to : a.to,
  };
}

/** Compares two upper bounds, of which undefined is the highest. */
function endsAtOrBefore(to: string | undefined, end: string | undefined): boolean {
  return end === undefined || (to !== undefined && byCodePoint(to, end) <= 0);
}
