import {
  type EncryptionPolicy,
  encryptsKey,
  findPlainPart,
  isCiphertext,
} from '../../../config/document/encrypted.ts';
import { storesValue } from '../../../config/schema/write-validation.ts';
import { rangeOf, rangesOverlap } from '../../../src/kv/key-range.ts';
import { type Failure, failure } from '../../../src/wire/errors.ts';
import { type Condition, type KeyOp, operationsOf } from '../../../src/wire/key-ops.ts';
import type { ValueWrite, WriteRequest } from '../../../src/wire/ops.ts';
import { excerpt } from '../../../src/wire/text.ts';
import { outcomeWithoutApplying } from '../../state/commands.ts';
import type { Policies } from '../../state/policies.ts';
import type { Work } from '../../state/work.ts';
import type { ReplicaContext } from '../context.ts';
import type { Slice } from '../scheduler.ts';
import { commandOf } from './command.ts';
import { type Batch, DEFER, type Gate, PASS, type Verdict } from './gates.ts';
import type { PendingWrite } from './pending-write.ts';

type Context = Pick<ReplicaContext, 'store' | 'scheduler' | 'scheduleReadyCycle'>;

/** The search for plain text in one write. It starts over if the policies change. */
interface Search {
  readonly policies: Policies;
  readonly steps: Work<Failure | undefined>;
  isClean: boolean;
}

/**
 * Keeps plain text for encrypted keys out of the log. It rejects the whole write, whatever its conditions say, since the
 * log would also store a branch that does not run.
 *
 * The applied policies are those in force at the write's index: a new leader proposes nothing before it has applied its
 * no-op, and `RuleChangeGate` holds writes while a policy change of this term is not applied.
 */
export class EncryptionGate implements Gate {
  readonly #context: Context;
  readonly #searches = new WeakMap<WriteRequest, Search>();
  #slice: Slice | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  startBatch(): void {
    this.#slice = undefined;
  }

  check(write: PendingWrite, { clusterTime }: Batch): Verdict {
    const { request } = write;
    const { store, scheduler, scheduleReadyCycle } = this.#context;
    const { policies } = store;
    if (policies.encrypting.length === 0) return PASS;
    const known = this.#searches.get(request);
    const search = known?.policies === policies ? known : startSearch(policies, request);
    if (search.isClean) return PASS;
    this.#slice ??= scheduler.startSlice('validation');
    const step = this.#slice.advance(search.steps);
    if (!step.done) {
      this.#searches.set(request, search);
      scheduleReadyCycle();
      return DEFER;
    }
    if (step.value === undefined) {
      search.isClean = true; // a long search is not repeated when a later gate defers the write
      return PASS;
    }
    this.#searches.delete(request);
    // This may be the retry of a write that was applied before the policy was set.
    const outcome = outcomeWithoutApplying(store, commandOf(write, store, clusterTime));
    return outcome === undefined ? { type: 'reject', failure: step.value } : { type: 'reply', outcome };
  }
}

function startSearch(policies: Policies, request: WriteRequest): Search {
  return { policies, steps: findPlainText(policies.encrypting, request), isClean: false };
}

function* findPlainText(
  policies: readonly EncryptionPolicy[],
  write: WriteRequest,
): Work<Failure | undefined> {
  const ops: readonly (WriteRequest | KeyOp)[] =
    write.op === 'txn' ? [write, ...operationsOf(write)] : [write];
  for (const op of ops) {
    if (op !== write) yield;
    if (storesValue(op)) {
      const plain = yield* findPlainKey(policies, op);
      if (plain) return mustBeEncrypted(op.key, plain);
    }
    for (const condition of ('if' in op && op.if) || []) {
      const key = condition.key ?? ('key' in op ? op.key : undefined) ?? '';
      if (yield* comparesPlainText(policies, key, condition)) return mustNotBeCompared(key);
    }
  }
  return undefined;
}

/** The key, or the member of its value, that an operation would store as plain text against a policy. */
function* findPlainKey(policies: readonly EncryptionPolicy[], op: ValueWrite): Work<string | undefined> {
  switch (op.op) {
    case 'set':
      return (yield* findPlainPart(policies, op.key, op.value))?.key;
    case 'add':
      return encryptsKey(policies, op.key) ? op.key : undefined;
  }
}

function* comparesPlainText(
  policies: readonly EncryptionPolicy[],
  key: string,
  { value, to }: Condition,
): Work<boolean> {
  // Clients of etcd compare with the empty string to test whether a key exists.
  if (value === undefined || value === '' || isCiphertext(value)) return false;
  yield;
  if ((yield* findPlainPart(policies, key, value)) !== undefined) return true;
  if (to === undefined) return false;
  // The value may be meant for any key in the range.
  return policies.some(({ prefix }) => rangesOverlap(rangeOf({ key, to }), rangeOf({ prefix })));
}

function mustBeEncrypted(key: string, plainKey: string): Failure {
  const member = plainKey === key ? '' : ` at ${excerpt(plainKey.slice(key.length))}`;
  const message = `${excerpt(key, 200)}${member} must be encrypted; nothing was written. Write it with the raftline command or library, or send an ASCII-armoured age file for the recipients of its policy`;
  return failure('BAD_REQUEST', message, { field: 'value', key, rule: 'encrypt' });
}

function mustNotBeCompared(key: string): Failure {
  const message = `the condition on ${excerpt(key, 200)} has plain text for an encrypted key; nothing was written. Compare the mod revision instead`;
  return failure('BAD_REQUEST', message, { field: 'if', key, rule: 'encrypt' });
}
