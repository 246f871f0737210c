import { isDataUrl, valueFor } from '../../wire/binary-value.ts';
import { type Comparison, type Condition, type KeyOp, operationsOf } from '../../wire/key-ops.ts';
import { LIMITS } from '../../wire/limits.ts';
import type { RequestOf } from '../../wire/ops.ts';
import { invalid } from './errors.ts';
import {
  deleteResponse,
  putResponse,
  type RangeResult,
  type RemoveResult,
  rangeFrom,
  rangeResponse,
  removeFrom,
  type SetResult,
  setFrom,
  type Writable,
} from './key-ops.ts';
import { rangeOf, withinStore } from './ranges.ts';
import type { Compare, RequestOp, ResponseHeader, ResponseOp, TxnRequest, TxnResponse } from './schema.ts';

/** The most operations of a transaction with all inner ones. etcd limits only each list of them. */
const MOST_OPERATIONS = 1_024;

/**
 * A Txn as a transaction of the line protocol. First it makes the checks of etcd that need no look at the keys: most of all,
 * no way through the transaction may write a key twice.
 */
export function txnFrom(request: TxnRequest): RequestOf<'txn'> {
  const txn = branchesFrom(request, LIMITS.operations);
  if (operationsOf(txn).length > MOST_OPERATIONS) throw tooMany();
  writesOf(request.success);
  writesOf(request.failure);
  return txn;
}

const tooMany = () => invalid('etcdserver: too many operations in txn request');

/** `most`: the operations that a list may have. Inner transactions may have fewer. */
function branchesFrom({ compare, success, failure }: TxnRequest, most: number): RequestOf<'txn'> {
  const left = most - Math.max(compare.length, success.length, failure.length);
  if (left < 0) throw tooMany();
  const conditions = compare.map(conditionFrom);
  return {
    op: 'txn',
    ...(conditions.length > 0 && { if: conditions }),
    // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
    then: success.map(op => opFrom(op, left)),
    ...(failure.length > 0 && { else: failure.map(op => opFrom(op, left)) }),
  };
}

function opFrom(
  { requestRange, requestPut, requestDeleteRange, requestTxn }: RequestOp,
  left: number,
): KeyOp {
  if (requestPut !== null) return setFrom(requestPut);
  if (requestDeleteRange !== null) return removeFrom(requestDeleteRange);
  if (requestTxn !== null) return branchesFrom(requestTxn, left);
  // etcd has no better words for an operation that is not there.
  if (requestRange === null) throw invalid('etcdserver: key not found');
  if (requestRange.revision !== 0)
    throw invalid('raftline reads earlier revisions only outside of a transaction: send the Range by itself');
  return rangeFrom(requestRange);
}

/** The comparisons by their numbers in etcd. */
const COMPARISONS: readonly (Comparison | undefined)[] = ['=', '>', '<', '!='];
/** What is compared, by its number in etcd: the name in a condition, and the field that has the operand. */
const TARGETS = [
  ['version', 'version'],
  ['create', 'createRevision'],
  ['mod', 'modRevision'],
  ['value', 'value'],
  ['lease', 'lease'],
] as const;

function conditionFrom(compare: Compare): Condition {
  // Filled step by step. A literal with `...range` and a computed name is a slow object, and every later look at it takes longer.
  const condition: Writable<Condition> = rangeOf(compare.key, compare.rangeEnd);
  const is = COMPARISONS[compare.result];
  const target = TARGETS[compare.target];
  if (is === undefined || target === undefined) throw invalid('raftline does not know this comparison');
  condition.is = is;
  const [name, field] = target;
  if (name === 'value') {
    condition.value = valueFor(compare.value);
    if ((is === '<' || is === '>') && isDataUrl(condition.value))
      throw invalid('raftline compares the order of values only with text; = and != take any bytes');
  } else if (Number(compare[field]) < 0) {
    // No number in the store is negative, so the comparison holds for all keys or for none.
    condition.is = '<';
    condition.version = is === '>' || is === '!=' ? Number.MAX_SAFE_INTEGER : 0;
  } else if (name === 'lease') condition.lease = compare.lease;
  else condition[name] = withinStore(compare[field]);
  return condition;
}

/** What a list of operations may write. Keys are byte strings, whose order `<` gives. */
interface Writes {
  readonly puts: ReadonlySet<string>;
  readonly deletions: readonly (readonly [from: string, end: string])[];
}

/**
 * Refuses operations that would write a key twice, as etcd does. Only one branch of an inner transaction is carried out, so
 * both may write the same key. What an inner transaction deletes, a later one may not write, while an earlier one may; and
 * etcd does not look at deletions without an end.
 */
function writesOf(ops: readonly RequestOp[]): Writes {
  const puts = new Set<string>();
  const deletions: (readonly [from: string, end: string])[] = [];
  for (const { requestDeleteRange: deletion } of ops) {
    if (deletion === null) continue;
    const from = deletion.key.toString('latin1');
    deletions.push([from, deletion.rangeEnd.toString('latin1') || `${from}\0`]);
  }
  const add = (keys: Iterable<string>) => {
    for (const key of keys) {
      if (puts.has(key) || deletions.some(([from, end]) => from <= key && key < end))
        throw invalid('etcdserver: duplicate key given in txn request');
    }
    for (const key of keys) puts.add(key);
  };
  for (const { requestTxn } of ops) {
    if (requestTxn === null) continue;
    const branches = [writesOf(requestTxn.success), writesOf(requestTxn.failure)];
    add(new Set(branches.flatMap(branch => [...branch.puts])));
    deletions.push(...branches.flatMap(branch => branch.deletions));
  }
  for (const { requestPut } of ops) if (requestPut !== null) add([requestPut.key.toString('latin1')]);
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
  const before = { ...header };
  let present: ResponseHeader = before;
  const changed = () => {
    if (present === before) before.revision -= 1;
    present = header;
    return header;
  };
  const branchOf = ({ success, failure }: TxnRequest, { succeeded, results }: TxnResult): TxnResponse => {
    const ops = succeeded ? success : failure;
    const responses = ops.map((op, at) => responseOf(op, results[at] as object));
    return { header: present, succeeded, responses };
  };
  const responseOf = (op: RequestOp, own: object): ResponseOp => {
    if (op.requestRange !== null) return { responseRange: rangeResponse(present, own as RangeResult) };
    if (op.requestPut !== null)
      return { responsePut: putResponse(changed(), op.requestPut, own as SetResult) };
    if (op.requestTxn !== null) return { responseTxn: branchOf(op.requestTxn, own as TxnResult) };
    const deletion = own as RemoveResult;
    return { responseDeleteRange: deleteResponse(deletion.removed > 0 ? changed() : present, deletion) };
  };
  return branchOf(request, result);
}
