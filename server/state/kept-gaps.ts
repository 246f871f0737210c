/**
 * Where the kept versions lack changes of leased keys, so that a read can say that it may be incomplete. This is only a
 * hint: it is not in the state hash, and it may cover more keys than were affected.
 */
import { encloses, enclosingRange, type KeyRange, rangeOf, rangesOverlap } from '../../src/kv/key-range.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';

/** A range of keys, and the last revision in which one of them had a change that is not kept. */
export interface Gap extends KeyRange {
  readonly rev: number;
}

/** Each lock has a key of its own. Beyond this number, the two closest gaps are merged into one that covers both. */
const MAX_GAPS = 16;

/** Returns the gaps, in key order, with one for a change of `key`. */
export function withGap(gaps: readonly Gap[], key: string, rev: number): readonly Gap[] {
  const range = rangeOf({ key });
  const index = gaps.findIndex(gap => encloses(gap, range));
  const known = gaps[index];
  if (known !== undefined) return known.rev >= rev ? gaps : gaps.with(index, { ...known, rev });
  const all = [...gaps, { ...range, rev }].sort((a, b) => byCodePoint(a.from, b.from));
  return all.length > MAX_GAPS ? mergeClosest(all) : all;
}

/** Whether a change to a key of the range after `rev` may be missing. */
export function hasGapAfter(gaps: readonly Gap[], range: KeyRange, rev: number): boolean {
  return gaps.some(gap => gap.rev > rev && rangesOverlap(gap, range));
}

/** Merges the neighbours with the longest common prefix, which are most likely in the same directory. */
function mergeClosest(gaps: readonly Gap[]): Gap[] {
  const shared = gaps.slice(1).map(({ from }, index) => commonPrefixLength((gaps[index] as Gap).from, from));
  const index = shared.indexOf(Math.max(...shared));
  const [a, b] = gaps.slice(index) as [Gap, Gap];
  return gaps.toSpliced(index, 2, { ...enclosingRange(a, b), rev: Math.max(a.rev, b.rev) });
}

function commonPrefixLength(a: string, b: string): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length += 1;
  return length;
}
