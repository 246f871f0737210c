import { valueWritesOf } from '../schema/write-validation.ts';
import type { WriteRequest } from '../wire/ops.ts';
import type { LoggedViolation } from '../wire/policy-ops.ts';
import { type Rejection, rejection } from '../wire/rejection.ts';

/** A write as the leader logs it, with the schema violations that it has found. */
export type ValidatedWrite = WriteRequest & { readonly violations?: readonly LoggedViolation[] };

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
  if (violation === undefined) return undefined;
  const { key, prefix, rule, reason } = violation;
  return rejection(
    'BAD_REQUEST',
    'schemaViolation',
    { key, prefix, rule, reason },
    { field: 'value', key, rule },
  );
}
