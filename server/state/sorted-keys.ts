/*
 * Sorts the keys of a range by something other than the key. Every node must sort them if the range is in a write,
 * however full its heap is. So each key takes only one small object.
 */
import type { Entry } from '../../src/kv/keyspace.ts';
import { bytesOfValue, type ValueBytes, viewOfMemory } from '../../src/wire/data-url.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import { DECODE_TO_COMPARE_COST_RATIO, type Work, type WorkMeter } from './work.ts';

/** Placing a key in a sorted selection takes about as long as visiting this many keys. */
const VISITS_PER_SORTED_KEY = 4;

export type SortField = 'value' | 'create' | 'mod' | 'version';

interface SortOrder {
  readonly by: SortField;
  readonly desc: boolean;
  /** Whether values are compared by the bytes that they stand for. */
  readonly bytes: boolean;
}

export type KeyEntryPair = readonly [key: string, entry: Entry];

interface SortedKey {
  readonly key: string;
  readonly entry: Entry;
}

/** Small values share the memory of Node's buffer pool, and one view of it. A `Buffer` for each would take much heap. */
interface DecodedKey extends SortedKey {
  readonly memory: ValueBytes;
  readonly start: number;
  readonly end: number;
}

interface Sorter {
  readonly by: SortField;
  sortedKeyOf(key: string, entry: Entry): SortedKey;
  compare(a: SortedKey, b: SortedKey): number;
}

function ascendingSorter({ by, bytes }: SortOrder): Sorter {
  const sortedKeyOf = (key: string, entry: Entry) => ({ key, entry });
  if (by !== 'value') return { by, sortedKeyOf, compare: (a, b) => a.entry[by] - b.entry[by] };
  if (!bytes) return { by, sortedKeyOf, compare: (a, b) => byCodePoint(a.entry.value, b.entry.value) };
  let memory = bytesOfValue('');
  return {
    by,
    sortedKeyOf(key, entry): DecodedKey {
      const { buffer, byteOffset, length } = bytesOfValue(entry.value);
      if (length === 0) return { key, entry, memory, start: 0, end: 0 };
      if (memory.buffer !== buffer) memory = viewOfMemory(buffer);
      return { key, entry, memory, start: byteOffset, end: byteOffset + length };
    },
    compare: (a: DecodedKey, b: DecodedKey) => a.memory.compare(b.memory, b.start, b.end, a.start, a.end),
  };
}

function sorterFor(order: SortOrder): Sorter {
  const ascending = ascendingSorter(order);
  return order.desc ? { ...ascending, compare: (a, b) => ascending.compare(b, a) } : ascending;
}

/**
 * A stable top-k selection among the keys that match. Each step sorts one run, and runs of similar length are merged and
 * cut to `count`. So if `count` is small, most keys take one comparison, and few are retained.
 */
export function* firstSorted(
  keys: Iterable<KeyEntryPair>,
  isMatch: (entry: Entry) => boolean,
  order: SortOrder,
  count: number,
  meter: WorkMeter,
): Work<Iterable<KeyEntryPair>> {
  const sorter = sorterFor(order);
  const { by, bytes } = order;
  const costPerCharacter =
    by === 'value' ? VISITS_PER_SORTED_KEY + (bytes ? DECODE_TO_COMPARE_COST_RATIO : 0) : 0;
  const runs: SortedKey[][] = [];
  let unsorted: SortedKey[] = [];
  function* closeRun(isLast: boolean): Work<void> {
    let run = unsorted.sort(sorter.compare).slice(0, count);
    unsorted = [];
    while (runs.length > 0 && (isLast || (runs.at(-1) as SortedKey[]).length <= 2 * run.length))
      run = yield* merge(runs.pop() as SortedKey[], run, sorter, count, meter);
    runs.push(run);
  }
  for (const [key, entry] of keys) {
    const matches = isMatch(entry);
    if (matches) {
      const candidate = sorter.sortedKeyOf(key, entry);
      const last = runs[0]?.[count - 1];
      if (last === undefined || sorter.compare(candidate, last) < 0) unsorted.push(candidate);
    }
    const characters = matches ? costPerCharacter * entry.value.length : 0;
    if (!meter.endsStep(matches ? VISITS_PER_SORTED_KEY : 1, characters)) continue;
    yield;
    yield* closeRun(false);
  }
  yield* closeRun(true);
  return pairsOf(runs[0] ?? []);
}

function* pairsOf(keys: readonly SortedKey[]): Iterable<KeyEntryPair> {
  for (const { key, entry } of keys) yield [key, entry];
}

/** The first `count` keys of two sorted runs. Among equal keys, those of `earlier` come first. */
function* merge(
  earlier: readonly SortedKey[],
  later: readonly SortedKey[],
  { by, compare }: Sorter,
  count: number,
  meter: WorkMeter,
): Work<SortedKey[]> {
  const merged: SortedKey[] = [];
  const length = Math.min(count, earlier.length + later.length);
  for (let taken = 0; merged.length < length;) {
    const a = earlier[taken];
    const b = later[merged.length - taken];
    const key = a !== undefined && (b === undefined || compare(a, b) <= 0) ? a : (b as SortedKey);
    if (key === a) taken += 1;
    merged.push(key);
    if (meter.endsStep(1, by === 'value' ? key.entry.value.length : 0)) yield;
  }
  return merged;
}
