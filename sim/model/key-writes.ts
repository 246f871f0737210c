import type { LeaseId } from '../../src/wire/fields.ts';
import type { KeyOp, SingleOp, TxnBranches } from '../../src/wire/key-ops.ts';
import { checkConditions, holdsForAll } from './conditions.ts';
import type { KeyState, VersionedKeys } from './keys.ts';
import { filtered, firstPage, MAX_PAYLOAD_BYTES, readKeys } from './reads.ts';
import { atIndex, type Fields, Rejection } from './replies.ts';
import type { ResultSizes } from './result-sizes.ts';
import { checkRangeSizes, DECODED_CHARACTER_COST, type WorkBudget } from './work.ts';

type OpOf<Name extends KeyOp['op']> = Extract<KeyOp, { op: Name }>;

/** The work charged per character of a value that a `set` with `keep` preserves. */
const KEPT_VALUE_COST = 8;
/** The work charged per key of a range read that neither filters nor sorts. */
const COUNTED_KEY_COST = 1 / 16;

export interface WriteContext {
  readonly keys: VersionedKeys;
  /** The id of the user who will own the written keys. */
  readonly owner: number | undefined;
  readonly work: WorkBudget;
  readonly sizes: ResultSizes;
  readonly hasLease: (id: LeaseId) => boolean;
  readonly checkValue: (op: OpOf<'set' | 'add'>, value: string) => void;
  readonly grant: (ttl: number) => LeaseId;
}

/** The chosen branch of a transaction. All branches, nested ones included, are chosen before the first write. */
interface Plan {
  readonly op: 'plan';
  readonly succeeded: boolean;
  readonly steps: readonly (SingleOp | Plan)[];
}

/** Executes an operation on keys, and returns its result. The caller commits its writes or rolls them back. */
export function execute(context: WriteContext, op: KeyOp | Plan, maxBytes = context.sizes.limit): Fields {
  const { keys } = context;
  switch (op.op) {
    case 'get':
    case 'list':
      return readKeys(keys, op, keys.rev + 1, Math.min(maxBytes, MAX_PAYLOAD_BYTES));
    case 'range':
      chargeRange(context, op);
      // A range read in a transaction is never truncated: if the result is too large, the transaction fails.
      return readKeys(keys, op, keys.rev + 1, Number.POSITIVE_INFINITY);
    case 'set':
      return set(context, op);
    case 'add':
      return add(context, op);
    case 'remove':
      return remove(context, op, maxBytes);
    case 'txn':
      checkRangeSizes(keys, op);
      return transact(context, plan(context, op), maxBytes);
    case 'plan':
      return transact(context, op, maxBytes);
  }
}

function chargeRange({ keys, work }: WriteContext, op: OpOf<'range'>): void {
  const { by = 'key', only, minMod, maxMod, minCreate, maxCreate } = op;
  const entries = keys.select(op);
  if (only === 'count' || (by === 'key' && (minMod ?? maxMod ?? minCreate ?? maxCreate) === undefined)) {
    work.charge('keys', entries.length * COUNTED_KEY_COST);
    return;
  }
  work.charge('keys', entries.length);
  if (by === 'value')
    for (const { value } of filtered(entries, op))
      work.charge('characters', (value?.length ?? 0) * (op.bytes ? DECODED_CHARACTER_COST : 1));
}

function set({ keys, owner, work, hasLease, grant, checkValue }: WriteContext, op: OpOf<'set'>): Fields {
  const { key, keep, lease } = op;
  checkConditions(keys, op.if, key);
  if (keep === undefined || keep === 'lease') checkValue(op, op.value);
  if (lease !== undefined && !hasLease(lease)) throw new Rejection('LEASE_NOT_FOUND', { lease });
  const before = keys.get(key);
  if (keep !== undefined && before.value === null) throw new Rejection('KEY_NOT_FOUND', { key });
  const keptValue = keep === 'value' || keep === 'both' ? before.value : null;
  work.charge('characters', KEPT_VALUE_COST * (keptValue?.length ?? 0));
  const { mod } = keys.put(
    key,
    keptValue ?? op.value,
    keep === 'lease' || keep === 'both' ? before.lease : op.ttl === undefined ? lease : grant(op.ttl),
    owner,
  );
  return { mod, ...prevField(op, before) };
}

function add({ keys, owner, grant, checkValue }: WriteContext, op: OpOf<'add'>): Fields {
  const { key, by, ttl, window } = op;
  checkConditions(keys, op.if, key);
  const before = keys.get(key);
  const digits = before.value ?? '0';
  if (!/^(0|-?[1-9]\d{0,15})$/.test(digits) || !isSafeInteger(BigInt(digits)))
    throw new Rejection('BAD_REQUEST', { field: 'key', key });
  const sum = BigInt(digits) + BigInt(by);
  if (!isSafeInteger(sum)) throw new Rejection('TOO_LARGE', { field: 'by', key });
  checkValue(op, `${sum}`);
  let { lease } = before;
  if (before.value === null && ttl !== undefined) lease = grant(ttl);
  if (lease === undefined && window !== undefined) lease = grant(window);
  const { mod, value } = keys.put(key, `${sum}`, lease, owner);
  return { mod, value, ...prevField(op, before) };
}

function isSafeInteger(integer: bigint): boolean {
  return -(2n ** 53n) < integer && integer < 2n ** 53n;
}

function prevField({ prev }: { readonly prev?: boolean }, before: KeyState): Fields {
  return prev ? { prev: before.value === null ? null : before } : {};
}

function remove({ keys, sizes }: WriteContext, op: OpOf<'remove'>, maxBytes: number): Fields {
  checkConditions(keys, op.if, op.key);
  const entries = keys.select(op);
  if (op.prev && firstPage(entries, maxBytes, entry => sizes.ofEntry(entry)).length < entries.length)
    throw new Rejection('TOO_LARGE');
  for (const { key } of entries) keys.remove(key);
  return { removed: entries.length, ...(op.prev && entries.length > 0 && { entries }) };
}

function plan(context: WriteContext, txn: TxnBranches): Plan {
  const succeeded = (txn.if ?? []).every(condition => holdsForAll(context.keys, condition, context.work));
  const ops = succeeded ? txn.then : (txn.else ?? []);
  return { op: 'plan', succeeded, steps: ops.map(op => (op.op === 'txn' ? plan(context, op) : op)) };
}

function transact(context: WriteContext, { succeeded, steps }: Plan, maxBytes: number): Fields {
  const { sizes } = context;
  let remaining = maxBytes;
  const results = steps.map((op, index) =>
    atIndex(index, () => {
      const exemptedBefore = sizes.exempted;
      const result = execute(context, op, remaining);
      remaining -= sizes.ofResult(result);
      if (remaining < 0 && op.op !== 'plan') sizes.exemptLargeValue(result);
      remaining += sizes.exempted - exemptedBefore;
      if (remaining < 0) throw new Rejection('TOO_LARGE');
      return result;
    }),
  );
  return { succeeded, results };
}
