import { hasOutlineName } from '../../config/document/listing.ts';
import { type KeyRange, rangeOf } from '../../src/kv/key-range.ts';
import type { Entry } from '../../src/kv/keyspace.ts';
import type { Failure } from '../../src/wire/errors.ts';
import { jsonBytesOf, maxJsonBytesOf } from '../../src/wire/json.ts';
import type { SingleOp } from '../../src/wire/key-ops.ts';
import { MAX_SORTED_KEYS } from '../../src/wire/limits.ts';
import type { RequestOf } from '../../src/wire/ops.ts';
import { type ApplyResult, type Rejection, rejection } from '../../src/wire/rejection.ts';
import { renderOutcome } from '../../src/wire/rejection-messages.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import { failed, type Outcome } from '../../src/wire/reply.ts';
import { HistoricalKeys } from './historical-keys.ts';
import { firstUnreadableRange, leasedOmission } from './kept-history.ts';
import { charactersOfEntry, type PageLimit } from './result-budget.ts';
import { firstSorted, type KeyEntryPair, type SortField } from './sorted-keys.ts';
import type { Store } from './store.ts';
import type { AgeSelection } from './wait-queues.ts';
import { DECODE_TO_COMPARE_COST_RATIO, type Work, type WorkMeter } from './work.ts';

type RangeQuery = Extract<SingleOp, { op: 'range' }>;
type RangeParams = Omit<RangeQuery, 'op'>;

/** A lower bound for the JSON of one entry. */
const MIN_ENTRY_BYTES = 48;
/**
 * Counting this many keys costs about as much as visiting one. It is part of a transaction's work limit, so changing it
 * needs a new feature level.
 */
export const KEYS_COUNTED_PER_VISIT = 16;
/** More entries than fit in `MAX_PAGE_BYTES`, so that an ordinary page is built in one step. */
const ENTRIES_PER_STEP = 32_768;
const ENTRIES_PER_OFFER = 4_096;

/** Stands between the keys of a scan where its reader must yield. */
const END_OF_STEP = undefined;
type Scan = Iterable<KeyEntryPair | typeof END_OF_STEP>;

/** A key as it appears in a reply. */
export type RangeEntry = ReplyOf<'range'>['entries'][number];

interface Page {
  readonly entries: readonly RangeEntry[];
  /** The number of entries, including those that `PageLimit.offerEntries` has dropped. */
  readonly size: number;
  readonly more: boolean;
  /** Whether the byte limit, rather than `limit`, ended the page. */
  readonly isTruncatedBySize: boolean;
}

/** The keys that a `range` reads: the current ones, or those of a past revision. */
interface KeySource {
  readonly count: number;
  entries(isReversed: boolean): Iterable<KeyEntryPair>;
  /** Undefined if the keys must be sorted to get this order. */
  entriesByAge?(selection: AgeSelection): Iterable<KeyEntryPair> | undefined;
}

interface StoredKeys extends KeySource {
  readonly outlineCount: number;
}

/** Adapters add this field to a read. It is not part of the protocol, whose validation rejects it, and is never logged. */
export type ListingQuery = RequestOf<'range'> & { readonly hidesOutlines?: true };

/** Serves a `range`: the keys that fit on the page, in the requested order, and the count of the whole range. */
export function* range(
  store: Store,
  query: ListingQuery,
  pageLimit: PageLimit,
  meter: WorkMeter,
): Work<Outcome<ReplyOf<'range'>>> {
  const { rev } = query;
  const keyRange = rangeOf(query);
  const stored =
    rev === undefined || rev === store.rev
      ? currentKeys(store, keyRange)
      : yield* HistoricalKeys.atRevision(store, keyRange, rev, meter);
  if ('code' in stored)
    return failed({ ...stored, ...(yield* firstUnreadableRange(store, keyRange, rev ?? 0, meter)) });
  const keys = query.hidesOutlines ? withoutOutlines(stored) : stored;
  // The limit on sorted keys applies only to JSON replies, since other protocols can return a whole range at once.
  const page = yield* pageOfRange(keys, query, pageLimit, meter, pageLimit.isJson);
  if ('code' in page) return renderOutcome<ReplyOf<'range'>>(page);
  const result = resultOf(store, keys, query, page);
  return rev === undefined ? result : { ...result, ...leasedOmission(store, keyRange, rev) };
}

