import { type KeyRange, rangeOf } from '../../src/kv/key-range.ts';
import { listByKey, MAX_PAGE_BYTES } from '../../src/kv/list.ts';
import { get } from '../../src/kv/replies.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import {
  type Condition,
  isSingleWrite,
  type KeyOp,
  operationsOf,
  type SingleOp,
  type TxnBranches,
} from '../../src/wire/key-ops.ts';
import { MAX_RANGE_KEYS } from '../../src/wire/limits.ts';
import type { RequestOf } from '../../src/wire/ops.ts';
import type { LoggedViolation } from '../../src/wire/policy-ops.ts';
import { type ApplyResult, type Rejection, rejection } from '../../src/wire/rejection.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import { isRangeRemoval, keepsValue, prepareQuotaCheck, removeAll, writeKey } from './key-writes.ts';
import { rangeInTransaction } from './ranges.ts';
import { ResultBudget, type ResultTerms } from './result-budget.ts';
import type { Store } from './store.ts';
import { evaluateConditions } from './transaction-conditions.ts';
import { violationsByOperation } from './violations.ts';
import { type Work, WorkMeter } from './work.ts';

/** An operation takes about as long as visiting this many keys. */
const KEY_VISITS_PER_OPERATION = 8;
/** A `set` with `keep` rehashes the stored value, which costs about this many times as much as comparing it. */
const HASH_TO_COMPARE_COST_RATIO = 8;

type OpResult = ReplyOf<'txn'>['results'][number];

/** What all operations of a transaction share, including those of inner transactions. */
interface Context {
  readonly store: Store;
  readonly login: number | undefined;
  readonly meter: WorkMeter;
  readonly budget: ResultBudget;
  readonly violations: ReadonlyMap<object, readonly LoggedViolation[]> | undefined;
}

/** The branch that a transaction will run, once its conditions are evaluated. */
interface TxnPlan {
  readonly op: 'plan';
  /** Whether all conditions held, so that the operations are those of `then`. */
  readonly succeeded: boolean;
  readonly ops: readonly (SingleOp | TxnPlan)[];
}

/**
 * Runs `then` if all conditions hold, and `else` otherwise. Each operation sees the effects of those before it, and all
 * writes share one revision. Everything is rolled back if an operation fails, the results exceed the reply size limit,
 * or the work limit or a quota is exceeded. A dry run is always rolled back.
 */
export function* transact(
  store: Store,
  request: RequestOf<'txn'> & ResultTerms & { readonly by?: number },
): Work<ApplyResult<ReplyOf<'txn'>>> {
  const tooManyKeysRejection = checkRangeKeyLimit(store, request);
  if (tooManyKeysRejection !== undefined) return tooManyKeysRejection;
  const { lastId } = store.leases;
  const checkQuota = prepareQuotaCheck(store, request.by);
  const meter = new WorkMeter(store.level >= FEATURE_LEVEL.boundedTransactions);
  const violations = violationsByOperation(request);
  const context = { store, login: request.by, meter, budget: new ResultBudget(request), violations };
  const plan = yield* planTransaction(context, request);
  if ('code' in plan) return plan;
  const results = yield* executePlan(context, plan);
  const outcome = 'code' in results ? results : (checkQuota?.() ?? results);
  if ('code' in outcome) {
    yield* rollBack(store, lastId);
    return outcome;
  }
  if (request.dryRun) yield* rollBack(store, lastId);
  const rev = store.hasChanged ? yield* store.commitInSteps() : store.rev;
  return { ok: true, rev, succeeded: plan.succeeded, results: outcome };
}

/** Whether a transaction sorts, compares or hashes stored values, which can take long even with few keys. */
export function processesValues(txn: TxnBranches): boolean {
  const hasValueRange = ({ if: conditions = [] }: TxnBranches) =>
    conditions.some(({ to, value, bytes }) => bytes || (to !== undefined && value !== undefined));
  const processesValue = (op: KeyOp): boolean => {
    if (op.op === 'txn') return hasValueRange(op);
    if (op.op === 'range') return op.by === 'value';
    return isSingleWrite(op) && keepsValue(op);
  };
  return hasValueRange(txn) || operationsOf(txn).some(processesValue);
}

