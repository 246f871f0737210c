/* The reads of the KV service. Each is one request, which the node serves from one revision of its store. */
import type { ReadTxn } from '../../state/read-transaction.ts';
import { type KeyOp, operationsOf } from '../../wire/key-ops.ts';
import type { RequestOf } from '../../wire/ops.ts';
import type { ReplyOf } from '../../wire/replies.ts';
import type { Call, EtcdNode } from './call.ts';
import { EtcdError, failureCodeOf } from './errors.ts';
import type { KeyQuery } from './key-ops.ts';

/** etcd sorts any number of keys, and millions take longer than the default timeout. */
const FULL_SORT_TIMEOUT_MS = 120_000;
/** Selecting up to this many keys in sort order takes little longer than scanning their range. */
const MAX_QUICK_SORT_KEYS = 4_096;

const TXN_TOO_LARGE_MESSAGE =
  'the ranges of this transaction exceed the maximum response size: read them separately';

function isFullSort(op: KeyOp): boolean {
  if (op.op === 'txn') return operationsOf(op).some(part => part.op !== 'txn' && isFullSort(part));
  return op.op === 'range' && op.by !== undefined && (op.limit ?? Infinity) > MAX_QUICK_SORT_KEYS;
}

export function sendQuery<Query extends KeyQuery | ReadTxn>(
  node: EtcdNode,
  query: Query,
  call: Call,
  mayBeStale: boolean,
): Promise<ReplyOf<Query['op']>> {
  if (mayBeStale) Object.assign(query, { read: 'stale' });
  if (isFullSort(query)) Object.assign(query, { timeout: FULL_SORT_TIMEOUT_MS });
  return node.send(query, call);
}

/** Serves a transaction that has no writes, without a log entry. */
export function readTxn(
  node: EtcdNode,
  txn: RequestOf<'txn'>,
  call: Call,
  mayBeStale = false,
): Promise<ReplyOf<'txn'>> {
  const query: ReadTxn = Object.assign(txn, { isReadOnly: true } as const);
  return sendQuery(node, query, call, mayBeStale).catch(error => {
    // The limit of a key is reported with its field.
    const isReplyTooLarge = failureCodeOf(error) === 'TOO_LARGE' && error.failure.field === undefined;
    throw isReplyTooLarge ? new EtcdError('RESOURCE_EXHAUSTED', TXN_TOO_LARGE_MESSAGE) : error;
  });
}
