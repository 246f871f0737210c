import { byCodePoint } from './key-order.ts';

/** The keys from `key` up to, but excluding, `to`. An empty `to` means no end. */
export interface KeyRange {
  readonly key: string;
  readonly to: string;
}

/** The smallest key that sorts after this one. */
export function successorOf(key: string): string {
  return `${key}\0`;
}

export function rangeOfKey(key: string): KeyRange {
  return { key, to: successorOf(key) };
}

export function isInRange(key: string, range: KeyRange): boolean {
  return byCodePoint(key, range.key) >= 0 && endsAfter(range, key);
}

export function rangesOverlap(a: KeyRange, b: KeyRange): boolean {
  return endsAfter(a, b.key) && endsAfter(b, a.key);
}

/** The parts of some ranges that lie outside `hole`, in the same order. */
export function withoutRange(ranges: readonly KeyRange[], hole: KeyRange): KeyRange[] {
  return ranges.flatMap(range => {
    if (!rangesOverlap(range, hole)) return range;
    return [
      ...(byCodePoint(range.key, hole.key) < 0 ? [{ key: range.key, to: hole.key }] : []),
      ...(hole.to !== '' && endsAfter(range, hole.to) ? [{ key: hole.to, to: range.to }] : []),
    ];
  });
}

function endsAfter({ to }: KeyRange, key: string): boolean {
  return to === '' || byCodePoint(key, to) < 0;
}
