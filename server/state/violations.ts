import { rootKeyOf } from '../../config/document/paths.ts';
import { maySpanKeys } from '../../config/schema/policy-schemas.ts';
import { storesValue, valueWritesOf } from '../../config/schema/write-validation.ts';
import { enclosingRange, type KeyRange, rangeOf, rangesOverlap } from '../../src/kv/key-range.ts';
import { type KeyOp, operationsOf } from '../../src/wire/key-ops.ts';
import { prefixEnd } from '../../src/wire/key-order.ts';
import { OPS, valueFieldOf, type WriteRequest } from '../../src/wire/ops.ts';
import type { LoggedViolation, Violation } from '../../src/wire/policy-ops.ts';
import { type Rejection, rejection } from '../../src/wire/rejection.ts';
import type { Policies, Policy } from './policies.ts';

/** The schema violations that the leader has found in a write. They are stored in its log entry. */
export interface Findings {
  /** The rules that single keys break. Each rejects the write if its operation is executed. */
  readonly violations?: readonly LoggedViolation[];
  /** A rule that spans keys. The leader knows that the write would otherwise succeed, so this rejects it outright. */
  readonly documentViolation?: Violation;
}

export type ValidatedWrite = WriteRequest & Findings;

const NO_POLICIES: readonly Policy[] = [];

/** The policies whose schemas a write could violate, whichever branch it takes. */
export function schemasAffectedBy(write: WriteRequest, policies: Policies): readonly Policy[] {
  if (policies.size === 0) return NO_POLICIES;
  if (write.op === 'set' && write.keep === undefined) return policies.schemasOf(write.key);
  const affected = new Set<Policy>();
  // One range covers all removals, since a transaction can have too many to compare each with each policy.
  let removed: KeyRange | undefined;
  for (const op of write.op === 'txn' ? operationsOf(write) : [write]) {
    if (op.op === 'remove' && (op.key === undefined || op.to !== undefined))
      removed = enclosingRange(rangeOf(op), removed ?? rangeOf(op));
    else if (OPS[op.op].right === 'write' && 'key' in op)
      for (const policy of policies.schemasOf(op.key ?? ''))
        if (storesValue(op) || maySpanKeys(policy)) affected.add(policy);
  }
  if (removed !== undefined)
    for (const policy of policies.withSchemas())
      if (maySpanKeys(policy) && rangesOverlap(removed, documentRangeOf(policy))) affected.add(policy);
  return [...affected];
}

/** The range that a policy's schema can cover: for `/app/`, from the key `/app` to the end of the prefix. */
function documentRangeOf({ prefix }: Policy): KeyRange {
  return { from: rootKeyOf(prefix), to: prefixEnd(prefix) };
}

/** The violations of each operation in a transaction; undefined if there are none. */
export function violationsByOperation(
  write: ValidatedWrite,
): ReadonlyMap<object, readonly LoggedViolation[]> | undefined {
  const { violations } = write;
  if (violations === undefined) return undefined;
  const ops = valueWritesOf(write);
  const byOperation = new Map<object, LoggedViolation[]>();
  for (const violation of violations)
    for (const op of violation.index === undefined ? ops : ops.slice(violation.index, violation.index + 1))
      byOperation.set(op, [...(byOperation.get(op) ?? []), violation]);
  return byOperation;
}

/** Rejects an operation if one of its violations applies. `sum` is the result of an `add`. */
export function checkViolations(
  violations: readonly LoggedViolation[] | undefined,
  sum = 0,
): Rejection | undefined {
  const violation = violations?.find(({ from = sum, to = sum }) => from <= sum && sum <= to);
  return violation && rejectionFor(violation);
}

/** The fields that replace those of a write, so that some of its operations have an empty value. */
export function withoutValues(write: WriteRequest | KeyOp, isWithheld: (op: object) => boolean): object {
  const valueField = valueFieldOf(write.op);
  if (valueField !== undefined) return isWithheld(write) ? { [valueField]: '' } : {};
  if (write.op !== 'txn') return {};
  const emptied = (ops: readonly KeyOp[]) => ops.map(op => ({ ...op, ...withoutValues(op, isWithheld) }));
  return { then: emptied(write.then), ...(write.else && { else: emptied(write.else) }) };
}

export function rejectionFor({ key, prefix, rule, reason }: Violation): Rejection {
  return rejection(
    'BAD_REQUEST',
    'schemaViolation',
    { key, prefix, rule, reason },
    { field: 'value', key, rule },
  );
}