/** Checks the permission for a range. Any part outside the permitted prefix must be empty at the requested revision. */
export function* authorizeRange(
  store: Store,
  query: RequestOf<'range'>,
  login: number | undefined,
  meter: WorkMeter,
): Work<Failure | undefined> {
  if (query.rev === undefined) return store.access.checkPermission(login, query, store);
  const overhangs: KeyRange[] = [];
  const isEmpty = (overhang: KeyRange): boolean => {
    overhangs.push(overhang);
    return false;
  };
  const denial = store.access.checkPermission(login, query, { isEmpty });
  const [overhang] = overhangs;
  if (denial === undefined || overhang === undefined) return denial;
  const keys = yield* HistoricalKeys.atRevision(store, overhang, query.rev, meter);
  if ('code' in keys) return keys;
  return keys.count === 0 ? undefined : denial;
}

/** In a transaction, a truncated range is an error, since the rest could not be read at the same revision. */
export function* rangeInTransaction(
  store: Store,
  query: RangeQuery,
  pageLimit: PageLimit,
  meter: WorkMeter,
): Work<ApplyResult<ReplyOf<'range'>>> {
  const { maxBytes } = pageLimit;
  const keys = currentKeys(store, rangeOf(query));
  const page = yield* pageOfRange(keys, query, pageLimit, meter, true);
  if ('code' in page) return page;
  if (page.isTruncatedBySize)
    return rejection('TOO_LARGE', 'rangeTooLarge', { limit: maxBytes }, { limit: maxBytes });
  const result = resultOf(store, keys, query, page);
  const visits = result.count / KEYS_COUNTED_PER_VISIT;
  if (meter.endsStep(visits)) yield;
  // For a filtered or sorted range, `pageOfRange` has already charged the meter for every key.
  return (isScan(query) ? undefined : meter.chargeKeys(visits)) ?? result;
}

function currentKeys(store: Store, keyRange: KeyRange): StoredKeys {
  return {
    get count() {
      return store.count(keyRange);
    },
    get outlineCount() {
      return store.outlineKeys.count(keyRange);
    },
    entries: isReversed => store.entriesInRange(keyRange, isReversed),
    entriesByAge: selection => store.entriesByAge(keyRange, selection),
  };
}

function withoutOutlines(keys: StoredKeys): KeySource {
  const { outlineCount } = keys;
  if (outlineCount === 0) return keys;
  return {
    get count() {
      return keys.count - outlineCount;
    },
    *entries(isReversed) {
      for (const pair of keys.entries(isReversed)) if (!hasOutlineName(pair[0])) yield pair;
    },
  };
}

function* pageOfRange(
  keys: KeySource,
  query: RangeParams,
  { maxBytes, isJson, offerEntries }: PageLimit,
  meter: WorkMeter,
  isSortBounded: boolean,
): Work<Page | Rejection> {
  const { only, limit = Number.POSITIVE_INFINITY, by = 'key', desc = false } = query;
  if (only === 'count') return { entries: [], size: 0, more: false, isTruncatedBySize: false };
  const options = { limit, maxBytes, isJson, offerEntries, isKeysOnly: only === 'keys' };
  if (!isScan(query)) return yield* pageOf(keys.entries(desc), options);
  const exceeded = meter.chargeKeys(keys.count);
  if (exceeded !== undefined) return exceeded;
  // Fetch one key more than a page can hold, to learn whether more follow. A page always has room for one key.
  const neededCount = Math.min(limit, Math.floor(maxBytes / MIN_ENTRY_BYTES) + 1) + 1;
  if (by === 'key')
    return yield* pageOf(firstMatches(keys.entries(desc), query, neededCount, meter), options);
  const tooLarge = isSortBounded ? yield* chargeSort(keys, query, by, meter) : undefined;
  if (tooLarge !== undefined) return tooLarge;
  const byAge = by === 'create' ? keys.entriesByAge?.(query) : undefined;
  if (byAge !== undefined) return yield* pageOf(firstMatches(byAge, query, neededCount, meter), options);
  const order = { by, desc, bytes: query.bytes === true };
  const isMatch = (entry: Entry) => passesFilters(query, entry);
  return yield* pageOf(yield* firstSorted(keys.entries(false), isMatch, order, neededCount, meter), options);
}

