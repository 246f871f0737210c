import { type KeyRange, rangeOf } from '../kv/key-range.ts';
import { MAX_PAGE_BYTES } from '../kv/list.ts';
import { type KeyOp, operationsOf } from '../wire/key-ops.ts';
import { byCodePoint } from '../wire/key-order.ts';
import { LIMITS } from '../wire/limits.ts';
import type { Request } from '../wire/ops.ts';
import type { Store } from './store.ts';

/** The bytes that a key takes in a reply besides its name and value. */
const ENTRY_OVERHEAD_BYTES = 64;
/** Values below this length are too small to need an exact estimate. */
const SMALL_VALUE_LENGTH = 4_096;
/** At most this many keys are measured, and the size of the rest is extrapolated. */
const MAX_SAMPLED_KEYS = 1_024;
/** The assumed size of a page of leases, users, roles or clients. */
const ASSUMED_LISTING_BYTES = 65_536;

/**
 * Estimates the size of a reply from the present state, without building it. The state may change before the request is
 * executed, so this is good for backpressure only. `maxBytes`: the limit for a reply in the client's protocol.
 */
export function estimateReplyBytes(store: Store, request: Request, maxBytes = MAX_PAGE_BYTES): number {
  switch (request.op) {
    case 'get':
    case 'set':
    case 'remove':
    case 'list':
    case 'range':
      return Math.min(maxBytes, resultBytes(store, request, MAX_SAMPLED_KEYS, maxBytes));
    case 'txn': {
      const operations = operationsOf(request);
      const samples = Math.ceil(MAX_SAMPLED_KEYS / operations.length);
      let bytes = 0;
      for (const operation of operations) {
        bytes += resultBytes(store, operation, samples, maxBytes - bytes);
        if (bytes >= maxBytes) return maxBytes;
      }
      return bytes;
    }
    case 'changes':
      return MAX_PAGE_BYTES;
    case 'leases':
    case 'users':
    case 'roles':
    case 'policies':
    case 'validate':
    case 'clients':
      return ASSUMED_LISTING_BYTES;
    default:
      return 0;
  }
}

function resultBytes(store: Store, op: KeyOp, samples: number, maxBytes: number): number {
  switch (op.op) {
    case 'get':
      // Fast path: if all values are small, the most frequent request needs no second lookup.
      if (store.maxValueLength < SMALL_VALUE_LENGTH) return store.maxValueLength;
      return store.get(op.key)?.value.length ?? 0;
    case 'set':
      return op.prev ? (store.get(op.key)?.value.length ?? 0) : 0;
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
      return rangeBytes(store, rangeOf(op), { samples, maxBytes, limit, values: only !== 'keys', desc });
    }
    default:
      return 0;
  }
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
      // Extrapolate from the sample. An exact count takes linear time, so count only if assuming `store.size` keys
      // could overestimate by many pages. A slow count is never repeated, since its result exceeds `maxBytes`.
      const shouldCount = maxBytes > MAX_PAGE_BYTES && limit >= store.size;
      const total = shouldCount ? store.count(range) : Math.min(limit, store.size);
      return Math.ceil((bytes / count) * total);
    }
    bytes += ENTRY_OVERHEAD_BYTES + key.length + (values ? value.length : 0);
    count += 1;
    if (count === limit || bytes >= maxBytes) break;
  }
  return bytes;
}
