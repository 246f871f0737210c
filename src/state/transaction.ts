import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import { type Branches, type Condition, type KeyOp, operationsOf, type SingleOp } from '../wire/key-ops.ts';
import type { RequestOf } from '../wire/ops.ts';
import { type Applied, type Rejection, rejection } from '../wire/rejection.ts';
import { jsonBytesOf } from '../wire/text.ts';
import { allHold } from './conditions.ts';
import { add, excessOf, remove, removeAll, removesMany, set } from './key-changes.ts';
import { type KeyRange, rangeOf } from './key-range.ts';
import { get, list, PAGE_BYTES } from './queries.ts';
import { wholeRange } from './ranges.ts';
import type { Store, Work } from './store.ts';
import { WorkMeter } from './work.ts';

/** Keys that one step restores. */
const STRIDE = 256;

/**
 * The most keys in the ranges that a transaction reads or has conditions about, all together. Each node goes through them
 * while it applies the entry, and other changes wait.
 */
const MOST_READ = 1_048_576;

/** An operation takes about as long as visiting this many keys. */
const KEYS_PER_OPERATION = 8;
/** A value that a `set` keeps is hashed again, which takes about this many times as long as comparing it. */
const HASHING_COST = 8;

/** What all operations of a transaction share, including those of inner transactions. */
interface Context {
  readonly store: Store;
  readonly login: number | undefined;
  readonly meter: WorkMeter;
}

/** A transaction whose conditions are checked: what it will do. */
interface Decision {
  readonly op: 'decision';
  /** Whether all conditions held, so that the operations are those of `then`. */
  readonly succeeded: boolean;
  readonly ops: readonly (SingleOp | Decision)[];
}

/**
 * Carries out a transaction: the operations of `then` if all conditions hold, or else those of `else`. Each operation
 * sees what those before it changed, and all changes are one revision. If an operation fails, the results do not fit a
 * line, the work exceeds its bound, or the user then holds more than a role allows, everything is rolled back.
 */
export function* transact(store: Store, request: RequestOf<'txn'> & { readonly by?: number }): Work<Applied> {
  const crowded = tooManyKeys(store, request);
  if (crowded !== undefined) return crowded;
  const { last } = store.leases;
  const excess = excessOf(store, request.by);
  const meter = new WorkMeter(store.level >= FEATURE_LEVEL.boundedTransactions);
  const context = { store, login: request.by, meter };
  const decision = yield* decide(context, request);
  if ('code' in decision) return decision;
  const results = yield* carryOut(context, decision, PAGE_BYTES);
  const rejected = 'code' in results ? results : excess?.();
  if (rejected !== undefined) {
    yield* takeBack(store, last);
    return rejected;
  }
  const rev = store.hasChanged ? yield* store.commitInSteps() : store.rev;
  return { ok: true, rev, succeeded: decision.succeeded, results };
}

/** Whether a transaction sorts, compares or hashes stored values, which can take long even with few keys. */
export function processesValues(txn: Branches): boolean {
  const hasValueRange = ({ if: conditions = [] }: Branches) =>
    conditions.some(({ to, value }) => to !== undefined && value !== undefined);
  const processes = (op: KeyOp) =>
    op.op === 'txn' ? hasValueRange(op) : op.op === 'range' ? op.by === 'value' : keepsValue(op);
  return hasValueRange(txn) || operationsOf(txn).some(processes);
}

function keepsValue(op: SingleOp): boolean {
  return op.op === 'set' && (op.keep === 'value' || op.keep === 'both');
}

/** The ranges that a transaction reads or has conditions about, whatever the conditions say. */
export function rangesIn(txn: Branches): KeyRange[] {
  const found: KeyRange[] = [];
  const addAll = (conditions: readonly Condition[] = []) => {
    for (const condition of conditions) if (condition.to !== undefined) found.push(rangeOf(condition));
  };
  addAll(txn.if);
  for (const op of operationsOf(txn)) {
    if (op.op === 'txn') addAll(op.if);
    else if (op.op === 'range' && op.to !== undefined) found.push(rangeOf(op));
  }
  return found;
}

function tooManyKeys(store: Store, txn: Branches): Rejection | undefined {
  let left = MOST_READ;
  for (const range of rangesIn(txn)) {
    left -= store.count(range);
    if (left < 0)
      return rejection('TOO_LARGE', 'tooManyKeysInRanges', { limit: MOST_READ }, { limit: MOST_READ });
  }
  return undefined;
}

/** Undoes a transaction. `last` was the number of the last lease before it. */
function* takeBack(store: Store, last: number): Work<void> {
  while (store.rollback(STRIDE) > 0) yield;
  store.leases.takeBack(last);
}

/**
 * Checks the conditions of a transaction, and those of the inner transactions that it will carry out. So all of them see
 * the keys as they were before the first change.
 */
function* decide(
  context: Context,
  { if: conditions, then, else: others = [] }: Branches,
): Work<Decision | Rejection> {
  const succeeded = conditions === undefined || (yield* allHold(context.store, conditions, context.meter));
  if (typeof succeeded !== 'boolean') return succeeded;
  const chosen = succeeded ? then : others;
  if (chosen.every(isSingle)) return { op: 'decision', succeeded, ops: chosen };
  const ops: (SingleOp | Decision)[] = [];
  for (const op of chosen) {
    const decided = op.op === 'txn' ? yield* decide(context, op) : op;
    if ('code' in decided) return decided;
    ops.push(decided);
  }
  return { op: 'decision', succeeded, ops };
}

function isSingle(op: KeyOp): op is SingleOp {
  return op.op !== 'txn';
}

/** Carries out the operations in turn. Returns their results, or the rejection of the first that fails. */
function* carryOut(context: Context, { ops }: Decision, room: number): Work<readonly object[] | Rejection> {
  const results: object[] = [];
  let left = room;
  for (const [index, op] of ops.entries()) {
    let result: object;
    if (op.op === 'decision') {
      const inner = yield* carryOut(context, op, left);
      if ('code' in inner) return atOperation(inner, index);
      result = { succeeded: op.succeeded, results: inner };
    } else {
      const applied = yield* applyOperation(context, op, left);
      if (!applied.ok) return atOperation(applied, index);
      const { ok, rev, ...fields } = applied;
      result = fields;
    }
    left -= jsonBytesOf(result) + 1;
    if (left < 0) {
      const facts = { index, limit: PAGE_BYTES };
      return rejection('TOO_LARGE', 'resultsTooLarge', facts, facts);
    }
    results.push(result);
    if (context.meter.endsStep(KEYS_PER_OPERATION)) yield;
  }
  return results;
}

function atOperation(rejected: Rejection, index: number): Rejection {
  return { ...rejected, details: { ...rejected.details, index } };
}

function* applyOperation({ store, login, meter }: Context, op: SingleOp, room: number): Work<Applied> {
  switch (op.op) {
    case 'get':
      return get(store, op.key);
    case 'list':
      return list(store, op, room);
    case 'range':
      return yield* wholeRange(store, op, room, meter);
    case 'set': {
      const applied = set(store, op, login);
      if (!applied.ok || !keepsValue(op)) return applied;
      const characters = HASHING_COST * (store.get(op.key)?.value.length ?? 0);
      if (meter.endsStep(0, characters)) yield;
      return meter.chargeCharacters(characters) ?? applied;
    }
    case 'add':
      return add(store, op, login);
    case 'remove':
      return removesMany(op) ? yield* removeAll(store, op, room) : remove(store, op);
  }
}
