/*
 * Leaves outlines out of the reply to a write. A log entry treats an outline like any other key, so this node counts
 * those of each range in its own store. It widens a limit by that number, and then corrects the reply. An outline that is
 * added or removed by another write before this one makes the number wrong.
 */
import { hasOutlineName } from '../../../config/document/listing.ts';
import { rangeOf } from '../../../src/kv/key-range.ts';
import type { KeyOp } from '../../../src/wire/key-ops.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import type { OutlineKeys } from '../../state/outline-keys.ts';
import type { EtcdNode } from './call.ts';
import { decodeKey } from './entries.ts';
import { toRangeOp } from './key-ops.ts';
import { clampToStoreRange, hidesOutlines, toKeyRange } from './ranges.ts';
import type { DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest } from './schema.ts';

type RangeBounds = RangeRequest | DeleteRangeRequest;

/** The outlines as each operation of one write finds them. Pass it the results in the order of the operations. */
export class WrittenOutlines {
  readonly #keys: OutlineKeys;
  /** The outlines that the write itself may add. */
  readonly #putCount: number;

  /** Undefined if no operation hides outlines. */
  static ofTxn(node: EtcdNode, request: TxnRequest): WrittenOutlines | undefined {
    if (!someOperation(request, isCorrected)) return undefined;
    return new WrittenOutlines(node, countOutlinePuts(request));
  }

  static ofDeletion(node: EtcdNode, request: DeleteRangeRequest): WrittenOutlines | undefined {
    return hidesOutlines(request) ? new WrittenOutlines(node, 0) : undefined;
  }

  private constructor(node: EtcdNode, putCount: number) {
    this.#keys = node.server.service.store.outlineKeys.clone();
    this.#putCount = putCount;
  }

  /** Converts a Range, with room for the outlines in its limit. */
  readonly toRangeOp = (request: RangeRequest): KeyOp => {
    const op = toRangeOp(request);
    if (op.limit === undefined || !isCorrectedRange(request)) return op;
    const limit = op.limit + this.#count(request) + this.#putCount;
    return Object.assign(op, { limit: Math.min(limit, Number.MAX_SAFE_INTEGER) });
  };

  notePut({ key }: PutRequest): void {
    this.#keys.add(decodeKey(key));
  }

  correctRange(request: RangeRequest, reply: ReplyOf<'range'>): ReplyOf<'range'> {
    if (!isCorrectedRange(request)) return reply;
    const { entries, total } = this.#withoutOutlines(request, reply.entries, reply.count);
    const { limit = entries.length } = toRangeOp(request);
    const more = reply.more || entries.length > limit;
    return { ...reply, entries: entries.slice(0, limit), count: total, more };
  }

  correctDeletion(request: DeleteRangeRequest, reply: ReplyOf<'remove'>): ReplyOf<'remove'> {
    const shown = hidesOutlines(request)
      ? this.#withoutOutlines(request, reply.entries ?? [], reply.removed)
      : undefined;
    this.#keys.removeRange(rangeOf(toKeyRange(request.key, request.rangeEnd)));
    return shown === undefined ? reply : { ...reply, entries: shown.entries, removed: shown.total };
  }

  /** `total` is the number of keys in the range. If `all` has each of them, the result is exact. */
  #withoutOutlines<Entry extends { readonly key: string }>(
    range: RangeBounds,
    all: readonly Entry[],
    total: number,
  ): { readonly entries: Entry[]; readonly total: number } {
    const entries = all.filter(({ key }) => !hasOutlineName(key));
    const counted = all.length === total ? entries.length : total - this.#count(range);
    return { entries, total: Math.max(entries.length, counted) };
  }

  #count({ key, rangeEnd }: RangeBounds): number {
    return this.#keys.count(rangeOf(toKeyRange(key, rangeEnd)));
  }
}

/** A Range at a past revision is read apart from the write, and that read leaves out the outlines. */
function isCorrectedRange(request: RangeRequest): boolean {
  return clampToStoreRange(request.revision) === 0 && hidesOutlines(request);
}

function isCorrected({ requestRange, requestDeleteRange }: RequestOp): boolean {
  if (requestRange !== null) return isCorrectedRange(requestRange);
  return requestDeleteRange !== null && hidesOutlines(requestDeleteRange);
}

function someOperation({ success, failure }: TxnRequest, matches: (op: RequestOp) => boolean): boolean {
  const has = (op: RequestOp) =>
    op.requestTxn === null ? matches(op) : someOperation(op.requestTxn, matches);
  return success.some(has) || failure.some(has);
}

function countOutlinePuts({ success, failure }: TxnRequest): number {
  let count = 0;
  for (const { requestPut, requestTxn } of [...success, ...failure]) {
    if (requestTxn !== null) count += countOutlinePuts(requestTxn);
    else if (requestPut !== null && hasOutlineName(decodeKey(requestPut.key))) count += 1;
  }
  return count;
}
