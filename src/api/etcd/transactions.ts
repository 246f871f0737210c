import { encodeBinaryValue, isDataUrl } from '../../wire/binary-value.ts';
import { type Comparison, type Condition, type KeyOp, operationsOf } from '../../wire/key-ops.ts';
import { LIMITS } from '../../wire/limits.ts';
import type { RequestOf } from '../../wire/ops.ts';
import { invalidArgument } from './errors.ts';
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
  type Writable,
} from './key-ops.ts';
import { clampToStoreRange, toKeyRange } from './ranges.ts';
import type { Compare, RequestOp, ResponseHeader, ResponseOp, TxnRequest, TxnResponse } from './schema.ts';

/** The most operations of a transaction with all inner ones. etcd limits only each list of them. */
const MAX_TOTAL_OPERATIONS = 1_024;

/**
 * A Txn as a transaction of the line protocol. First it makes the checks of etcd that need no look at the keys: most of all,
 * no way through the transaction may write a key twice.
 */
export function toTxnOp(request: TxnRequest): RequestOf<'txn'> {
  const txn = convertTxn(request, LIMITS.operations);
  if (operationsOf(txn).length > MAX_TOTAL_OPERATIONS) throw tooManyOpsError();
  checkDuplicateWrites(request.success);
  checkDuplicateWrites(request.failure);
  return txn;
}

const tooManyOpsError = () => invalidArgument('etcdserver: too many operations in txn request');

/** `most`: the operations that a list may have. Inner transactions may have fewer. */
function convertTxn({ compare, success, failure }: TxnRequest, maxOps: number): RequestOf<'txn'> {
  const remainingOps = maxOps - Math.max(compare.length, success.length, failure.length);
  if (remainingOps < 0) throw tooManyOpsError();
  const conditions = compare.map(toCondition);
  return {
    op: 'txn',
    ...(conditions.length > 0 && { if: conditions }),
    // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
    then: success.map(op => toKeyOp(op, remainingOps)),
    ...(failure.length > 0 && { else: failure.map(op => toKeyOp(op, remainingOps)) }),
  };
}

function toKeyOp(
  { requestRange, requestPut, requestDeleteRange, requestTxn }: RequestOp,
  remainingOps: number,
): KeyOp {
  if (requestPut !== null) return toSetOp(requestPut);
  if (requestDeleteRange !== null) return toRemoveOp(requestDeleteRange);
  if (requestTxn !== null) return convertTxn(requestTxn, remainingOps);
  // etcd has no better words for an operation that is not there.
  if (requestRange === null) throw invalidArgument('etcdserver: key not found');
  if (requestRange.revision !== 0)
    throw invalidArgument(
      'raftline reads earlier revisions only outside of a transaction: send the Range by itself',
    );
  return toRangeOp(requestRange);
}

/** The comparisons by their numbers in etcd. */
const COMPARISONS: readonly (Comparison | undefined)[] = ['=', '>', '<', '!='];
/** What is compared, by its number in etcd: the name in a condition, and the field that has the operand. */
const COMPARE_TARGETS = [
  ['version', 'version'],
  ['create', 'createRevision'],
  ['mod', 'modRevision'],
  ['value', 'value'],
  ['lease', 'lease'],
] as const;

function toCondition(compare: Compare): Condition {
  // Filled step by step. A literal with `...range` and a computed name is a slow object, and every later look at it takes longer.
  const condition: Writable<Condition> = toKeyRange(compare.key, compare.rangeEnd);
  const operator = COMPARISONS[compare.result];
  const target = COMPARE_TARGETS[compare.target];
  if (operator === undefined || target === undefined)
    throw invalidArgument('raftline does not know this comparison');
  condition.is = operator;
  const [name, field] = target;
  if (name === 'value') {
    condition.value = encodeBinaryValue(compare.value);
    if ((operator === '<' || operator === '>') && isDataUrl(condition.value))
      throw invalidArgument('raftline compares the order of values only with text; = and != take any bytes');
  } else if (Number(compare[field]) < 0) {
    // No number in the store is negative, so the comparison holds for all keys or for none.
    condition.is = '<';
    condition.version = operator === '>' || operator === '!=' ? Number.MAX_SAFE_INTEGER : 0;
  } else if (name === 'lease') condition.lease = compare.lease;
  else condition[name] = clampToStoreRange(compare[field]);
  return condition;
}

/** What a list of operations may write. Keys are byte strings, whose order `<` gives. */
interface WriteSet {
  readonly puts: ReadonlySet<string>;
  readonly deletions: readonly (readonly [from: string, end: string])[];
}

/**
 * Refuses operations that would write a key twice, as etcd does. Only one branch of an inner transaction is carried out, so
 * both may write the same key. What an inner transaction deletes, a later one may not write, while an earlier one may; and
 * etcd does not look at deletions without an end.
 */
function checkDuplicateWrites(ops: readonly RequestOp[]): WriteSet {
  const puts = new Set<string>();
  const deletions: (readonly [from: string, end: string])[] = [];
  for (const { requestDeleteRange: deletion } of ops) {
    if (deletion === null) continue;
    const from = deletion.key.toString('latin1');
    deletions.push([from, deletion.rangeEnd.toString('latin1') || `${from}\0`]);
  }
  const addPuts = (keys: Iterable<string>) => {
    for (const key of keys) {
      if (puts.has(key) || deletions.some(([from, end]) => from <= key && key < end))
        throw invalidArgument('etcdserver: duplicate key given in txn request');
    }
    for (const key of keys) puts.add(key);
  };
  for (const { requestTxn } of ops) {
    if (requestTxn === null) continue;
    const branches = [checkDuplicateWrites(requestTxn.success), checkDuplicateWrites(requestTxn.failure)];
    addPuts(new Set(branches.flatMap(branch => [...branch.puts])));
    deletions.push(...branches.flatMap(branch => branch.deletions));
  }
  for (const { requestPut } of ops) if (requestPut !== null) addPuts([requestPut.key.toString('latin1')]);
  return { puts, deletions };
}

/** The reply to a `txn`, also to an inner one. */
export interface TxnResult {
  readonly succeeded: boolean;
  readonly results: readonly object[];
}

/** The reply to a Txn. `header`: at the revision after it. */
export function txnResponse(request: TxnRequest, result: TxnResult, header: ResponseHeader): TxnResponse {
  // Each operation has a header, too: before the first change with the revision from before.
  const headerBeforeWrites = { ...header };
  let currentHeader: ResponseHeader = headerBeforeWrites;
  const markWritten = () => {
    if (currentHeader === headerBeforeWrites) headerBeforeWrites.revision -= 1;
    currentHeader = header;
    return header;
  };
  const branchResponse = (
    { success, failure }: TxnRequest,
    { succeeded, results }: TxnResult,
  ): TxnResponse => {
    const ops = succeeded ? success : failure;
    const responses = ops.map((op, index) => responseOf(op, results[index] as object));
    return { header: currentHeader, succeeded, responses };
  };
  const responseOf = (op: RequestOp, opResult: object): ResponseOp => {
    if (op.requestRange !== null)
      return { responseRange: rangeResponse(currentHeader, opResult as RangeResult) };
    if (op.requestPut !== null)
      return { responsePut: putResponse(markWritten(), op.requestPut, opResult as SetResult) };
    if (op.requestTxn !== null) return { responseTxn: branchResponse(op.requestTxn, opResult as TxnResult) };
    const deletion = opResult as RemoveResult;
    return {
      responseDeleteRange: deleteResponse(deletion.removed > 0 ? markWritten() : currentHeader, deletion),
    };
  };
  return branchResponse(request, result);
}
