import { encodeBinaryValue } from '../../../src/wire/binary-value.ts';
import { type Comparison, type Condition, type KeyOp, operationsOf } from '../../../src/wire/key-ops.ts';
import { LIMITS, MAX_ETCD_TXN_OPERATIONS } from '../../../src/wire/limits.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import { invalidArgument } from './errors.ts';
import {
  deleteResponse,
  isRangeReply,
  putResponse,
  type QueryReply,
  rangeResponse,
  toRangeOp,
  toRemoveOp,
  toSetOp,
  type Writable,
} from './key-ops.ts';
import type { EntryConverter } from './large-replies.ts';
import { clampToStoreRange, toKeyRange } from './ranges.ts';
import type {
  Compare,
  DeleteRangeRequest,
  RangeRequest,
  RequestOp,
  ResponseHeader,
  ResponseOp,
  TxnRequest,
  TxnResponse,
} from './schema.ts';
import type { WrittenOutlines } from './written-outlines.ts';

export type ConvertRange = (range: RangeRequest) => KeyOp;

export function isReadOnly({ success, failure }: TxnRequest): boolean {
  const isRead = ({ requestRange, requestTxn }: RequestOp) =>
    requestTxn === null ? requestRange !== null : isReadOnly(requestTxn);
  return success.every(isRead) && failure.every(isRead);
}

/** Whether a read-only Txn may see a stale state. Unlike in etcd, one with comparisons never does. */
export function isSerializable({ compare, success, failure }: TxnRequest): boolean {
  if (compare.length + failure.length > 0 || success.length === 0) return false;
  return success.every(({ requestRange }) => requestRange?.serializable);
}

/** Converts a Txn, after etcd's static checks. In particular, no path through it may write a key twice. */
export function toTxnOp(request: TxnRequest, convertRange: ConvertRange = toRangeOp): RequestOf<'txn'> {
  const txn = convertTxn(request, LIMITS.operations, convertRange);
  if (operationsOf(txn).length > MAX_ETCD_TXN_OPERATIONS) throw tooManyOpsError();
  if (isReadOnly(request)) return txn;
  checkDuplicateWrites(request.success);
  checkDuplicateWrites(request.failure);
  return txn;
}

const tooManyOpsError = () => invalidArgument('etcdserver: too many operations in txn request');

/** `maxOps` limits each list. As in etcd, a nested transaction gets `maxOps` minus its parent's longest list. */
function convertTxn(
  { compare, success, failure }: TxnRequest,
  maxOps: number,
  convertRange: ConvertRange,
): RequestOf<'txn'> {
  const remainingOps = maxOps - Math.max(compare.length, success.length, failure.length);
  if (remainingOps < 0) throw tooManyOpsError();
  const convert = (op: RequestOp): KeyOp => toKeyOp(op, remainingOps, convertRange);
  // Built incrementally: spreads are slow, and their hidden classes make V8 discard optimised code.
  const txn = { op: 'txn' } as Writable<RequestOf<'txn'>>;
  if (compare.length > 0) txn.if = compare.map(toCondition);
  txn.then = success.map(convert);
  if (failure.length > 0) txn.else = failure.map(convert);
  return txn;
}

function toKeyOp(op: RequestOp, remainingOps: number, convertRange: ConvertRange): KeyOp {
  const { requestRange, requestPut, requestDeleteRange, requestTxn } = op;
  if (requestPut !== null) return toSetOp(requestPut);
  if (requestDeleteRange !== null) return toRemoveOp(requestDeleteRange);
  if (requestTxn !== null) return convertTxn(requestTxn, remainingOps, convertRange);
  // This is etcd's message for an empty operation.
  if (requestRange === null) throw invalidArgument('etcdserver: key not found');
  return convertRange(requestRange);
}

/** Indexed by etcd's `CompareResult` enum. */
const COMPARISONS: readonly (Comparison | undefined)[] = ['=', '>', '<', '!='];
/** Indexed by etcd's compare target: the condition's field, and the request field with the operand. */
const COMPARE_TARGETS = [
  ['version', 'version'],
  ['create', 'createRevision'],
  ['mod', 'modRevision'],
  ['value', 'value'],
  ['lease', 'lease'],
] as const;