/** The ranges that a transaction reads or tests, in either branch. */
export function rangesIn(txn: TxnBranches): KeyRange[] {
  const ranges: KeyRange[] = [];
  const addConditionRanges = (conditions: readonly Condition[] = []) => {
    for (const condition of conditions) if (condition.to !== undefined) ranges.push(rangeOf(condition));
  };
  addConditionRanges(txn.if);
  for (const op of operationsOf(txn)) {
    if (op.op === 'txn') addConditionRanges(op.if);
    else if (op.op === 'range' && op.to !== undefined) ranges.push(rangeOf(op));
  }
  return ranges;
}

function checkRangeKeyLimit(store: Store, txn: TxnBranches): Rejection | undefined {
  const limit = MAX_RANGE_KEYS;
  let keysLeft = limit;
  for (const range of rangesIn(txn)) {
    keysLeft -= store.count(range);
    if (keysLeft < 0) return rejection('TOO_LARGE', 'tooManyKeysInRanges', { limit }, { limit });
  }
  return undefined;
}

/** `lastId` is the last lease id from before the transaction. */
function* rollBack(store: Store, lastId: number): Work<void> {
  while (store.rollback(THRESHOLDS.removalsPerStep) > 0) yield;
  store.leases.rollBackTo(lastId);
}

/** Evaluates all conditions up front, so that nested transactions also see the state before the first write. */
function* planTransaction(context: Context, txn: TxnBranches): Work<TxnPlan | Rejection> {
  const { if: conditions, then, else: elseOps = [] } = txn;
  const succeeded =
    conditions === undefined || (yield* evaluateConditions(context.store, conditions, context.meter));
  if (typeof succeeded !== 'boolean') return succeeded;
  const branch = succeeded ? then : elseOps;
  if (branch.every(isSingle)) return { op: 'plan', succeeded, ops: branch };
  const ops: (SingleOp | TxnPlan)[] = [];
  for (const op of branch) {
    const planned = op.op === 'txn' ? yield* planTransaction(context, op) : op;
    if ('code' in planned) return planned;
    ops.push(planned);
  }
  return { op: 'plan', succeeded, ops };
}

function isSingle(op: KeyOp): op is SingleOp {
  return op.op !== 'txn';
}

/** Returns the results of the operations, or the rejection of the first that fails. */
function* executePlan(context: Context, { ops }: TxnPlan): Work<OpResult[] | Rejection> {
  const results: OpResult[] = [];
  const { budget } = context;
  for (const [index, op] of ops.entries()) {
    let result: OpResult;
    if (op.op === 'plan') {
      const nestedResults = yield* executePlan(context, op);
      if ('code' in nestedResults) return withOperationIndex(nestedResults, index);
      result = { succeeded: op.succeeded, results: nestedResults };
      budget.chargeNested(op.succeeded, nestedResults.length);
    } else {
      const applied = yield* applyOperation(context, op);
      if (!applied.ok) return withOperationIndex(applied, index);
      const { ok, rev, ...fields } = applied;
      result = fields;
      budget.charge(fields);
    }
    if (budget.bytesLeft < 0) {
      const facts = { index, limit: budget.maxBytes };
      return rejection('TOO_LARGE', 'resultsTooLarge', facts, facts);
    }
    results.push(result);
    if (context.meter.endsStep(KEY_VISITS_PER_OPERATION)) yield;
  }
  return results;
}

function withOperationIndex(rejected: Rejection, index: number): Rejection {
  return { ...rejected, details: { ...rejected.details, index } };
}

function* applyOperation(context: Context, op: SingleOp): Work<ApplyResult> {
  const { store, login, meter, budget, violations } = context;
  switch (op.op) {
    case 'get':
      return get(store, op.key);
    case 'list':
      return listByKey(store, op, Math.min(budget.bytesLeft, MAX_PAGE_BYTES));
    case 'range':
      return yield* rangeInTransaction(store, op, budget.pageLimit, meter);
    default: {
      if (op.op === 'remove' && isRangeRemoval(op)) return yield* removeAll(store, op, budget);
      const applied = writeKey(store, op, login, violations?.get(op));
      if (!applied.ok || !keepsValue(op)) return applied;
      const characters = HASH_TO_COMPARE_COST_RATIO * (store.get(op.key ?? '')?.value.length ?? 0);
      if (meter.endsStep(0, characters)) yield;
      return meter.chargeCharacters(characters) ?? applied;
    }
  }
}
