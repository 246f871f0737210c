import { type Clock, yieldToEventLoop } from '../../ports/clock.ts';
import { charactersOfEntry } from '../../state/result-budget.ts';
import { LIMITS } from '../../wire/limits.ts';
import type { Request, RequestOf } from '../../wire/ops.ts';
import type { Success } from '../../wire/reply.ts';
import { type Call, type EtcdNode, runInSteps, type UnaryCall } from './call.ts';
import { tryConditionalGets } from './conditional-gets.ts';
import { decodeKey, type Entry, keyValueOf } from './entries.ts';
import { EtcdError } from './errors.ts';
import {
  deleteResponse,
  isGet,
  putResponse,
  type RangeResult,
  type RemoveResult,
  rangeResponse,
  type SetResult,
  toRangeOp,
  toRemoveOp,
  toSetOp,
} from './key-ops.ts';
import { EntryConverter, sizeOfEntries } from './large-replies.ts';
import { executeWithPastRanges, pastRangesOf } from './past-ranges.ts';
import { clampToStoreRange } from './ranges.ts';
import { MAX_REPLY_BYTES } from './requests.ts';
import type {
  CompactionRequest,
  DeleteRangeRequest,
  DeleteRangeResponse,
  HeaderOnly,
  KeyValue,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  ResponseHeader,
  TxnRequest,
  TxnResponse,
} from './schema.ts';
import { type SortField, sortInSteps } from './sorting.ts';
import { sendWithTextFallback } from './text-fallback.ts';
import { type TxnResult, toTxnOp, txnResponse } from './transactions.ts';

const COMPACTED_MESSAGE = 'etcdserver: mvcc: required revision has been compacted';
const FUTURE_REV_MESSAGE = 'etcdserver: mvcc: required revision is a future revision';
const RANGE_TOO_LARGE_MESSAGE = 'the range exceeds the maximum response size: read it in pages, with a limit';
const TXN_TOO_LARGE_MESSAGE =
  'the ranges of this transaction exceed the maximum response size: read them separately';

const KEYS_PER_PAGE = 4_096;

/** Builds a reply. Its entries are converted in steps if they are many or large. */
function buildReply<Reply>(
  clock: Clock,
  build: (converter: EntryConverter) => Reply,
): Reply | Promise<Reply> {
  const converter = new EntryConverter();
  const reply = build(converter);
  return converter.isDone ? reply : runInSteps(clock, converter.remainingWork()).then(() => reply);
}

type RangeQuery = RequestOf<'range'>;
type ReadQuery = RequestOf<'get'> | RangeQuery;
/** One page of a range, and the store's revision when it was read. */
type Page = RangeResult & { readonly rev: number };
/** Accumulates the size of a reply, and throws if it grows too large. */
type ByteCounter = (bytes: number) => void;

