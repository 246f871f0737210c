import type { SingleOp } from '../wire/key-ops.ts';
import type { RequestOf } from '../wire/ops.ts';
import { type Applied, type Rejection, rejection } from '../wire/rejection.ts';
import { render } from '../wire/rejection-messages.ts';
import { failed, type Outcome, type Success } from '../wire/reply.ts';
import { byCodePoint, jsonBytesOf, mostJsonBytesOf } from '../wire/text.ts';
import { BTree } from './b-tree.ts';
import type { Entry } from './history.ts';
import { type KeyRange, rangeOf } from './key-range.ts';
import { PastKeys } from './past-keys.ts';
import type { Store, Work } from './store.ts';
import { WorkMeter } from './work.ts';

type RangeQuery = Extract<SingleOp, { op: 'range' }>;
type Asked = Omit<RangeQuery, 'op'>;

/** The most keys that `range` sorts. Their own order needs no sorting. */
const MAX_SORTED_KEYS = 65_536;
/** No entry of a reply is shorter. */
const MIN_ENTRY_BYTES = 48;
/** Placing a key in a sorted selection takes about as long as visiting this many keys. */
const SORTING_COST = 4;
/** Counting this many keys takes about as long as visiting one. It decides which transactions are rejected. */
const KEYS_COUNTED_PER_VISIT = 16;

type Found = readonly [key: string, entry: Entry];

/** A key as replies have it. */
export type FoundEntry = { readonly key: string } & Omit<Entry, 'value'> & { readonly value: string | null };

/** The first keys of a range, as many as fit. */
interface Page {
  readonly entries: readonly FoundEntry[];
  /** Whether there are more. */
  readonly more: boolean;
  /** Whether there was no room for the others. */
  readonly isFull: boolean;
}

/** What a `range` reads: the keys of now, or those of an earlier revision. */
interface Keys {
  readonly count: number;
  entries(isReversed: boolean): Iterable<Found>;
}

/**
 * Answers a `range`: its keys in the order that it asks for, and the number of all keys in the range. What has no room is
 * left out, and `more` says so.
 */
export function* range(store: Store, query: RequestOf<'range'>, room: number): Work<Outcome> {
  const { rev } = query;
  const all = rangeOf(query);
  const meter = new WorkMeter();
  const keys =
    rev === undefined || rev === store.rev
      ? presentKeys(store, all)
      : yield* PastKeys.at(store, all, rev, meter);
  if ('code' in keys) return failed(keys);
  const page = yield* pageOfRange(keys, query, room, meter);
  return render('code' in page ? page : resultOf(store, keys, query, page));
}

/** The same in a transaction. What has no room is an error there: nobody could ask for the rest in the same revision. */
export function* wholeRange(store: Store, query: RangeQuery, room: number, meter: WorkMeter): Work<Applied> {
  const keys = presentKeys(store, rangeOf(query));
  const page = yield* pageOfRange(keys, query, room, meter);
  if ('code' in page) return page;
  if (page.isFull) return rejection('TOO_LARGE', 'rangeTooLarge', { limit: room }, { limit: room });
  const result = resultOf(store, keys, query, page);
  const visits = result.count / KEYS_COUNTED_PER_VISIT;
  if (meter.endsStep(visits)) yield;
  // A scan has already been charged in full.
  return (isScan(query) ? undefined : meter.chargeKeys(visits)) ?? result;
}

function presentKeys(store: Store, all: KeyRange): Keys {
  return {
    get count() {
      return store.count(all);
    },
    entries: isReversed => store.within(all, isReversed),
  };
}

function* pageOfRange(keys: Keys, query: Asked, room: number, meter: WorkMeter): Work<Page | Rejection> {
  const { only, limit = Number.POSITIVE_INFINITY, by = 'key', desc = false } = query;
  if (only === 'count') return { entries: [], more: false, isFull: false };
  const options = { limit, room, isBare: only === 'keys' };
  if (!isScan(query)) return pageOf(keys.entries(desc), options);
  const exceeded = meter.chargeKeys(keys.count);
  if (exceeded !== undefined) return exceeded;
  // One key more than the page can hold shows that there are more. A page can always hold one.
  const needed = Math.min(limit, Math.floor(room / MIN_ENTRY_BYTES) + 1) + 1;
  if (by === 'key') return pageOf(yield* firstMatches(keys.entries(desc), query, needed, meter), options);
  const matches = yield* firstMatches(keys.entries(false), query, MAX_SORTED_KEYS + 1, meter);
  if (matches.length > MAX_SORTED_KEYS) {
    const details = { field: 'by', limit: MAX_SORTED_KEYS };
    return rejection('TOO_LARGE', 'tooManyKeysToSort', { by, limit: MAX_SORTED_KEYS }, details);
  }
  const characters = by === 'value' ? matches.reduce((sum, [, { value }]) => sum + value.length, 0) : 0;
  return (
    meter.chargeCharacters(characters) ??
    pageOf(yield* firstSorted(matches, by, desc, needed, meter), options)
  );
}

