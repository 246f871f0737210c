/*
 * Ranges at a past revision in a Txn that goes through the log. Nodes retain different history, so the log entry cannot
 * read it. But the past never changes, so this node reads such ranges beforehand, for all branches.
 *
 * As in etcd, a compacted or future revision fails the Txn only if its branch is taken, and then nothing is written.
 */

import { GRPC_STATUS } from '../../wire/grpc-status.ts';
import { type KeyOp, operationsOf } from '../../wire/key-ops.ts';
import type { RequestOf } from '../../wire/ops.ts';
import { EtcdError } from './errors.ts';
import { clampToStoreRange } from './ranges.ts';
import type { RangeRequest, RangeResponse, RequestOp, TxnRequest } from './schema.ts';
import { NO_OP, type TxnResult, toTxnOp } from './transactions.ts';

/** Another attempt is needed only if a concurrent write changes the branch, or creates the future revision. */
const MAX_ATTEMPTS = 8;

type TxnReply = TxnResult & { readonly rev: number };

export interface TxnExecutor {
  read(range: RangeRequest): Promise<RangeResponse>;
  write(txn: RequestOf<'txn'>): Promise<TxnReply>;
}

/** The ranges at a given revision, in all branches or, with a result, in those that were taken. */
export function pastRangesOf({ success, failure }: TxnRequest, result?: TxnResult): RangeRequest[] {
  const ranges: RangeRequest[] = [];
  for (const ops of result === undefined ? [success, failure] : [result.succeeded ? success : failure]) {
    for (const [index, { requestRange, requestTxn }] of (ops as readonly RequestOp[]).entries()) {
      if (requestTxn !== null) ranges.push(...pastRangesOf(requestTxn, result?.results[index] as TxnResult));
      else if (requestRange !== null && clampToStoreRange(requestRange.revision) > 0)
        ranges.push(requestRange);
    }
  }
  return ranges;
}

/** Executes a Txn, and resolves with its reply and the responses to its past ranges. */
export async function executeWithPastRanges(
  request: TxnRequest,
  executor: TxnExecutor,
): Promise<readonly [reply: TxnReply, responses: ReadonlyMap<RangeRequest, RangeResponse>]> {
  const abortOp = abortOpFor(toTxnOp(request));
  const responses = new Map<RangeRequest, RangeResponse>();
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt += 1) {
    const errors = new Map<RangeRequest, EtcdError>();
    for (const range of pastRangesOf(request)) {
      try {
        if (!responses.has(range)) responses.set(range, await executor.read(range));
      } catch (error) {
        if (!(error instanceof EtcdError) || error.code !== GRPC_STATUS.OUT_OF_RANGE) throw error;
        errors.set(range, error);
      }
    }
    const txn = toTxnOp(request, range => (errors.has(range) ? abortOp : NO_OP));
    let wasAborted = false;
    const reply = await executor.write(txn).catch(error => {
      wasAborted = errors.size > 0 && (error as EtcdError).failure?.code === 'CONFLICT';
      if (!wasAborted) throw error;
      // The rejection does not say which branches were taken.
      return executor.write(withoutOperations(txn));
    });
    const failedRange = pastRangesOf(request, reply).find(range => errors.has(range));
    const error = failedRange && errors.get(failedRange);
    if (failedRange === undefined && !wasAborted) return [reply, responses];
    const hasArrived =
      error?.failure?.code === 'FUTURE_REV' && clampToStoreRange(failedRange?.revision ?? 0) <= reply.rev;
    if (error !== undefined && !hasArrived) throw error;
  }
  throw new EtcdError(
    'ABORTED',
    'the transaction was not applied, since its comparisons kept changing; try again',
  );
}

/**
 * An operation that always fails, which rolls the transaction back. It names keys that the transaction writes, so it
 * needs no further permission. A transaction without writes has nothing to roll back.
 */
function abortOpFor(txn: RequestOf<'txn'>): KeyOp {
  const write = operationsOf(txn).find(op => op.op === 'set' || op.op === 'remove');
  if (write?.key === undefined) return NO_OP;
  const { key } = write;
  return { op: 'remove', key, if: [{ key, absent: true, exists: true }] };
}

/** A transaction that only evaluates the conditions of `txn` and of its nested transactions. */
function withoutOperations(txn: RequestOf<'txn'>): RequestOf<'txn'> {
  const strip = (ops: readonly KeyOp[] = []) =>
    ops.map(op => (op.op === 'txn' ? withoutOperations(op) : NO_OP));
  // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
  return { op: 'txn', ...(txn.if && { if: txn.if }), then: strip(txn.then), else: strip(txn.else) };
}
