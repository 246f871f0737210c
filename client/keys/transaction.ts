import { type Clock, sleep, type Timer } from '../../src/ports/clock.ts';
import { hasPrefix } from '../../src/wire/binary-key.ts';
import type { Condition } from '../../src/wire/key-ops.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import type { FieldsOf } from '../../src/wire/request-fields.ts';
import { onAbort } from '../connection/signals.ts';
import { type ClientContext, interruptedError } from '../context/context.ts';
import { anchor, anchorOf } from '../context/guards.ts';
import { warnOfUnknownOptions } from '../context/report.ts';
import { ClientError, localError } from '../errors.ts';
import {
  type AddOptions,
  type CallOptions,
  rejectUnsupportedOptions,
  type TxnOp,
  type WriteOptions,
} from '../options.ts';
import type { Entry, TxnReply } from '../results.ts';
import { Speculation, type SpeculativeReads } from './speculation.ts';

const MAX_RETRY_DELAY_MS = 1_000;
/** Extra time after the deadline, so that a pending read can report why it failed. */
const READ_GRACE_MS = 500;
const MIN_DEADLINE_CHECK_INTERVAL_MS = 25;

/** `tx.set` and `tx.add` accept and ignore these, so that they can share an options object with the transaction. */
const SHARED_OPTIONS = ['message', 'signal', 'timeout'];
const SET_OPTIONS = ['lease', ...SHARED_OPTIONS];
const ADD_OPTIONS = ['ttl', 'window', ...SHARED_OPTIONS];

export interface Transaction {
  /** Reads a key; null if it does not exist. Sees this transaction's own writes. */
  get(key: string): Promise<string | null>;
  /** Writes a key at commit. */
  set(key: string, value: string, options?: { readonly lease?: number | undefined }): void;
  /** Increments a key at commit. Concurrent increments cause a retry only if the transaction has also read the key. */
  add(key: string, by?: number, options?: Pick<AddOptions, 'ttl' | 'window'>): void;
  /** Removes a key or a prefix at commit. */
  remove(target: string | { readonly prefix: string }): void;
}

export interface TransactionOptions extends WriteOptions {
  /** Additional conditions, such as a lock's `guard`. If one fails, the transaction rejects with CONFLICT. */
  readonly if?: Condition | readonly Condition[] | undefined;
}

/** Optimistic concurrency control: runs `work`, and commits its writes only if its read set is unchanged. */
export async function transaction<T>(
  context: ClientContext,
  work: (transaction: Transaction) => T | Promise<T>,
  { if: conditionsOption = [], timeout = context.timeout, signal, message }: TransactionOptions = {},
): Promise<T> {
  const guards = Array.isArray(conditionsOption)
    ? (conditionsOption as readonly Condition[])
    : [conditionsOption as Condition];
  const { clock } = context;
  const deadline = clock.now() + timeout;
  const options = () => ({
    timeout: Math.max(1, Math.ceil(deadline - clock.now())),
    ...(signal && { signal }),
  });
  /** The read set and duration of the last attempt, if it conflicted. */
  let lastAttempt: { readonly keys: readonly string[]; readonly durationMs: number } | undefined;
  for (let attemptNumber = 1; ; attemptNumber += 1) {
    const startedAt = clock.now();
    const speculativeReads =
      lastAttempt && speculationOf(context).startAttempt(clock, lastAttempt.keys, lastAttempt.durationMs);
    const attempt = new Attempt(context, options, speculativeReads);
    const { clusterReplaced } = context;
    const deadlineError = () =>
      attemptNumber === 1 ? timeoutError(timeout) : contentionError(attemptNumber - 1);
    let reply: TxnReply | undefined;
    try {
      const result = await withDeadline(clock, work(attempt), attempt, { deadline, signal, deadlineError });
      if (attempt.needsNoCommit(guards)) return result;
      reply = await commitUnlessReplaced(clusterReplaced, guards, () => attempt.commit(guards, message));
      if (reply?.succeeded) return result;
    } catch (error) {
      // `work` may have failed because of speculative reads, so rerun it with real ones.
      if (speculativeReads?.hasSpeculated && !attempt.isSent && !signal?.aborted && clock.now() < deadline) {
        lastAttempt = undefined;
        continue;
      }
      // If a retry ran out of time before its commit, the real cause is contention, so report CONFLICT, not TIMEOUT.
      const isTimeout =
        error instanceof ClientError && error.code === 'TIMEOUT' && error.name !== 'AbortError';
      const isContended = attemptNumber > 1 && isTimeout && !attempt.isSent && clock.now() > deadline - 1;
      throw isContended ? deadlineError() : error;
    } finally {
      speculativeReads?.end(reply?.succeeded === true);
    }
    if (reply === undefined) continue;
    const violatedGuard = failedGuard(guards, reply);
    if (violatedGuard !== undefined) {
      const message = `condition failed: ${violatedGuard.key} is not in the state that the transaction requires`;
      throw localError('CONFLICT', message, { op: 'txn' }, { key: violatedGuard.key });
    }
    const now = clock.now();
    const elapsedMs = now - startedAt;
    lastAttempt = { keys: attempt.keys, durationMs: elapsedMs };
    // Only one contending client succeeds per round, so the maximum backoff is the duration of an attempt times the
    // number of contenders, which is estimated from the number of attempts so far.
    const delayMs = context.random() * Math.min(elapsedMs * attemptNumber, MAX_RETRY_DELAY_MS);
    if (now + delayMs >= deadline) throw contentionError(attemptNumber);
    await sleep(clock, delayMs, signal);
    if (signal?.aborted) throw interruptedError('txn', signal);
  }
}

