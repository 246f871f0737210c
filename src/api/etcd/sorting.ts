import type { Work } from '../../state/store.ts';
import { byCodePoint } from '../../wire/key-order.ts';
import type { Bytes, KeyValue } from './schema.ts';

/** The fields other than the key by which a range can be sorted. */
export type SortField = 'version' | 'create' | 'mod' | 'value';

type Comparator = (a: KeyValue, b: KeyValue) => number;

const COMPARATORS: Readonly<Record<SortField, Comparator>> = {
  version: (a, b) => (a.version ?? 0) - (b.version ?? 0),
  create: (a, b) => (a.createRevision ?? 0) - (b.createRevision ?? 0),
  mod: (a, b) => (a.modRevision ?? 0) - (b.modRevision ?? 0),
  value: (a, b) => compareBytes(a.value ?? '', b.value ?? ''),
};

/** Compares in byte order, which for strings is code point order. */
function compareBytes(a: Bytes, b: Bytes): number {
  if (typeof a === 'string' && typeof b === 'string') return byCodePoint(a, b);
  return Buffer.from(a).compare(Buffer.from(b));
}

/** The number of keys that one step sorts or merges. */
const KEYS_PER_STEP = 2_048;

/** An incremental, stable merge sort: it sorts runs of `KEYS_PER_STEP` keys, and then merges the runs pairwise. */
export function* sortInSteps(
  keys: readonly KeyValue[],
  sortField: SortField,
  isReversed: boolean,
): Work<KeyValue[]> {
  const ascending = COMPARATORS[sortField];
  const compare: Comparator = isReversed ? (a, b) => ascending(b, a) : ascending;
  let runs: KeyValue[][] = [];
  for (let index = 0; index < keys.length; index += KEYS_PER_STEP) {
    runs.push(keys.slice(index, index + KEYS_PER_STEP).sort(compare));
    yield;
  }
  while (runs.length > 1) {
    const mergedRuns: KeyValue[][] = [];
    for (let index = 0; index < runs.length; index += 2)
      mergedRuns.push(yield* mergeInSteps(runs[index] ?? [], runs[index + 1] ?? [], compare));
    runs = mergedRuns;
  }
  return runs[0] ?? [];
}

function* mergeInSteps(
  left: readonly KeyValue[],
  right: readonly KeyValue[],
  compare: Comparator,
): Work<KeyValue[]> {
  const result: KeyValue[] = [];
  let [leftIndex, rightIndex] = [0, 0];
  while (leftIndex < left.length || rightIndex < right.length) {
    const [first, second] = [left[leftIndex], right[rightIndex]];
    if (second === undefined || (first !== undefined && compare(first, second) <= 0)) {
      result.push(first as KeyValue);
      leftIndex += 1;
    } else {
      result.push(second);
      rightIndex += 1;
    }
    if (result.length % KEYS_PER_STEP === 0) yield;
  }
  return result;
}
