import type { Request, RequestOf } from '../../../src/wire/ops.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import { sharedReplyOf } from '../../memory/shared-reply.ts';
import { type Call, type EtcdNode, SplitReply, type UnaryCall } from './call.ts';
import { keyValueOf } from './entries.ts';
import { EtcdError, etcdErrorOf } from './errors.ts';
import {
  deleteResponse,
  putResponse,
  rangeResponse,
  toQuery,
  toRangeOp,
  toRemoveOp,
  toSetOp,
} from './key-ops.ts';
import { EntryConverter } from './large-replies.ts';
import { isCompacted, pastRangesOf, requireRevision, writeWithPastRanges } from './past-ranges.ts';
import { clampToStoreRange } from './ranges.ts';
import { readTxn, sendQuery } from './reads.ts';
import type {
  DeleteRangeRequest,
  DeleteRangeResponse,
  Int64,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  ResponseHeader,
  TxnRequest,
  TxnResponse,
  WithHeader,
} from './schema.ts';
import {
  type ConvertRange,
  isReadOnly,
  isSerializable,
  type ResultOfRange,
  toTxnOp,
  txnResponse,
} from './transactions.ts';
import { WrittenOutlines } from './written-outlines.ts';

const RANGE_TOO_LARGE_MESSAGE = 'the range exceeds the maximum response size: read it in pages, with a limit';

/**
 * Identical Range requests share one encoded response, apart from its header. Undefined if this reply is not shared.
 */
function sharedRangeResponse(header: ResponseHeader, reply: object, call: UnaryCall): SplitReply | undefined {
  const shared = sharedReplyOf(reply);
  const encodeTail = shared && call.encodeTail?.bind(call);
  if (shared === undefined || encodeTail === undefined) return undefined;
  const { entries, more, count } = reply as ReplyOf<'range'>;
  const tail = shared.encodeOnce('protobuf', () => encodeTail({ kvs: entries.map(keyValueOf), more, count }));
  return new SplitReply({ header }, tail);
}

/** Sends a request in its turn. */
function whenAdmitted<Reply>(call: UnaryCall, request: Request, send: () => Promise<Reply>): Promise<Reply> {
  return call.beforeServing(request)?.then(send) ?? send();
}

/** etcd's KV service: keys, ranges and transactions. */
export function createKvService(node: EtcdNode) {
  /** Resolves with the reply and, if needed, a function that gives the result of each Range in the Txn. */
  async function executeTxn(
    request: TxnRequest,
    txn: RequestOf<'txn'>,
    call: Call,
    convertRange: ConvertRange,
  ): Promise<readonly [ReplyOf<'txn'>, ResultOfRange?]> {
    if (isReadOnly(request)) {
      const reply = await readTxn(node, txn, call, isSerializable(request));
      return [reply, (range, result) => requireRevision(node, range, result)];
    }
    if (pastRangesOf(request).length > 0) return writeWithPastRanges(node, request, call, convertRange);
    return [await node.send(txn, call)];
  }

  return {
    async Range(request: RangeRequest, call: UnaryCall): Promise<RangeResponse | SplitReply> {
      const query = toQuery(request);
      const outcome = await whenAdmitted(call, query, () =>
        sendQuery(node, query, call, request.serializable),
      );
      const reply = requireRevision(node, request, outcome);
      // A client that set no limit expects all keys, and does not check `more`.
      if (query.op === 'range' && query.limit === undefined && reply.more)
        throw new EtcdError('RESOURCE_EXHAUSTED', RANGE_TOO_LARGE_MESSAGE);
      const header = node.header(reply.rev);
      return sharedRangeResponse(header, reply, call) ?? rangeResponse(header, reply, new EntryConverter());
    },

    async Put(request: PutRequest, call: UnaryCall): Promise<PutResponse> {
      const set = toSetOp(request);
      const reply = await whenAdmitted(call, set, () => node.send(set, call));
      return putResponse(node.header(reply.rev), request, reply);
    },

    async DeleteRange(request: DeleteRangeRequest, call: UnaryCall): Promise<DeleteRangeResponse> {
      const remove = toRemoveOp(request);
      const outlines = WrittenOutlines.ofDeletion(node, request);
      const reply = await whenAdmitted(call, remove, () => node.send(remove, call));
      const shown = outlines?.correctDeletion(request, reply) ?? reply;
      return deleteResponse(node.header(reply.rev), shown, new EntryConverter());
    },

    async Txn(request: TxnRequest, call: UnaryCall): Promise<TxnResponse> {
      const writes = !isReadOnly(request);
      const outlines = writes ? WrittenOutlines.ofTxn(node, request) : undefined;
      const convertRange = writes ? (outlines?.toRangeOp ?? toRangeOp) : toQuery;
      const txn = toTxnOp(request, convertRange);
      // The past ranges of a Txn that writes are read apart from it, but their results are in its reply.
      const pastReads = writes ? pastRangesOf(request).map(toQuery) : [];
      const whole = pastReads.length === 0 ? txn : { ...txn, then: [...txn.then, ...pastReads] };
      const [reply, resultOfRange] = await whenAdmitted(call, whole, () =>
        executeTxn(request, txn, call, convertRange),
      );
      return txnResponse(
        request,
        reply,
        node.header(reply.rev),
        new EntryConverter(),
        resultOfRange,
        outlines,
      );
    },

    /**
     * In etcd, the given revision stays readable and watchable, so only earlier ones are discarded. The node also
     * compacts automatically, and etcd clients expect an error for a revision that is already compacted.
     */
    async Compact({ revision }: { revision: Int64 }, call: Call): Promise<WithHeader> {
      const history = await node.send({ op: 'changes', limit: 1 }, call);
      if (clampToStoreRange(revision) > history.rev) throw etcdErrorOf('FUTURE_REV');
      const rev = Math.max(0, clampToStoreRange(revision) - 1);
      if (Number(revision) < 0 || isCompacted(node, rev)) throw etcdErrorOf('COMPACTED');
      return { header: node.header((await node.send({ op: 'compact', rev }, call)).rev) };
    },
  };
}
