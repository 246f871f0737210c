/**
 * A transaction that only reads. It needs no log entry: a node serves it like any other read, from one revision of its
 * own store. So it works at every feature level, and its ranges may read past revisions.
 *
 * Adapters build it. It is not part of the protocol, whose validation rejects `isReadOnly`.
 */
import { get } from '../../src/kv/replies.ts';
import { type Failure, failure } from '../../src/wire/errors.ts';
import { operationsOf, type TxnBranches } from '../../src/wire/key-ops.ts';
import { MAX_LARGE_RESULT_CHARACTERS } from '../../src/wire/limits.ts';
import type { Request, RequestOf } from '../../src/wire/ops.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import { failed, type Outcome } from '../../src/wire/reply.ts';
import { authorizeRange, KEYS_COUNTED_PER_VISIT, range } from './ranges.ts';
import { charactersOfEntry } from './result-budget.ts';
import type { Store } from './store.ts';
import { evaluateConditions } from './transaction-conditions.ts';
import { type Work, WorkMeter } from './work.ts';

/** Its operations are `get`, `range` with an optional `rev`, and nested transactions of those. */
export type ReadTxn = RequestOf<'txn'> & Pick<RequestOf<'get'>, 'read'> & { readonly isReadOnly: true };

export function isReadTxn(request: Request): request is ReadTxn {
  return request.op === 'txn' && 'isReadOnly' in request;
}

interface Context {
  readonly store: Store;
  readonly meter: WorkMeter;
  /** The ranges whose revision is too old or too new to check their permission. */
  readonly unavailable: Map<object, Failure>;
  charactersLeft: number;
}

/**
 * Each result is the outcome that its operation would have as a request. So a range whose revision is unavailable fails
 * alone. The whole transaction fails if it lacks a permission, or if its results exceed `maxCharacters`.
 */
export function* readTransaction(
  store: Store,
  txn: ReadTxn,
  login: number | undefined,
  maxCharacters = MAX_LARGE_RESULT_CHARACTERS,
): Work<Outcome<ReplyOf<'txn'>>> {
  const context = { store, meter: new WorkMeter(), unavailable: new Map(), charactersLeft: maxCharacters };
  const denial = store.access.isOn ? yield* authorize(context, txn, login) : undefined;
  if (denial !== undefined) return failed(denial);
  const reply = yield* readBranch(context, txn);
  if (context.charactersLeft >= 0) return reply;
  const message = `the results of this transaction exceed ${maxCharacters} characters; read them separately`;
  return failed(failure('TOO_LARGE', message, { limit: maxCharacters }));
}

/** Checks both branches, so that authorisation does not depend on the conditions. */
function* authorize(context: Context, txn: ReadTxn, login: number | undefined): Work<Failure | undefined> {
  const { store, meter, unavailable } = context;
  for (const op of [txn, ...operationsOf(txn)]) {
    // A nested transaction is followed by its operations, so only its conditions are checked here.
    const request = op.op === 'txn' ? { op: op.op, if: op.if ?? [], then: [] } : op;
    const denial =
      request.op === 'range'
        ? yield* authorizeRange(store, request, login, meter)
        : store.access.checkPermission(login, request, store);
    if (denial?.code === 'COMPACTED' || denial?.code === 'FUTURE_REV') unavailable.set(op, denial);
    else if (denial !== undefined) return denial;
  }
  return undefined;
}

function* readBranch(context: Context, txn: TxnBranches): Work<ReplyOf<'txn'>> {
  const { store, meter } = context;
  // The meter has no bound, so the conditions are never rejected.
  const succeeded = (yield* evaluateConditions(store, txn.if ?? [], meter)) === true;
  const results: Outcome[] = [];
  for (const op of succeeded ? txn.then : (txn.else ?? [])) {
    if (context.charactersLeft < 0) break;
    if (op.op === 'txn') results.push(yield* readBranch(context, op));
    else if (op.op === 'range') results.push(yield* readRange(context, op));
    else if (op.op === 'get') {
      const reply = get(store, op.key);
      if (reply.value !== null) context.charactersLeft -= charactersOfEntry(reply);
      results.push(reply);
    } else throw new Error(`a read-only transaction cannot have ${op.op}`);
  }
  return { ok: true, rev: store.rev, succeeded, results };
}

function* readRange(context: Context, query: RequestOf<'range'>): Work<Outcome> {
  const { store, meter, unavailable, charactersLeft } = context;
  const denial = unavailable.get(query);
  if (denial !== undefined) return failed(denial);
  const outcome = yield* range(store, query, { maxBytes: charactersLeft, isJson: false }, meter);
  if (!outcome.ok) return outcome;
  const { entries, count, more } = outcome;
  for (const entry of entries) context.charactersLeft -= charactersOfEntry(entry);
  // The size limit cut the page short, so mark the transaction's results as too large.
  if (more && entries.length !== query.limit) context.charactersLeft = -1;
  if (meter.endsStep(1 + count / KEYS_COUNTED_PER_VISIT)) yield;
  return outcome;
}
