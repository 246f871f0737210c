import { type KeyRange, rangeOf } from '../../src/kv/key-range.ts';
import { MAX_PAGE_BYTES } from '../../src/kv/list.ts';
import type { LeaseId } from '../../src/wire/fields.ts';
import { type KeyOp, operationsOf, SINGLE_OPS, type SingleOp } from '../../src/wire/key-ops.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { isOfKind, type Request, type RequestOf } from '../../src/wire/ops.ts';
import type { Store } from './store.ts';

type RangeQuery = Pick<RequestOf<'range'>, 'rev' | 'to' | 'limit' | 'only'>;

/** The bytes that a key takes in a reply besides its name and value. */
const ENTRY_OVERHEAD_BYTES = 64;
/** Values below this length are too small to need an exact estimate. */
const SMALL_VALUE_LENGTH = 4_096;
/** At most this many keys are measured, and the size of the rest is extrapolated. */
const MAX_SAMPLED_KEYS = 1_024;
/** The assumed size of any other page, such as one of leases or clients. */
const ASSUMED_LISTING_BYTES = 65_536;

/**
 * Estimates the size of a reply from the present state, without building it. The state may change before the request is
 * executed, so this is good for backpressure only. `maxBytes`: the limit for a reply in the client's protocol.
 */
export function estimateReplyBytes(store: Store, request: Request, maxBytes = MAX_PAGE_BYTES): number {
  if (isSingleOp(request)) return Math.min(maxBytes, resultBytes(store, request, MAX_SAMPLED_KEYS, maxBytes));
  if (request.op === 'changes') return MAX_PAGE_BYTES;
  if (request.op === 'leases' && request.lease !== undefined)
    return Math.min(maxBytes, leaseKeyBytes(store, request.lease));
  if (request.op !== 'txn')
    return isOfKind(request, 'read') || request.op === 'clients' ? ASSUMED_LISTING_BYTES : 0;
  const operations = operationsOf(request);
  const samples = Math.ceil(MAX_SAMPLED_KEYS / operations.length);
  let bytes = 0;
  for (const operation of operations) {
    bytes += resultBytes(store, operation, samples, maxBytes - bytes);
    if (bytes >= maxBytes) return maxBytes;
  }
  return bytes;
}

/** A key in the reply to a `list` or a `range`. */
export type PageItem = string | { readonly key: string; readonly value: string | null };

/** The same estimate for a page that has been built. */
export function estimatePageBytes(items: readonly PageItem[]): number {
  let bytes = items.length * ENTRY_OVERHEAD_BYTES;
  for (const item of items)
    bytes += typeof item === 'string' ? item.length : item.key.length + (item.value?.length ?? 0);
  return bytes;
}

function leaseKeyBytes({ leases }: Store, id: LeaseId): number {
  const sample = leases.keysOf(id, MAX_SAMPLED_KEYS);
  if (sample.length === 0) return 0;
  return Math.ceil((estimatePageBytes(sample) / sample.length) * (leases.get(id)?.keys ?? 0));
}

function isSingleOp(request: Request): request is Request & SingleOp {
  return request.op === 'get' || request.op === 'set' || Object.hasOwn(SINGLE_OPS, request.op);
}

function resultBytes(store: Store, op: KeyOp, samples: number, maxBytes: number): number {
  switch (op.op) {
    case 'get':
      // Fast path: if all values are small, the most frequent request needs no second lookup.
      if (store.maxValueLength < SMALL_VALUE_LENGTH) return store.maxValueLength;
      return store.get(op.key)?.value.length ?? 0;
    case 'remove':
      return op.prev ? rangeBytes(store, rangeOf(op), { samples, maxBytes }) : 0;
    case 'list': {
      const { after = '', values = false, limit = LIMITS.listDefault } = op;
      const { from, to } = rangeOf(op);
      const rest = { from: byCodePoint(from, after) < 0 ? after : from, to };
      return rangeBytes(store, rest, { samples, maxBytes, limit, values });
    }
    case 'range': {
      const { only, limit, desc } = op;
      if (only === 'count') return 0;
      const bytes = rangeBytes(store, rangeOf(op), {
        samples,
        maxBytes,
        limit,
        values: only !== 'keys',
        desc,
      });
      // A page of the line protocol is small, and is encoded at once.
      return maxBytes > MAX_PAGE_BYTES ? bytes + removedKeyBytes(store, op) : bytes;
    }
    case 'txn':
      return 0;
    default:
      return op.prev ? (store.get(op.key)?.value.length ?? 0) : 0;
  }
}

/**
 * A range at a past revision may also return keys that have been removed since. Finding them takes long, so this
 * counts all that has changed.
 */
function removedKeyBytes({ history, versions, maxValueLength }: Store, range: RangeQuery): number {
  const { rev, to, only, limit = Number.POSITIVE_INFINITY } = range;
  if (rev === undefined) return 0;
  const changedBytes = history.bytesAfter(rev) + (rev < history.compacted ? versions.bytes : 0);
  const maxEntryBytes = ENTRY_OVERHEAD_BYTES + (only === 'keys' ? 0 : maxValueLength);
  return Math.min(changedBytes, (to === undefined ? 1 : limit) * maxEntryBytes);
}

interface Selection {
  readonly samples: number;
  readonly maxBytes: number;
  readonly limit?: number | undefined;
  readonly values?: boolean;
  readonly desc?: boolean | undefined;
}

function rangeBytes(store: Store, range: KeyRange, selection: Selection): number {
  const { samples, maxBytes, limit = Number.POSITIVE_INFINITY, values = true, desc = false } = selection;
  let bytes = 0;
  let count = 0;
  for (const [key, { value }] of store.entriesInRange(range, desc)) {
    if (count === samples) {
      // Extrapolate from the sample.
      return Math.ceil((bytes / count) * Math.min(limit, store.count(range)));
    }
    bytes += ENTRY_OVERHEAD_BYTES + key.length + (values ? value.length : 0);
    count += 1;
    if (count === limit || bytes >= maxBytes) break;
  }
  return bytes;
}