function resultOf(
  { rev }: Store,
  keys: Keys,
  query: Asked,
  { entries, more }: Page,
): Success & { readonly count: number } {
  const isAll = !more && !isFiltered(query) && query.only !== 'count';
  return { ok: true, rev, entries, count: isAll ? entries.length : keys.count, more };
}

/** All keys of a range as entries; undefined if they take more than `room` bytes. */
export function entriesWithin(store: Store, all: KeyRange, room: number): readonly FoundEntry[] | undefined {
  const { entries, isFull } = pageOf(store.within(all), { room });
  return isFull ? undefined : entries;
}

function pageOf(
  found: Iterable<Found>,
  options: { readonly limit?: number | undefined; readonly room: number; readonly isBare?: boolean },
): Page {
  const { limit = Number.POSITIVE_INFINITY, room, isBare = false } = options;
  const entries: FoundEntry[] = [];
  let left = room;
  let isExact = false;
  for (const [key, entry] of found) {
    if (entries.length === limit) return { entries, more: true, isFull: false };
    const item = foundEntry(key, entry, isBare);
    left -= isExact ? jsonBytesOf(item) + 1 : mostJsonBytesOf(item);
    if (left < 0 && !isExact) {
      // Most replies have room for the upper limit, too. Otherwise the bytes are counted.
      isExact = true;
      left = entries.reduce((rest, each) => rest - jsonBytesOf(each) - 1, room - jsonBytesOf(item) - 1);
    }
    // A single key always has room. Otherwise nobody could read it.
    if (left < 0 && entries.length > 0) return { entries, more: true, isFull: true };
    entries.push(item);
  }
  return { entries, more: false, isFull: false };
}

/** Each field is named, since `{ key, ...entry }` takes three times as long. */
function foundEntry(key: string, { value, create, mod, version, lease }: Entry, isBare: boolean): FoundEntry {
  const item = { key, value: isBare ? null : value, create, mod, version };
  return lease === undefined ? item : { ...item, lease };
}

/** Whether a query may have to visit every key of its range. */
function isScan(query: Asked): boolean {
  return query.only !== 'count' && ((query.by ?? 'key') !== 'key' || isFiltered(query));
}

function isFiltered({ minMod, maxMod, minCreate, maxCreate }: Asked): boolean {
  return (minMod ?? maxMod ?? minCreate ?? maxCreate) !== undefined;
}

/** The first `count` keys that pass the filters of a query. */
function* firstMatches(keys: Iterable<Found>, query: Asked, count: number, meter: WorkMeter): Work<Found[]> {
  const { minMod = 0, minCreate = 0 } = query;
  const { maxMod = Number.POSITIVE_INFINITY, maxCreate = Number.POSITIVE_INFINITY } = query;
  const matches: Found[] = [];
  for (const each of keys) {
    const { mod, create } = each[1];
    if (mod >= minMod && mod <= maxMod && create >= minCreate && create <= maxCreate) matches.push(each);
    if (matches.length === count) break;
    if (meter.endsStep(1, each[0].length)) yield;
  }
  return matches;
}

/**
 * The first `count` keys in the order of a field. Keys that are equal in it stay in their own order. Unlike `sort`, inserting
 * into a tree can pause between two keys, and most keys take one comparison if `count` is small.
 */
function* firstSorted(
  keys: readonly Found[],
  by: Exclude<Asked['by'], 'key' | undefined>,
  isDescending: boolean,
  count: number,
  meter: WorkMeter,
): Work<Found[]> {
  const compare = (a: number, b: number): number => {
    if (a === b) return 0;
    const one = (keys[a] as Found)[1];
    const other = (keys[b] as Found)[1];
    const order = by === 'value' ? byCodePoint(one.value, other.value) : one[by] - other[by];
    return (isDescending ? -order : order) || a - b;
  };
  const selected = new BTree<number, undefined>(undefined, compare);
  for (const [index, [, { value }]] of keys.entries()) {
    const last = selected.size === count ? selected.maxKey() : undefined;
    if (last === undefined || compare(index, last) < 0) {
      selected.set(index, undefined);
      if (last !== undefined) selected.delete(last);
    }
    if (meter.endsStep(SORTING_COST, by === 'value' ? SORTING_COST * value.length : 0)) yield;
  }
  return selected.keysArray().map(index => keys[index] as Found);
}
