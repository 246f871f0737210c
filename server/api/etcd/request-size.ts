import { RaftlineError } from '../../../src/wire/errors.ts';
import type { TxnBranches } from '../../../src/wire/key-ops.ts';
import { LIMITS, MAX_ETCD_WRITE_BYTES } from '../../../src/wire/limits.ts';
import type { Request } from '../../../src/wire/ops.ts';
import { checkRequest } from '../../../src/wire/request.ts';
import type { ListingQuery } from '../../state/ranges.ts';
import { isReadTxn } from '../../state/read-transaction.ts';
import type { Call } from './call.ts';
import { etcdErrorOf } from './errors.ts';

/** Each transaction takes two levels of JSON, and the innermost operation with its conditions takes three. */
const MAX_ORDINARY_TXN_DEPTH = Math.floor((LIMITS.nesting - 3) / 2);

/**
 * Validates a request. etcd allows larger writes than raftline's ordinary limits, so such a write gets the field
 * `large`, which raises them. Other writes do not get it, because low feature levels reject that field.
 */
export function checkEtcdRequest(request: Request, call: Call, stage: number): void {
  const fields: Record<string, unknown> = request;
  if (isReadTxn(request)) {
    checkReads(request, stage);
    return;
  }
  if (request.op === 'range') {
    checkRange(request, stage);
    return;
  }
  if (request.op === 'txn' && depthOf(request) > MAX_ORDINARY_TXN_DEPTH) fields.large = true;
  else {
    try {
      checkRequest(fields, stage);
      return;
    } catch (error) {
      const isTooLarge = error instanceof RaftlineError && error.failure.code === 'TOO_LARGE';
      if (!isTooLarge || (request.op !== 'set' && request.op !== 'txn')) throw error;
      fields.large = true;
    }
  }
  if ((call.requestBytes ?? 0) > MAX_ETCD_WRITE_BYTES) throw etcdErrorOf('TOO_LARGE');
  checkRequest(fields, stage);
}

/** A read-only transaction is not written to the log, so its size is not limited. Each read is validated on its own. */
function checkReads({ if: conditions = [], then, else: elseOps = [] }: TxnBranches, stage: number): void {
  for (const { key, to } of conditions)
    checkRequest(to === undefined ? { op: 'get', key } : { op: 'range', key, to }, stage);
  for (const op of [...then, ...elseOps]) {
    if (op.op === 'txn') checkReads(op, stage);
    else if (op.op === 'range') checkRange(op, stage);
    else checkRequest(op, stage);
  }
}

function checkRange({ hidesOutlines: _, ...fields }: ListingQuery, stage: number): void {
  checkRequest(fields, stage);
}

function depthOf({ then, else: elseOps = [] }: TxnBranches): number {
  let depth = 0;
  for (const ops of [then, elseOps])
    for (const op of ops) if (op.op === 'txn') depth = Math.max(depth, depthOf(op));
  return depth + 1;
}