/** Charges for sorting the keys that pass the filters of a query, and returns a rejection if that exceeds a limit. */
function* chargeSort(
  keys: KeySource,
  query: RangeParams,
  by: SortField,
  meter: WorkMeter,
): Work<Rejection | undefined> {
  if (by !== 'value' && keys.count <= MAX_SORTED_KEYS) return undefined;
  let matchCount = 0;
  let characters = 0;
  for (const pair of firstMatches(keys.entries(false), query, MAX_SORTED_KEYS + 1, meter)) {
    if (pair === END_OF_STEP) yield;
    else {
      matchCount += 1;
      if (by === 'value') characters += pair[1].value.length;
    }
  }
  if (matchCount > MAX_SORTED_KEYS) {
    const details = { field: 'by', limit: MAX_SORTED_KEYS };
    return rejection('TOO_LARGE', 'tooManyKeysToSort', { by, limit: MAX_SORTED_KEYS }, details);
  }
  return meter.chargeCharacters(characters * (query.bytes ? DECODE_TO_COMPARE_COST_RATIO : 1));
}

function resultOf(
  { rev }: Store,
  keys: KeySource,
  query: RangeParams,
  { entries, size, more }: Page,
): ReplyOf<'range'> {
  const isComplete = !more && !isFiltered(query) && query.only !== 'count';
  return { ok: true, rev, entries, count: isComplete ? size : keys.count, more };
}

/** All entries of a range; undefined if they exceed the limit. */
export function* entriesWithin(
  store: Store,
  keyRange: KeyRange,
  pageLimit: PageLimit,
): Work<readonly RangeEntry[] | undefined> {
  const { entries, isTruncatedBySize } = yield* pageOf(store.entriesInRange(keyRange), pageLimit);
  return isTruncatedBySize ? undefined : entries;
}

function* pageOf(
  pairs: Scan,
  options: PageLimit & { readonly limit?: number | undefined; readonly isKeysOnly?: boolean },
): Work<Page> {
  const { limit = Number.POSITIVE_INFINITY, maxBytes, isJson, offerEntries, isKeysOnly = false } = options;
  const entries: RangeEntry[] = [];
  let size = 0;
  let more = false;
  let bytesLeft = maxBytes;
  let isExact = false;
  for (const pair of pairs) {
    if (pair === END_OF_STEP) {
      yield;
      continue;
    }
    const [key, entry] = pair;
    more = size === limit;
    if (more) break;
    const item = toRangeEntry(key, entry, isKeysOnly);
    if (!isJson) bytesLeft -= charactersOfEntry(item);
    else bytesLeft -= isExact ? jsonBytesOf(item) + 1 : maxJsonBytesOf(item);
    if (bytesLeft < 0 && isJson && !isExact) {
      // The cheap upper bound has exceeded the limit, so recount the page exactly. Most replies never get here.
      isExact = true;
      bytesLeft = maxBytes - jsonBytesOf(item) - 1;
      for (const included of entries) bytesLeft -= jsonBytesOf(included) + 1;
    }
    // The first key is always included, or it could never be read.
    if (bytesLeft < 0 && size > 0) return { entries, size, more: true, isTruncatedBySize: true };
    entries.push(item);
    size += 1;
    if (size % ENTRIES_PER_OFFER === 0) offerEntries?.(entries);
    if (size % ENTRIES_PER_STEP === 0) yield;
  }
  offerEntries?.(entries);
  return { entries, size, more, isTruncatedBySize: false };
}

/** The fields are copied explicitly, since `{ key, ...entry }` takes three times as long. */
function toRangeEntry(key: string, entry: Entry, isKeysOnly: boolean): RangeEntry {
  const { value, create, mod, version, lease } = entry;
  const item = { key, value: isKeysOnly ? null : value, create, mod, version };
  return lease === undefined ? item : Object.assign(item, { lease });
}

/** Whether a query may have to visit every key of its range. */
function isScan(query: RangeParams): boolean {
  return query.only !== 'count' && ((query.by ?? 'key') !== 'key' || isFiltered(query));
}

function isFiltered({ minMod, maxMod, minCreate, maxCreate }: RangeParams): boolean {
  return (minMod ?? maxMod ?? minCreate ?? maxCreate) !== undefined;
}

function passesFilters(query: RangeParams, { mod, create }: Entry): boolean {
  const { minMod = 0, minCreate = 0, maxMod = mod, maxCreate = create } = query;
  return mod >= minMod && mod <= maxMod && create >= minCreate && create <= maxCreate;
}

/** Yields the first `count` keys that pass the filters one by one, since a node may have no room for a list of them. */
function* firstMatches(
  keys: Iterable<KeyEntryPair>,
  query: RangeParams,
  count: number,
  meter: WorkMeter,
): Scan {
  let matchCount = 0;
  for (const pair of keys) {
    if (passesFilters(query, pair[1])) {
      matchCount += 1;
      yield pair;
    }
    if (matchCount === count) break;
    if (meter.endsStep(1, pair[0].length)) yield END_OF_STEP;
  }
}
