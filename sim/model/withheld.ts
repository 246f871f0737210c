/* A leader empties the secrets in a write that it expects a schema to reject. The model then has only its verdict. */
import type { KeyOp } from '../../src/wire/key-ops.ts';
import type { WriteRequest } from '../../src/wire/ops.ts';
import type { LoggedViolation } from '../../src/wire/policy-ops.ts';
import { Rejection } from './replies.ts';

type Write = WriteRequest | KeyOp;
type ValueWrite = Extract<Write, { op: 'set' | 'add' }>;

export interface Withholding {
  readonly withheld?: true;
  readonly violations?: readonly LoggedViolation[];
}

/** The operations that store a value, in all branches. A logged violation names one by its position in this list. */
export function valueWritesIn(write: Write): ValueWrite[] {
  if (write.op === 'txn') return [...write.then, ...(write.else ?? [])].flatMap(valueWritesIn);
  if (write.op === 'set') return write.keep === undefined || write.keep === 'lease' ? [write] : [];
  return write.op === 'add' ? [write] : [];
}

/** Rejects an operation with an emptied value if the leader has found a violation in the real one. */
export function checkVerdict(write: Write & Withholding, op: ValueWrite): void {
  const position = valueWritesIn(write).indexOf(op);
  const violation = write.violations?.find(({ index = position }) => index === position);
  if (violation !== undefined) throw new Rejection('BAD_REQUEST', { key: violation.key });
}

/** What a write has in common with every entry that withholds some of its values. */
export function withoutAnyValue(write: WriteRequest): WriteRequest & Withholding {
  const emptied = (op: Write): Write => {
    if (op.op === 'set') return { ...op, value: '' };
    if (op.op !== 'txn') return op;
    return { ...op, then: op.then.map(emptied), ...(op.else && { else: op.else.map(emptied) }) } as Write;
  };
  return { ...emptied(write), withheld: true } as WriteRequest & Withholding;
}
