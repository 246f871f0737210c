import type { Work } from '../../state/store.ts';
import { byCodePoint } from '../../wire/text.ts';
import type { Bytes, KeyValue } from './schema.ts';

/** What clients sort by, besides the key itself. */
export type SortField = 'version' | 'create' | 'mod' | 'value';

type Order = (a: KeyValue, b: KeyValue) => number;

const ORDERS: Readonly<Record<SortField, Order>> = {
  version: (a, b) => (a.version ?? 0) - (b.version ?? 0),
  create: (a, b) => (a.createRevision ?? 0) - (b.createRevision ?? 0),
  mod: (a, b) => (a.modRevision ?? 0) - (b.modRevision ?? 0),
  value: (a, b) => byBytes(a.value ?? '', b.value ?? ''),
};

/** The order of bytes. For texts it is that of their code points. */
function byBytes(a: Bytes, b: Bytes): number {
  if (typeof a === 'string' && typeof b === 'string') return byCodePoint(a, b);
  return Buffer.from(a).compare(Buffer.from(b));
}

/** Keys that one step sorts, and that one step merges. */
const STRIDE = 2_048;

/**
 * Sorts keys step by step: first a few thousand at a time, and then always two sorted lists become one. Keys that are equal in
 * this stay in the order that they have.
 */
export function* sorted(keys: readonly KeyValue[], by: SortField, isReversed: boolean): Work<KeyValue[]> {
  const upward = ORDERS[by];
  const order: Order = isReversed ? (a, b) => upward(b, a) : upward;
  let lists: KeyValue[][] = [];
  for (let at = 0; at < keys.length; at += STRIDE) {
    lists.push(keys.slice(at, at + STRIDE).sort(order));
    yield;
  }
  while (lists.length > 1) {
    const longer: KeyValue[][] = [];
    for (let at = 0; at < lists.length; at += 2)
      longer.push(yield* merged(lists[at] ?? [], lists[at + 1] ?? [], order));
    lists = longer;
  }
  return lists[0] ?? [];
}

function* merged(one: readonly KeyValue[], other: readonly KeyValue[], order: Order): Work<KeyValue[]> {
  const both: KeyValue[] = [];
  let [at, otherAt] = [0, 0];
  while (at < one.length || otherAt < other.length) {
    const [first, second] = [one[at], other[otherAt]];
    if (second === undefined || (first !== undefined && order(first, second) <= 0)) {
      both.push(first as KeyValue);
      at += 1;
    } else {
      both.push(second);
      otherAt += 1;
    }
    if (both.length % STRIDE === 0) yield;
  }
  return both;
}
