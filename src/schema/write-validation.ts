/*
 * Validates writes against the schemas of their policies. Only the leader does this. It records the violations in the
 * log entry, and the state machine rejects the operations that they name. Replicated state thus depends on the log
 * alone, and not on the version of the validator.
 */
import { jsonBytesOf } from '../wire/json.ts';
import { type KeyOp, operationsOf } from '../wire/key-ops.ts';
import { type ValueWrite, type WriteRequest, writesValue } from '../wire/ops.ts';
import type { LoggedViolation, Violation } from '../wire/policy-ops.ts';
import { truncateText } from '../wire/text.ts';
import { invalidIntegers } from './counters.ts';
import { SchemaError } from './dialect.ts';
import { KeySchema, type Validation } from './key-schema.ts';
import type { BrokenRule } from './value-rule.ts';

export interface SchemaPolicy {
  readonly prefix: string;
  readonly schema?: string;
}

/** Returns the policies with a schema that apply to a key. */
export type SchemaLookup = (key: string) => readonly SchemaPolicy[];

/** Later writes wait for the validation of a request. This much work takes up to two seconds. */
export const MAX_WORK_PER_REQUEST = 20_000_000;
/** Bounds what validation adds to a log entry. Beyond this, one violation rejects the whole write. */
const MAX_LOGGED_VIOLATION_BYTES = 1_048_576;

/** A policy object is replaced whenever the policy changes. */
const parsedSchemas = new WeakMap<SchemaPolicy, KeySchema>();

function storesValue(op: KeyOp | WriteRequest): op is ValueWrite {
  return op.op === 'set' ? (op.keep ?? 'lease') === 'lease' : writesValue(op);
}

/** The operations of a write that store a new value. A violation names one by its position in this list. */
export function valueWritesOf(write: WriteRequest): readonly ValueWrite[] {
  return (write.op === 'txn' ? operationsOf(write) : [write]).filter(storesValue);
}

/** Like `valueWritesOf`, with the branch of each operation. A nested branch fails with the one around it. */
function* withBranches(
  ops: readonly (KeyOp | WriteRequest)[],
  hasFailed = false,
): Generator<[ValueWrite, { hasFailed: boolean }]> {
  const branch = { hasFailed };
  for (const op of ops) {
    if (storesValue(op)) yield [op, branch];
    if (op.op !== 'txn') continue;
    yield* withBranches(op.then, branch.hasFailed);
    yield* withBranches(op.else ?? [], branch.hasFailed);
  }
}

/** A write ends at the first operation that fails, so the rest of that branch is neither validated nor logged. */
export function* findViolations(lookUp: SchemaLookup, write: WriteRequest): Validation<LoggedViolation[]> {
  const violations: LoggedViolation[] = [];
  const budget = { workLeft: MAX_WORK_PER_REQUEST };
  let bytes = 0;
  let index = 0;
  for (const [op, branch] of withBranches([write])) {
    for (const policy of lookUp(op.key)) {
      if (branch.hasFailed) break;
      const found: LoggedViolation[] | undefined = yield* within(budget, checkWrite(policy, op));
      for (const violation of found ?? []) {
        violations.push({ ...violation, index });
        bytes += jsonBytesOf(violation);
        branch.hasFailed ||= violation.from === undefined;
      }
      if (found === undefined || bytes > MAX_LOGGED_VIOLATION_BYTES) {
        const reason = 'is part of a request that is too large to be validated';
        const [first = { key: op.key, prefix: policy.prefix, rule: 'limit', reason }] = violations.filter(
          ({ from }) => from === undefined,
        );
        const { index: _, ...ofWholeWrite } = first as LoggedViolation;
        return [ofWholeWrite];
      }
    }
    index += 1;
  }
  return violations;
}

/** Runs a validation until it has used up a budget. Returns undefined if it did not finish. */
export function* within<Result>(
  budget: { workLeft: number },
  validation: Validation<Result>,
): Validation<Result | undefined> {
  for (let step = validation.next(); ; step = validation.next()) {
    if (step.done) return step.value;
    budget.workLeft -= step.value;
    if (budget.workLeft < 0) return undefined;
    yield step.value;
  }
}

/** Returns at most one violation. */
export function checkValue(policy: SchemaPolicy, key: string, value: string): Validation<Violation[]> {
  return checkKey(policy, key, function* (schema, path) {
    const broken = yield* schema.check(path, value);
    return broken === undefined ? [] : [broken];
  });
}

function checkWrite(policy: SchemaPolicy, op: ValueWrite): Validation<LoggedViolation[]> {
  switch (op.op) {
    case 'set':
      return checkValue(policy, op.key, op.value);
    case 'add':
      // The sum is known only when the write is applied, so its violations are ranges of sums.
      return checkKey(policy, op.key, invalidIntegers);
  }
}

function* checkKey<Broken extends BrokenRule>(
  policy: SchemaPolicy,
  key: string,
  check: (schema: KeySchema, path: string) => Validation<readonly Broken[]>,
): Validation<Violation[]> {
  const { prefix, schema: text = '{}' } = policy;
  try {
    const schema = parsedSchemas.get(policy) ?? new KeySchema(text);
    parsedSchemas.set(policy, schema);
    // Under the prefix `/app`, the key `/app/db` has the path `db`.
    const path = key.slice(prefix.length).replace(prefix.endsWith('/') ? '' : /^\//, '');
    return (yield* check(schema, path)).map(broken => ({ key, prefix, ...broken }));
  } catch (error) {
    // No value may stop a node. For example, Ajv throws when it compares objects that have a member "valueOf".
    if (!(error instanceof SchemaError))
      return [{ key, prefix, rule: 'limit', reason: 'cannot be validated' }];
    // A node with another version of the validator accepted this schema.
    return [
      { key, prefix, rule: 'schema', reason: `has a schema that this node cannot use (${error.message})` },
    ];
  }
}

/** Returns why a schema cannot be enforced; undefined if it can. */
export function* checkSchema(text: string): Validation<string | undefined> {
  try {
    yield* new KeySchema(text).compileAll();
    return undefined;
  } catch (error) {
    if (error instanceof SchemaError) return error.message;
    return `it is malformed, or nested too deeply (${truncateText(String(error))})`;
  }
}