/** etcd's KV service: keys, ranges and transactions. */
export function createKvService(node: EtcdNode) {
  const isCompacted = (rev: number) => {
    const compactedRev = node.server.service.store.history.compacted;
    return compactedRev > 0 && rev <= compactedRev;
  };

  /** With a small heap, the node would disconnect a client whose unread reply has `MAX_REPLY_BYTES`. */
  const maxReplyBytes = Math.min(MAX_REPLY_BYTES, node.server.backlog.maxBytes);

  /** Counts the ranges of a transaction. */
  function newTxnByteCounter(): ByteCounter {
    let size = 0;
    return bytes => {
      size += bytes;
      if (size > maxReplyBytes) throw new EtcdError('RESOURCE_EXHAUSTED', TXN_TOO_LARGE_MESSAGE);
    };
  }

  /** Sends a write once memory for its reply is reserved. */
  function write(request: Request, call: UnaryCall): Promise<Success> {
    const send = () =>
      request.op === 'set' ? node.send(request, call) : sendWithTextFallback(node, request, call);
    return call.reserveReply([request])?.then(send) ?? send();
  }

  async function read(query: ReadQuery, call: Call, countBytes: ByteCounter): Promise<RangeResponse> {
    if (query.op === 'range') {
      const { by = 'key', only } = query;
      if (only === 'count') return readUnpaged(query, call, countBytes);
      const response =
        by === 'key' ? readByKey(query, call, countBytes) : readSorted(query, by, call, countBytes);
      return response.catch(error => {
        const { code } = (error as EtcdError).failure ?? {};
        // The revision was compacted between pages, or paging exceeded the user's rate limit.
        if (code === 'COMPACTED' || code === 'LIMIT_REACHED') return readUnpaged(query, call, countBytes);
        throw error;
      });
    }
    const reply = await node.send(query, call);
    const header = node.header(reply.rev);
    const entry = reply as unknown as Entry;
    if (entry.value === null) return { header };
    countBytes(sizeOfEntries([entry]));
    return { header, kvs: [keyValueOf(entry)], count: 1 };
  }

  /** raftline can read at its last compacted revision, but etcd rejects that unless it is the current revision. */
  function readRetained(query: ReadQuery, call: Call, countBytes: ByteCounter): Promise<RangeResponse> {
    const response = read(query, call, countBytes);
    const rev = query.op === 'range' ? query.rev : undefined;
    if (rev === undefined) return response;
    return response.then(reply => {
      if (rev === reply.header?.revision || !isCompacted(rev)) return reply;
      throw new EtcdError('OUT_OF_RANGE', COMPACTED_MESSAGE);
    });
  }

  async function readUnpaged(query: RangeQuery, call: Call, countBytes: ByteCounter): Promise<RangeResponse> {
    const reply = await node.send(query, call);
    return responseTo(query, reply as unknown as Page, countBytes);
  }

  /** Truncates a result to the maximum reply size, and converts it. */
  function responseTo(
    query: RangeQuery,
    result: Page,
    countBytes: ByteCounter,
  ): RangeResponse | Promise<RangeResponse> {
    let size = 0;
    const end = result.entries.findIndex((entry, index) => {
      size += charactersOfEntry(entry);
      return size > maxReplyBytes && index > 0;
    });
    const page = end === -1 ? result : { ...result, entries: result.entries.slice(0, end), more: true };
    // A client that set no limit expects all keys, and does not check `more`.
    if (page.more && query.limit === undefined)
      throw new EtcdError('RESOURCE_EXHAUSTED', RANGE_TOO_LARGE_MESSAGE);
    countBytes(size);
    return buildReply(node.clock, converter => rangeResponse(node.header(page.rev), page, converter));
  }

  /** Reads a range in pages at a single revision, yielding to the event loop between them. */
  async function* readPages(query: RangeQuery, call: Call): AsyncGenerator<Page, void> {
    const { limit = Number.POSITIVE_INFINITY, desc } = query;
    let pageQuery: RangeQuery = { ...query, limit: Math.min(KEYS_PER_PAGE, limit) };
    for (let remaining = limit; ; ) {
      const page = (await node.send(pageQuery, call)) as unknown as Page;
      yield page;
      remaining -= page.entries.length;
      if (!page.more || remaining <= 0) return;
      await yieldToEventLoop(node.clock);
      const lastKey = page.entries.at(-1)?.key ?? '';
      const cursor = desc ? { to: lastKey } : { key: `${lastKey}\0` };
      const rev = pageQuery.rev ?? page.rev;
      pageQuery = { ...pageQuery, ...cursor, rev, read: 'stale', limit: Math.min(KEYS_PER_PAGE, remaining) };
    }
  }

  async function readByKey(query: RangeQuery, call: Call, countBytes: ByteCounter): Promise<RangeResponse> {
    const entries: Entry[] = [];
    let result: Page = { rev: 0, entries, count: 0, more: false };
    let size = 0;
    for await (const page of readPages(query, call)) {
      const { rev, count } = entries.length === 0 ? page : result;
      result = { rev, entries, count, more: page.more };
      for (const entry of page.entries) entries.push(entry);
      size += sizeOfEntries(page.entries);
      // A short page means that the node hit its reply size limit.
      if (size > maxReplyBytes || page.entries.length < KEYS_PER_PAGE) break;
    }
    return responseTo(query, result, countBytes);
  }

  /** Sorts incrementally in this adapter, because the store's own sort would block the event loop. */
  async function readSorted(
    query: RangeQuery,
    sortField: SortField,
    call: Call,
    countBytes: ByteCounter,
  ): Promise<RangeResponse> {
    const { by: _, desc = false, limit = Number.POSITIVE_INFINITY, only, ...unsortedQuery } = query;
    // Sorting by value needs the values, even for a keys-only request.
    const stripsValues = only === 'keys' && sortField === 'value';
    const sortAndLimit = async (keys: readonly KeyValue[]) =>
      ((await runInSteps(node.clock, sortInSteps(keys, sortField, desc))) ?? []).slice(0, limit);
    let kvs: KeyValue[] = [];
    let header: ResponseHeader | undefined;
    let [fetchedCount, total, size] = [0, 0, 0];
    const pageQuery = only === undefined || stripsValues ? unsortedQuery : { ...unsortedQuery, only };
    for await (const page of readPages(pageQuery, call)) {
      header ??= node.header(page.rev);
      total ||= page.count;
      fetchedCount += page.entries.length;
      for (const keyValue of await buildReply(node.clock, converter => converter.convert(page.entries)))
        kvs.push(keyValue);
      // With a small limit, which is common, keep only the first `limit` keys in sort order after each page.
      if (limit <= KEYS_PER_PAGE) kvs = await sortAndLimit(kvs);
      else size += sizeOfEntries(page.entries);
      if (size > maxReplyBytes) return readUnpaged(query, call, countBytes);
    }
    if (limit > KEYS_PER_PAGE) kvs = await sortAndLimit(kvs);
    if (stripsValues) kvs = kvs.map(kv => ({ ...kv, value: '' }));
    const bytes = sizeOfEntries(kvs);
    if (bytes > maxReplyBytes) return readUnpaged(query, call, countBytes);
    countBytes(bytes);
    return { ...(header && { header }), kvs, more: fetchedCount > limit, count: total };
  }

  /**
   * Serves a read-only transaction without a log entry, by issuing its reads concurrently. Returns undefined if the
   * reads saw different revisions, or the transaction is not read-only.
   */
  async function tryReadOnlyTxn(request: TxnRequest, call: UnaryCall): Promise<TxnResponse | undefined> {
    const { compare, success, failure } = request;
    const ranges = success.map(({ requestRange }) => requestRange);
    const isReadOnly = compare.length + failure.length === 0 && ranges.every(range => range !== null);
    if (!isReadOnly || ranges.length === 0 || ranges.length > LIMITS.operations) return undefined;
    const countBytes = newTxnByteCounter();
    const queries = ranges.map(range => toReadRequest(range));
    await call.reserveReply(queries);
    const replies = await Promise.all(queries.map(query => readRetained(query, call, countBytes)));
    const header = replies[0]?.header;
    if (header === undefined || replies.some(reply => reply.header?.revision !== header.revision))
      return undefined;
    return { header, succeeded: true, responses: replies.map(responseRange => ({ responseRange })) };
  }

  async function txnWithPastRanges(request: TxnRequest, call: UnaryCall): Promise<TxnResponse> {
    const queryOf = (range: RangeRequest) => toReadRequest(range, false);
    await call.reserveReply([toTxnOp(request), ...pastRangesOf(request).map(queryOf)]);
    const countBytes = newTxnByteCounter();
    const [reply, responses] = await executeWithPastRanges(request, {
      read: range => readRetained(queryOf(range), call, countBytes),
      write: async txn => (await write(txn, call)) as Success & TxnResult,
    });
    return buildReply(node.clock, converter =>
      txnResponse(request, reply, node.header(reply.rev), converter, responses),
    );
  }

  return {
    async Range(request: RangeRequest, call: UnaryCall): Promise<RangeResponse> {
      const query = toReadRequest(request);
      const reservation = call.reserveReply([query]);
      if (reservation !== undefined) await reservation;
      return readRetained(query, call, () => {});
    },

    async Put(request: PutRequest, call: UnaryCall): Promise<PutResponse> {
      const reply = await write(toSetOp(request), call);
      return putResponse(node.header(reply.rev), request, reply as SetResult);
    },

    async DeleteRange(request: DeleteRangeRequest, call: UnaryCall): Promise<DeleteRangeResponse> {
      const reply = await write(toRemoveOp(request), call);
      return buildReply(node.clock, converter =>
        deleteResponse(node.header(reply.rev), reply as unknown as RemoveResult, converter),
      );
    },

    async Txn(request: TxnRequest, call: UnaryCall): Promise<TxnResponse> {
      const readOnlyResponse = await (request.compare.length === 0
        ? tryReadOnlyTxn(request, call)
        : tryConditionalGets(node, request, call));
      if (readOnlyResponse !== undefined) return readOnlyResponse;
      if (pastRangesOf(request).length > 0) return txnWithPastRanges(request, call);
      const reply = await write(toTxnOp(request), call);
      return buildReply(node.clock, converter =>
        txnResponse(request, reply as unknown as TxnResult, node.header(reply.rev), converter),
      );
    },

    /**
     * In etcd, the given revision stays readable and watchable, so only earlier ones are discarded. The node also
     * compacts automatically, and etcd clients expect an error for a revision that is already compacted.
     */
    async Compact({ revision }: CompactionRequest, call: Call): Promise<HeaderOnly> {
      const history = await node.send({ op: 'changes', limit: 1 }, call);
      if (clampToStoreRange(revision) > history.rev) throw new EtcdError('OUT_OF_RANGE', FUTURE_REV_MESSAGE);
      const rev = Math.max(0, clampToStoreRange(revision) - 1);
      if (Number(revision) < 0 || isCompacted(rev)) throw new EtcdError('OUT_OF_RANGE', COMPACTED_MESSAGE);
      return { header: node.header((await node.send({ op: 'compact', rev }, call)).rev) };
    },
  };
}

/** Most Range requests are for the current value of one key, for which `get` is fastest. */
function toReadRequest(request: RangeRequest, mayBeStale = request.serializable): ReadQuery {
  const mode = mayBeStale ? ({ read: 'stale' } as const) : undefined;
  if (isGet(request)) return { op: 'get', key: decodeKey(request.key), ...mode };
  const rev = clampToStoreRange(request.revision);
  return { ...toRangeOp(request), ...(rev > 0 && { rev }), ...mode };
}
