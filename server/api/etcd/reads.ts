/* The reads of the KV service. Each is one request, which the node serves from one revision of its store. */

import type { RequestOf } from '../../../src/wire/ops.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import type { ReadTxn } from '../../state/read-transaction.ts';
import type { Call, EtcdNode } from './call.ts';
import { EtcdError, failureCodeOf } from './errors.ts';
import type { KeyQuery } from './key-ops.ts';

const TXN_TOO_LARGE_MESSAGE =
  'the ranges of this transaction exceed the maximum response size: read them separately';

export function sendQuery<Query extends KeyQuery | ReadTxn>(
  node: EtcdNode,
  query: Query,
  call: Call,
  mayBeStale: boolean,
): Promise<ReplyOf<Query['op']>> {
  if (mayBeStale) Object.assign(query, { read: 'stale' });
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
    // TOO_LARGE with a `field` is about the request, such as an oversized key. Without one, it is about the reply.
    const isReplyTooLarge = failureCodeOf(error) === 'TOO_LARGE' && error.failure.field === undefined;
    throw isReplyTooLarge ? new EtcdError('RESOURCE_EXHAUSTED', TXN_TOO_LARGE_MESSAGE) : error;
  });
}