/** The speculative reads of each client. */
const speculations = new WeakMap<ClientContext, Speculation>();

function speculationOf(context: ClientContext): Speculation {
  return speculations.getOrInsertComputed(context, () => new Speculation());
}

/**
 * Commits an attempt. Returns undefined, so that `work` is rerun, if the cluster was replaced since `work` read from it
 * and nothing was written. With `guards` it throws instead, since they may refer to revisions of the old cluster.
 */
async function commitUnlessReplaced(
  clusterReplaced: AbortSignal,
  guards: readonly Condition[],
  send: () => Promise<TxnReply>,
): Promise<TxnReply | undefined> {
  try {
    clusterReplaced.throwIfAborted();
    return await send();
  } catch (error) {
    if (clusterReplaced.aborted && guards.length === 0 && (error as ClientError).definite === true)
      return undefined;
    throw error;
  }
}

/**
 * Resolves with the result of `work`, or rejects when the deadline has passed or the signal is aborted, so that nothing
 * is written. A pending read gets `READ_GRACE_MS` to fail first, since its error is more informative.
 */
function withDeadline<T>(
  clock: Clock,
  work: T | Promise<T>,
  attempt: Attempt,
  {
    deadline,
    signal,
    deadlineError,
  }: { deadline: number; signal: AbortSignal | undefined; deadlineError: () => ClientError },
): Promise<T> {
  return new Promise((resolve, reject) => {
    let timer: Timer | undefined;
    const finish = (settle: () => void) => {
      timer?.stop();
      stopListening?.();
      settle();
    };
    const abort = () => finish(() => reject(interruptedError('txn', signal as AbortSignal)));
    const giveUp = () => finish(() => reject(deadlineError()));
    const checkDeadline = () => {
      const remainingMs = deadline - clock.now();
      if (remainingMs <= 0 && !(attempt.isReading && remainingMs > -READ_GRACE_MS)) giveUp();
      else timer = clock.after(Math.max(remainingMs, MIN_DEADLINE_CHECK_INTERVAL_MS), checkDeadline);
    };
    const stopListening = signal && onAbort(signal, abort);
    checkDeadline();
    if (signal?.aborted) abort();
    Promise.resolve(work).then(
      result => (clock.now() < deadline ? finish(() => resolve(result)) : giveUp()),
      error => finish(() => reject(error)),
    );
  });
}

function timeoutError(timeout: number): ClientError {
  const message = `the transaction did not finish within ${timeout} ms; nothing was changed`;
  return localError('TIMEOUT', message, { op: 'txn' }, { definite: true });
}

function contentionError(attempts: number): ClientError {
  const message = `the transaction conflicted with concurrent writes in all ${attempts} attempts; try again`;
  return localError('CONFLICT', message, { op: 'txn' }, { retry: true });
}

/** A value that `work` has read, and the condition that checks at commit that it is unchanged. */
interface RecordedRead {
  readonly value: string | null;
  readonly condition: Condition;
}

