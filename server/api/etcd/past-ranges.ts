/*
 * Ranges at a past revision. Nodes retain different history, so a log entry cannot read it. But the past never changes,
 * so for a Txn that writes, this node reads such ranges beforehand, for all branches.
 *
 * As in etcd, a compacted or future revision fails the Txn only if its branch is taken, and then nothing is written.
 */

import { type KeyOp, operationsOf } from '../../../src/wire/key-ops.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import type { Call, EtcdNode } from './call.ts';
import { EtcdError, errorFromFailure, etcdErrorOf, failureCodeOf } from './errors.ts';
import { type QueryReply, toQuery } from './key-ops.ts';
import { clampToStoreRange } from './ranges.ts';
import { readTxn } from './reads.ts';
import type { RangeRequest, TxnRequest } from './schema.ts';
import { type ConvertRange, type ResultOfRange, type TxnResult, toTxnOp } from './transactions.ts';

/**
 * A rolled-back Txn is retried only if a concurrent write has changed its branch, or has created the future revision
 * that it reads.
 */
const MAX_ATTEMPTS = 8;

const NO_OP: KeyOp = { op: 'txn', then: [] };

/**
 * Whether etcd would report `rev` as compacted. raftline itself can still read the last compacted revision, and older
 * ones that a policy keeps.
 */
export function isCompacted(node: EtcdNode, rev: number): boolean {
  const { compacted } = node.server.service.store.history;
  return compacted > 0 && rev <= compacted;
}

/** The error that etcd would return for the revision of a Range; undefined if the revision is readable. */
function revisionErrorOf(
  node: EtcdNode,
  { revision }: RangeRequest,
  outcome: Outcome,
): EtcdError | undefined {
  if (!outcome.ok) return errorFromFailure(outcome.error);
  const rev = clampToStoreRange(revision);
  return rev > 0 && rev !== outcome.rev && isCompacted(node, rev) ? etcdErrorOf('COMPACTED') : undefined;
}

/** The reply to the query of a Range. Throws if its revision is unavailable. */
export function requireRevision(node: EtcdNode, range: RangeRequest, outcome: object): QueryReply {
  const error = revisionErrorOf(node, range, outcome as Outcome);
  if (error !== undefined) throw error;
  return outcome as QueryReply;
}

/** The ranges of a Txn that specify a revision. With `result`, only those in the branches that were taken. */
export function pastRangesOf({ success, failure }: TxnRequest, result?: TxnResult): RangeRequest[] {
  const ranges: RangeRequest[] = [];
  for (const ops of result === undefined ? [success, failure] : [result.succeeded ? success : failure]) {
    for (const [index, { requestRange, requestTxn }] of ops.entries()) {
      if (requestTxn !== null) ranges.push(...pastRangesOf(requestTxn, result?.results[index] as TxnResult));
      else if (requestRange !== null && clampToStoreRange(requestRange.revision) > 0)
        ranges.push(requestRange);
    }
  }
  return ranges;
}

/** Executes a Txn that writes and has past ranges. Resolves with its reply, and with the results of its ranges. */
export async function writeWithPastRanges(
  node: EtcdNode,
  request: TxnRequest,
  call: Call,
  convertCurrentRange: ConvertRange,
): Promise<readonly [ReplyOf<'txn'>, ResultOfRange]> {
  const ranges = pastRangesOf(request);
  const template = toTxnOp(request);
  const abortOp = abortOpFor(template);
  const reads: RequestOf<'txn'> = { op: 'txn', then: [...ranges.map(toQuery), withoutOperations(template)] };
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt += 1) {
    const { results } = await readTxn(node, reads, call);
    const outcomes = new Map(ranges.map((range, index) => [range, results[index] as Outcome]));
    // After a rollback, find the range that caused it, and throw its error. The last result of the read shows which
    // branches are taken. The first attempt always sends the write, so that a missing permission is reported first.
    const takenRanges = attempt === 0 ? [] : pastRangesOf(request, results.at(-1) as ReplyOf<'txn'>);
    for (const range of takenRanges) requireRevision(node, range, outcomes.get(range) as Outcome);
    const txn = toTxnOp(request, range => {
      const outcome = outcomes.get(range);
      if (outcome === undefined) return convertCurrentRange(range);
      return revisionErrorOf(node, range, outcome) === undefined ? NO_OP : abortOp;
    });
    try {
      const reply = await node.send(txn, call);
      return [reply, (range, result) => (outcomes.get(range) ?? result) as QueryReply];
    } catch (error) {
      if (failureCodeOf(error) !== 'CONFLICT') throw error;
    }
  }
  throw new EtcdError(
    'ABORTED',
    'the transaction was not applied, since its comparisons kept changing; try again',
  );
}

/**
 * An operation that always fails, which rolls the transaction back. It names keys that the transaction writes, so it
 * needs no further permission.
 */
function abortOpFor(txn: RequestOf<'txn'>): KeyOp {
  const key = operationsOf(txn).find(op => op.op === 'set' || op.op === 'remove')?.key ?? '';
  return { op: 'remove', key, if: [{ key, absent: true, exists: true }] };
}

/** A transaction that only evaluates the conditions of `txn` and of its nested transactions. */
function withoutOperations(txn: RequestOf<'txn'>): RequestOf<'txn'> {
  const strip = (ops: readonly KeyOp[] = []) =>
    ops.map(op => (op.op === 'txn' ? withoutOperations(op) : NO_OP));
  return { op: 'txn', ...(txn.if && { if: txn.if }), then: strip(txn.then), else: strip(txn.else) };
}
