import { setImmediate as turn } from 'node:timers/promises';
import { LIMITS } from '../../wire/limits.ts';
import type { Request, RequestOf } from '../../wire/ops.ts';
import type { Success } from '../../wire/reply.ts';
import { type Call, type EtcdNode, runInSteps, type UnaryCall } from './call.ts';
import { decodeUtf8, type Entry, keyValueOf } from './entries.ts';
import { EtcdError } from './errors.ts';
import {
  deleteResponse,
  putResponse,
  type RangeResult,
  type RemoveResult,
  rangeResponse,
  type SetResult,
  toRangeOp,
  toRemoveOp,
  toSetOp,
} from './key-ops.ts';
import { clampToStoreRange } from './ranges.ts';
import { MAX_REPLY_BYTES } from './requests.ts';
import type {
  Bytes,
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
import { type TxnResult, toTxnOp, txnResponse } from './transactions.ts';

const COMPACTED_MESSAGE = 'etcdserver: mvcc: required revision has been compacted';
const FUTURE_REV_MESSAGE = 'etcdserver: mvcc: required revision is a future revision';
const RANGE_TOO_LARGE_MESSAGE =
  'the keys of this range take more than a reply can have: read them in parts, with a limit';
const TXN_TOO_LARGE_MESSAGE =
  'the ranges of this transaction take more than a reply can have: read them one after the other';

/** The keys that are read in one step. */
const KEYS_PER_PAGE = 4_096;

/** About how many bytes keys take in a reply. */
function estimateBytes(keys: readonly { readonly key?: Bytes; readonly value?: Bytes | null }[]): number {
  return keys.reduce((sum, { key, value }) => sum + 64 + (key?.length ?? 0) + (value?.length ?? 0), 0);
}

/** Some keys of a range, and the revision of the store when they were read. */
type Page = RangeResult & { readonly rev: number };
/** Is told how many bytes of keys a reply gets, and throws when they are too many. */
type ByteCounter = (bytes: number) => void;

/** The service `KV`: keys, ranges and transactions. */
export function createKvService(node: EtcdNode) {
  const isCompacted = (rev: number) => {
    const { compactedRev = 0 } = node.server.service;
    return compactedRev > 0 && rev <= compactedRev;
  };

  /** Sends a change when there is room for its reply. */
  function write(request: Request, call: UnaryCall): Promise<Success> {
    return call.reserveReply([request])?.then(() => node.send(request, call)) ?? node.send(request, call);
  }

  async function read(
    query: ReturnType<typeof toReadRequest>,
    call: Call,
    countBytes: ByteCounter,
  ): Promise<RangeResponse> {
    if (query.op === 'range') {
      const { by = 'key', only } = query;
      if (only === 'count') return readUnpaged(query, call, countBytes);
      const response =
        by === 'key' ? readByKey(query, call, countBytes) : readSorted(query, by, call, countBytes);
      return response.catch(error => {
        const { code } = (error as EtcdError).failure ?? {};
        // The revision was forgotten meanwhile, or the rate of the user does not allow so many steps.
        if (code === 'COMPACTED' || code === 'LIMIT_REACHED') return readUnpaged(query, call, countBytes);
        throw error;
      });
    }
    const reply = await node.send(query, call);
    const header = node.header(reply.rev);
    const entry = reply as unknown as Entry;
    if (entry.value === null) return { header };
    countBytes(estimateBytes([entry]));
    return { header, kvs: [keyValueOf(entry)], count: 1 };
  }

  async function readUnpaged(
    query: RequestOf<'range'>,
    call: Call,
    countBytes: ByteCounter,
  ): Promise<RangeResponse> {
    const reply = await node.send(query, call);
    const result = reply as unknown as RangeResult;
    if (result.more && query.limit === undefined)
      throw new EtcdError('RESOURCE_EXHAUSTED', RANGE_TOO_LARGE_MESSAGE);
    countBytes(estimateBytes(result.entries));
    return rangeResponse(node.header(reply.rev), result);
  }

  /** Reads a range a few thousand keys at a time, so that a node can do other work between them. All are of one revision. */
  async function* readPages(query: RequestOf<'range'>, call: Call): AsyncGenerator<Page, void> {
    const { limit = Number.POSITIVE_INFINITY, desc } = query;
    let pageQuery: RequestOf<'range'> = { ...query, limit: Math.min(KEYS_PER_PAGE, limit) };
    for (let remaining = limit; ; ) {
      const page = (await node.send(pageQuery, call)) as unknown as Page;
      yield page;
      remaining -= page.entries.length;
      if (!page.more || remaining <= 0) return;
      await turn();
      const last = page.entries.at(-1)?.key ?? '';
      const cursor = desc ? { to: last } : { key: `${last}\0` };
      const rev = pageQuery.rev ?? page.rev;
      pageQuery = { ...pageQuery, ...cursor, rev, read: 'stale', limit: Math.min(KEYS_PER_PAGE, remaining) };
    }
  }

  async function readByKey(
    query: RequestOf<'range'>,
    call: Call,
    countBytes: ByteCounter,
  ): Promise<RangeResponse> {
    const kvs: KeyValue[] = [];
    let reply: RangeResponse = {};
    let size = 0;
    for await (const { rev, entries, count: total, more } of readPages(query, call)) {
      for (const entry of entries) kvs.push(keyValueOf(entry));
      reply = { header: reply.header ?? node.header(rev), kvs, more, count: reply.count ?? total };
      const bytes = estimateBytes(entries);
      countBytes(bytes);
      size += bytes;
      // A page with fewer keys than it may have had no room for more.
      if (size > MAX_REPLY_BYTES || entries.length < KEYS_PER_PAGE) break;
    }
    // A client that has set no limit expects all keys, and does not look at `more`.
    if (reply.more && query.limit === undefined)
      throw new EtcdError('RESOURCE_EXHAUSTED', RANGE_TOO_LARGE_MESSAGE);
    return reply;
  }

  /** Reads a range in another order than that of its keys. They are sorted here, since the node would do it in one go. */
  async function readSorted(
    query: RequestOf<'range'>,
    by: SortField,
    call: Call,
    countBytes: ByteCounter,
  ): Promise<RangeResponse> {
    const { by: _, desc = false, limit = Number.POSITIVE_INFINITY, only, ...unsortedQuery } = query;
    // To sort by values takes the values, also if the client does not want them.
    const stripsValues = only === 'keys' && by === 'value';
    const sortAndLimit = async (keys: readonly KeyValue[]) =>
      ((await runInSteps(sortInSteps(keys, by, desc))) ?? []).slice(0, limit);
    let kvs: KeyValue[] = [];
    let header: ResponseHeader | undefined;
    let [found, total, size] = [0, 0, 0];
    for await (const page of readPages(
      only === undefined || stripsValues ? unsortedQuery : { ...unsortedQuery, only },
      call,
    )) {
      header ??= node.header(page.rev);
      total ||= page.count;
      found += page.entries.length;
      for (const entry of page.entries) kvs.push(keyValueOf(entry));
      // Most clients want only the first key. So the others are not kept until the end.
      if (limit <= KEYS_PER_PAGE) kvs = await sortAndLimit(kvs);
      else size += estimateBytes(page.entries);
      if (size > MAX_REPLY_BYTES) return readUnpaged(query, call, countBytes);
    }
    if (limit > KEYS_PER_PAGE) kvs = await sortAndLimit(kvs);
    if (stripsValues) kvs = kvs.map(kv => ({ ...kv, value: '' }));
    const bytes = estimateBytes(kvs);
    if (bytes > MAX_REPLY_BYTES) return readUnpaged(query, call, countBytes);
    countBytes(bytes);
    return { ...(header && { header }), kvs, more: found > limit, count: total };
  }

  /**
   * Carries out a transaction that only reads, without an entry of the log. Its reads are sent together, and mostly have one
   * revision. Undefined if they have not, or if the transaction does more.
   */
  async function tryReadOnlyTxn(request: TxnRequest, call: UnaryCall): Promise<TxnResponse | undefined> {
    const { compare, success, failure } = request;
    const ranges = success.flatMap(({ requestRange }) => requestRange ?? []);
    const isReadOnly = ranges.length === success.length && compare.length + failure.length === 0;
    if (!isReadOnly || ranges.length === 0 || ranges.length > LIMITS.operations) return undefined;
    let size = 0;
    const countBytes: ByteCounter = bytes => {
      size += bytes;
      if (size > MAX_REPLY_BYTES) throw new EtcdError('RESOURCE_EXHAUSTED', TXN_TOO_LARGE_MESSAGE);
    };
    const queries = ranges.map(toReadRequest);
    await call.reserveReply(queries);
    const replies = await Promise.all(queries.map(query => read(query, call, countBytes)));
    const header = replies[0]?.header;
    if (header === undefined || replies.some(reply => reply.header?.revision !== header.revision))
      return undefined;
    return { header, succeeded: true, responses: replies.map(responseRange => ({ responseRange })) };
  }

  return {
    async Range(request: RangeRequest, call: UnaryCall): Promise<RangeResponse> {
      const query = toReadRequest(request);
      const reserved = call.reserveReply([query]);
      if (reserved !== undefined) await reserved;
      const reply = await read(query, call, () => {});
      const rev = clampToStoreRange(request.revision);
      // The node still knows the keys as of the last revision that it has forgotten. etcd does not, unless they are the present ones.
      if (rev !== 0 && rev !== reply.header?.revision && isCompacted(rev))
        throw new EtcdError('OUT_OF_RANGE', COMPACTED_MESSAGE);
      return reply;
    },

    async Put(request: PutRequest, call: UnaryCall): Promise<PutResponse> {
      const reply = await write(toSetOp(request), call);
      return putResponse(node.header(reply.rev), request, reply as SetResult);
    },

    async DeleteRange(request: DeleteRangeRequest, call: UnaryCall): Promise<DeleteRangeResponse> {
      const reply = await write(toRemoveOp(request), call);
      return deleteResponse(node.header(reply.rev), reply as unknown as RemoveResult);
    },

    async Txn(request: TxnRequest, call: UnaryCall): Promise<TxnResponse> {
      const readOnlyResponse = await tryReadOnlyTxn(request, call);
      if (readOnlyResponse !== undefined) return readOnlyResponse;
      const reply = await write(toTxnOp(request), call);
      return txnResponse(request, reply as unknown as TxnResult, node.header(reply.rev));
    },

    /**
     * After it, watches can begin with this revision, and the keys as of it can be read. So only the changes before it are
     * forgotten. A node also forgets by itself, and a revision that is gone already is an error to etcd's clients.
     */
    async Compact({ revision }: CompactionRequest, call: Call): Promise<HeaderOnly> {
      const history = await node.send({ op: 'changes', limit: 1 }, call);
      if (clampToStoreRange(revision) > history.rev) throw new EtcdError('OUT_OF_RANGE', FUTURE_REV_MESSAGE);
      const rev = Math.max(0, clampToStoreRange(revision) - 1);
      if (isCompacted(rev)) throw new EtcdError('OUT_OF_RANGE', COMPACTED_MESSAGE);
      return { header: node.header((await node.send({ op: 'compact', rev }, call)).rev) };
    },
  };
}

/** A Range as a read of the line protocol. Most ask for one key as it is now, which `get` answers fastest. */
function toReadRequest(request: RangeRequest): RequestOf<'get'> | RequestOf<'range'> {
  const mode = request.serializable ? ({ read: 'stale' } as const) : undefined;
  if (isGet(request)) return { op: 'get', key: decodeUtf8(request.key, 'key'), ...mode };
  const rev = clampToStoreRange(request.revision);
  return { ...toRangeOp(request), ...(rev > 0 && { rev }), ...mode };
}

function isGet(request: RangeRequest): boolean {
  return (
    request.key.length > 0 &&
    request.rangeEnd.length === 0 &&
    !request.keysOnly &&
    !request.countOnly &&
    request.revision === 0 &&
    request.sortOrder === 0 &&
    request.sortTarget === 0 &&
    request.minModRevision === 0 &&
    request.maxModRevision === 0 &&
    request.minCreateRevision === 0 &&
    request.maxCreateRevision === 0
  );
}