type KeyWrite = Extract<
  TxnOp,
  { readonly op: 'set' | 'add' } | { readonly op: 'remove'; readonly key: string }
>;

type AddOp = Extract<TxnOp, { readonly op: 'add' }>;

/** One run of `work`: the keys that it has read, and its writes. */
class Attempt implements Transaction {
  readonly #context: ClientContext;
  readonly #options: () => CallOptions;
  readonly #speculativeReads: SpeculativeReads | undefined;
  readonly #readPromises = new Map<string, Promise<RecordedRead>>();
  readonly #readSet = new Map<string, RecordedRead>();
  /** Prefixes whose keys are removed before the other writes. */
  readonly #removedPrefixes = new Set<string>();
  /** The writes of each key: at most one `set` or `remove`, and then at most one `add` without and one with a `window`. */
  readonly #writes = new Map<string, readonly KeyWrite[]>();
  #pendingReads = 0;
  #isSent = false;

  constructor(
    context: ClientContext,
    options: () => CallOptions,
    speculativeReads: SpeculativeReads | undefined,
  ) {
    this.#context = context;
    this.#options = options;
    this.#speculativeReads = speculativeReads;
  }

  async get(rawKey: string): Promise<string | null> {
    const key = this.#context.canonicalKey(rawKey);
    const writes = this.#writes.get(key);
    return valueAfter(writes, this.#isOverwritten(key) ? null : await this.#readStored(key));
  }

  /** Whether the buffered writes determine the key's value, regardless of the stored one. */
  #isOverwritten(key: string): boolean {
    const [first] = this.#writes.get(key) ?? [];
    return (
      (first !== undefined && first.op !== 'add') ||
      [...this.#removedPrefixes].some(prefix => hasPrefix(key, prefix))
    );
  }

  async #readStored(key: string): Promise<string | null> {
    const pendingRead = this.#readPromises.getOrInsertComputed(key, () => this.#fetchKey(key));
    this.#pendingReads += 1;
    try {
      const read = await pendingRead;
      this.#readSet.set(key, read);
      return read.value;
    } finally {
      this.#pendingReads -= 1;
    }
  }

