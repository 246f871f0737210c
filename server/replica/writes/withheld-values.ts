/*
 * A write that violates a schema is still logged: its conditions are evaluated first, another branch may run, and its
 * session retains the error. The leader leaves out the values that may be secret and can never be stored.
 */
import { storesValue, valueWritesOf } from '../../../config/schema/write-validation.ts';
import { isSingleWrite, type KeyOp, operationsOf } from '../../../src/wire/key-ops.ts';
import { computesValue, type ValueWrite, valueFieldOf, type WriteRequest } from '../../../src/wire/ops.ts';
import type { Command } from '../../state/command-levels.ts';
import { isRetryOfCompleteWrite } from '../../state/commands.ts';
import type { Store } from '../../state/store.ts';
import { type Findings, withoutValues } from '../../state/violations.ts';

type Operation = KeyOp | WriteRequest;

/** For a write that ends at its permission check or its session, so that no client sees this placeholder. */
export const NOT_VALIDATED: Findings = {
  violations: [{ key: '', prefix: '', rule: 'limit', reason: 'was not validated' }],
};

/** The fields that the leader adds to a validated write: its findings, and the operations without their secrets. */
export function withheldFields(
  store: Store,
  write: WriteRequest,
  found: Findings | undefined,
  command: () => Command,
): object | undefined {
  const { policies, sessions } = store;
  const { session: id = 0, seq = 0 } = write;
  const session = sessions.get(id);
  // Validation may find nothing in the retry of a rejected write, since a retry changes no document.
  const isRetry = session !== undefined && (seq <= session.floor || session.resultOf(seq) !== undefined);
  const findings = isRetry ? NOT_VALIDATED : found;
  if (findings === undefined) return found;
  const secrets = new Set<object>(
    neverStored(write, findings).filter(
      op => valueFieldOf(op.op) !== undefined && policies.mayBeSecret(op.key),
    ),
  );
  // The log has had the values of such a write before, and the session knows it by them.
  if (secrets.size === 0 || (isRetry && isRetryOfCompleteWrite(store, command()))) return found;
  return { ...findings, ...withoutValues(write, op => secrets.has(op)), withheld: true };
}

/** The operations whose values have no effect: those in a branch that is certain to fail if it runs. */
export function neverStored(
  write: WriteRequest,
  { violations = [], documentViolation }: Findings,
): ValueWrite[] {
  const writes = valueWritesOf(write);
  if (documentViolation !== undefined || violations.some(({ index }) => index === undefined))
    return [...writes];
  const invalid = new Set<Operation | undefined>(
    violations.filter(({ from }) => from === undefined).map(({ index = 0 }) => writes[index]),
  );
  const readKeys = new Set((write.op === 'txn' ? operationsOf(write) : []).flatMap(keysReadBy));
  const unstored: ValueWrite[] = [];
  function visit(branch: readonly Operation[], isDoomed: boolean, isUnreachable: boolean): void {
    const fails = isDoomed || branch.some(op => invalid.has(op));
    let hasFailed = isUnreachable;
    for (const op of branch) {
      hasFailed ||= invalid.has(op);
      // A value that is written before the failure, and then read, decides which error the write gets.
      if (storesValue(op) && (hasFailed || (fails && !readKeys.has(op.key)))) unstored.push(op);
      if (op.op === 'txn') for (const ops of [op.then, op.else ?? []]) visit(ops, fails, hasFailed);
    }
  }
  visit([write], false, false);
  return unstored;
}

/** The keys whose values, as earlier operations left them, can make an operation fail. */
function keysReadBy(op: KeyOp): (string | undefined)[] {
  if (!isSingleWrite(op)) return [];
  const compared = (op.if ?? []).filter(({ value }) => value !== undefined).map(({ key }) => key ?? op.key);
  return computesValue(op) ? [op.key, ...compared] : compared;
}