export function toCondition(compare: Compare): Condition {
  // Built incrementally: a literal with a spread and a computed key is a slow object in V8.
  const condition: Writable<Condition> = toKeyRange(compare.key, compare.rangeEnd);
  const operator = COMPARISONS[compare.result];
  const target = COMPARE_TARGETS[compare.target];
  if (operator === undefined || target === undefined)
    throw invalidArgument('unknown compare result or target');
  condition.is = operator;
  const [name, field] = target;
  if (name === 'value') {
    condition.value = encodeBinaryValue(compare.value);
    if (operator === '<' || operator === '>') condition.bytes = true;
  } else if (name === 'lease') condition.lease = compare.lease;
  else if (Number(compare[field]) < 0) {
    // No revision or version is negative, so the result is constant: substitute an always-true or always-false condition.
    condition.is = '<';
    condition.version = operator === '>' || operator === '!=' ? Number.MAX_SAFE_INTEGER : 0;
  } else condition[name] = clampToStoreRange(compare[field]);
  return condition;
}

/** The keys that a list of operations may write, as byte strings, so that `<` compares them in byte order. */
interface WriteSet {
  readonly puts: ReadonlySet<string>;
  readonly deletions: readonly (readonly [from: string, end: string])[];
}

/**
 * Rejects operations that would write a key twice, following etcd's rules. Only one branch of a nested transaction
 * runs, so both may write the same key. A key that a nested transaction deletes may be put by an earlier nested
 * transaction, but not by a later one. Deletions without an upper bound are not checked.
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

/** The result of a `txn`, top-level or nested. */
export interface TxnResult {
  readonly succeeded: boolean;
  readonly results: readonly object[];
}

/** Maps a Range and the result of its operation to the keys that it read. If it throws, the call fails. */
export type ResultOfRange = (range: RangeRequest, result: object) => QueryReply;

/** `header` has the revision after the transaction. `outlines` is for one that writes. */
export function txnResponse(
  request: TxnRequest,
  result: TxnResult,
  header: ResponseHeader,
  converter: EntryConverter,
  resultOfRange: ResultOfRange = (_, result) => result as QueryReply,
  outlines?: WrittenOutlines,
): TxnResponse {
  // Each operation has its own header. Those before the first write carry the previous revision.
  const headerBeforeWrites = { ...header };
  let currentHeader: ResponseHeader = headerBeforeWrites;
  const markWritten = () => {
    if (currentHeader === headerBeforeWrites) headerBeforeWrites.revision -= 1;
    currentHeader = header;
    return header;
  };
  const branchResponse = (txn: TxnRequest, { succeeded, results }: TxnResult): TxnResponse => {
    const ops = succeeded ? txn.success : txn.failure;
    const responses = ops.map((op, index) => responseOf(op, results[index] as object));
    return { header: currentHeader, succeeded, responses };
  };
  const responseOf = (op: RequestOp, opResult: object): ResponseOp => {
    if (op.requestRange !== null) {
      const read = resultOfRange(op.requestRange, opResult);
      const reply =
        outlines !== undefined && isRangeReply(read) ? outlines.correctRange(op.requestRange, read) : read;
      return { responseRange: rangeResponse(currentHeader, reply, converter) };
    }
    if (op.requestPut !== null) {
      outlines?.notePut(op.requestPut);
      return { responsePut: putResponse(markWritten(), op.requestPut, opResult as ReplyOf<'set'>) };
    }
    if (op.requestTxn !== null) return { responseTxn: branchResponse(op.requestTxn, opResult as TxnResult) };
    const deletion = opResult as ReplyOf<'remove'>;
    const deleteHeader = deletion.removed > 0 ? markWritten() : currentHeader;
    const shown = outlines?.correctDeletion(op.requestDeleteRange as DeleteRangeRequest, deletion);
    return { responseDeleteRange: deleteResponse(deleteHeader, shown ?? deletion, converter) };
  };
  return branchResponse(request, result);
}