  async #fetchKey(key: string): Promise<RecordedRead> {
    // A speculative read is checked by its value, which would reveal the plain text.
    const speculated = this.#context.mayEncrypt?.(key) ? undefined : await this.#speculativeReads?.read(key);
    if (speculated === null) return { value: speculated, condition: { key, absent: true } };
    if (speculated !== undefined) return { value: speculated, condition: { key, value: speculated } };
    const { value, mod } = await this.#context.request('get', { key }, this.#options());
    const { ageIdentity } = this.#context;
    return {
      value: value && ageIdentity ? await ageIdentity.decrypt(key, value) : value,
      condition: { key, mod },
    };
  }

  get keys(): readonly string[] {
    return [...this.#readSet.keys()];
  }

  get isReading(): boolean {
    return this.#pendingReads > 0;
  }

  /** Whether the commit was sent. If so, an error comes from the commit rather than from `work`. */
  get isSent(): boolean {
    return this.#isSent;
  }

  set(rawKey: string, value: string, options: { readonly lease?: number | undefined } = {}): void {
    rejectUnsupportedOptions('tx.set', options);
    warnOfUnknownOptions('tx.set', options, SET_OPTIONS);
    const { lease } = options;
    const key = this.#context.canonicalKey(rawKey);
    this.#writes.set(key, [
      lease === undefined ? { op: 'set', key, value } : { op: 'set', key, value, lease },
    ]);
  }

  add(rawKey: string, by = 1, options: Pick<AddOptions, 'ttl' | 'window'> = {}): void {
    rejectUnsupportedOptions('tx.add', options);
    warnOfUnknownOptions('tx.add', options, ADD_OPTIONS);
    const { ttl, window } = options;
    const key = this.#context.canonicalKey(rawKey);
    const writes = this.#writes.get(key) ?? [];
    const last = writes.at(-1);
    // Only the first `add` can create the key, so only its `ttl` counts. Likewise, only the first `window` counts.
    if (last?.op === 'add' && (window === undefined || last.window !== undefined))
      this.#writes.set(key, [...writes.slice(0, -1), { ...last, by: last.by + by }]);
    else {
      const expiry: Partial<AddOp> = ttl === undefined ? {} : { ttl };
      const reset: Partial<AddOp> = window === undefined ? {} : { window };
      this.#writes.set(key, [...writes, { op: 'add', key, by, ...expiry, ...reset }]);
    }
  }

  remove(target: string | { readonly prefix: string }): void {
    if (typeof target === 'string') {
      const key = this.#context.canonicalKey(target);
      this.#writes.set(key, [{ op: 'remove', key }]);
      return;
    }
    const prefix = this.#context.canonicalKey(target.prefix);
    this.#removedPrefixes.add(prefix);
    for (const key of this.#writes.keys()) if (hasPrefix(key, prefix)) this.#writes.delete(key);
  }

  /** Whether the commit can be skipped: there are no writes or guards, and at most one, non-speculative, read. */
  needsNoCommit(guards: readonly Condition[]): boolean {
    const isConsistent = this.#readSet.size <= 1 && this.#speculativeReads?.hasSpeculated !== true;
    return this.#writes.size + this.#removedPrefixes.size === 0 && isConsistent && guards.length === 0;
  }

  commit(guards: readonly Condition[], message: string | undefined): Promise<TxnReply> {
    const request = { ...this.#buildRequest(guards), ...(message !== undefined && { message }) };
    this.#isSent = true;
    const reply = this.#context.request('txn', request, this.#options());
    this.#speculativeReads?.publishValues(key => {
      const before = this.#isOverwritten(key) ? null : this.#readSet.get(key)?.value;
      return before === undefined ? undefined : valueAfter(this.#writes.get(key), before);
    });
    return reply;
  }

  #buildRequest(guards: readonly Condition[]): FieldsOf<'txn'> {
    const reads = [...this.#readSet.values()].map(({ condition }) => condition);
    const conditions = [...guards, ...reads];
    const removals = [...this.#removedPrefixes].map((prefix): TxnOp => ({ op: 'remove', prefix }));
    const writes = [...removals, ...[...this.#writes.values()].flat()];
    checkCount('reads and conditions', conditions.length, LIMITS.conditions);
    checkCount('changes', writes.length, MAX_TXN_WRITES);
    // The `else` branch probes the guards, to distinguish a failed guard from a conflict, which is retried.
    const guardProbes = guards.map(guardProbe);
    return {
      if: conditions.length > 0 ? conditions : undefined,
      then: writes,
      else: guardProbes.length > 0 ? guardProbes : undefined,
    };
  }
}

/** The value of a key after its writes; null if it does not exist. */
function valueAfter(writes: readonly KeyWrite[] = [], before: string | null): string | null {
  let value = before;
  for (const write of writes) {
    if (write.op === 'add') value = String(Number(value ?? 0) + write.by);
    else value = write.op === 'set' ? write.value : null;
  }
  return value;
}

const MAX_TXN_WRITES = 128;

function checkCount(label: string, count: number, limit: number): void {
  if (count <= limit) return;
  const message = `a transaction may have ${limit} ${label}, and this one has ${count}; split it up`;
  throw localError('BAD_REQUEST', message, { op: 'txn' }, { limit });
}

/** An operation whose result shows whether a guard holds. Basic guards use `get`. */
function guardProbe(guard: Condition): TxnOp {
  if (!isBasicCondition(guard)) return { op: 'txn', if: [guard], then: [] };
  return anchor<TxnOp>({ op: 'get', key: guard.key ?? '' }, anchorOf(guard));
}

function isBasicCondition({ is, to, lease }: Condition): boolean {
  return (is ?? to ?? lease) === undefined;
}

/** The first guard that does not hold, judging by the results of the `else` branch. */
function failedGuard(guards: readonly Condition[], { results }: TxnReply): Condition | undefined {
  return guards.find((guard, index) => {
    const result = results[index] as unknown as Entry & TxnReply;
    return !(isBasicCondition(guard) ? conditionHolds(guard, result) : result.succeeded);
  });
}

function conditionHolds(condition: Condition, entry: Entry): boolean {
  const { mod, create, version, value, absent, exists } = condition;
  const keyExists = entry.value !== null;
  return (
    (mod === undefined || mod === entry.mod) &&
    (create === undefined || create === entry.create) &&
    (version === undefined || version === entry.version) &&
    (value === undefined || value === entry.value) &&
    (absent === undefined || !keyExists) &&
    (exists === undefined || keyExists)
  );
}
