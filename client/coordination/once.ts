import { excerpt } from '../../src/wire/text.ts';
import { warn } from '../connection/notifications.ts';
import { type ClientContext, retryUntilAborted, startWithRetry } from '../context/context.ts';
import { type ClientError, closedError, hasCode, localError } from '../errors.ts';
import type { OnceOptions } from '../options.ts';
import { runWhileHolding, type Turn } from './lead.ts';
import { lock } from './lock.ts';

const DEFAULT_KEEP_SECONDS = 86_400;
const DEFAULT_MAX_ATTEMPTS = 3;

/** Matches the value of a record whose work is unfinished. Any other value, even one set by an operator, means done. */
const ATTEMPT_PATTERN = /^attempt (\d+) /;

/**
 * Runs `work` once across all instances that call this with the same name and id. True if this instance ran it.
 *
 * All instances queue for one lock. The holder reads a record key, and runs the work unless the record marks it done.
 * The record also counts attempts, because work that crashes its process would otherwise take down one instance after
 * another.
 */
export async function once(
  context: ClientContext,
  name: string,
  id: string,
  work: (turn: Turn) => unknown,
  { keep = DEFAULT_KEEP_SECONDS, attempts = DEFAULT_MAX_ATTEMPTS, signal, ttl }: OnceOptions,
): Promise<boolean> {
  if (name === '' || id === '') rejectOption('once requires a name and an id');
  for (const [option, value] of Object.entries({ keep, attempts }))
    if (!(Number.isSafeInteger(value) && value > 0)) rejectOption(`"${option}" must be a positive integer`);
  const path = `once/${name}/${id}`;
  const processName = context.processName();
  const record = new WorkRecord(context, `/${path}`, keep);
  const withStartRetry = <T>(step: () => Promise<T>) =>
    startWithRetry(context, `the work ${excerpt(path)}`, signal, step);
  // Check the record first, so that an instance that arrives after completion need not take the lock.
  if (isDone(await withStartRetry(() => record.read(signal)))) return false;
  /** Set once this instance has finished the work. If it then loses the lock, it only has to write the record. */
  let hasCompletedWork = false;
  return runWhileHolding(
    context,
    signal,
    () => withStartRetry(() => lock(context, path, { signal, ttl })),
    async turn => {
      const value = await retryUntilAborted(context, turn.signal, () => record.read());
      if (isDone(value)) return hasCompletedWork;
      if (!hasCompletedWork) {
        const startedAttempts = Number(ATTEMPT_PATTERN.exec(value ?? '')?.[1] ?? 0);
        if (startedAttempts >= attempts) throw attemptsExhaustedError(path, startedAttempts, value);
        await retryUntilAborted(context, turn.signal, () =>
          record.write(`attempt ${startedAttempts + 1} by ${processName}`, turn),
        );
        await work(turn);
        hasCompletedWork = true;
        // The work may have finished all the same, so it must not run again.
        if (turn.signal.aborted) warnOfEarlyReturn(name, id);
      }
      await retryUntilAborted(context, turn.signal, () => record.write(`done by ${processName}`, turn));
      return true;
    },
  );
}

function warnOfEarlyReturn(name: string, id: string): void {
  warn(
    `the job ${excerpt(name)} (run ${excerpt(id)}) returned after its signal had fired, so it may be recorded as done; to stop a job early, call signal.throwIfAborted()`,
  );
}

function rejectOption(message: string): never {
  throw localError('BAD_REQUEST', message, { op: 'once' });
}

function isDone(value: string | null): boolean {
  return value !== null && !ATTEMPT_PATTERN.test(value);
}

function attemptsExhaustedError(
  path: string,
  startedAttempts: number,
  lastRecord: string | null,
): ClientError {
  const message = `${path} has begun ${startedAttempts} times and was never done (${lastRecord}): correct the work, and remove the key /${path} to try again`;
  return localError('CONFLICT', message, { op: 'once' }, { definite: true, retry: false });
}

/** The key that records progress. Its lease makes it expire eventually. */
class WorkRecord {
  readonly #context: ClientContext;
  readonly #key: string;
  readonly #keepSeconds: number;

  constructor(context: ClientContext, key: string, keep: number) {
    this.#context = context;
    this.#key = key;
    this.#keepSeconds = keep;
  }

  async read(signal?: AbortSignal): Promise<string | null> {
    const fields = { key: this.#key };
    const { value } = await this.#context.request('get', fields, { signal });
    return value;
  }

  /** Writes the value under the lock's guard, and restarts the retention period. */
  async write(value: string, { guard }: Turn): Promise<void> {
    const fields = { key: this.#key, value, if: guard };
    try {
      await this.#context.request('set', { ...fields, ttl: this.#keepSeconds });
    } catch (error) {
      // `close` has released the lock, so the guard fails. To the caller, CONFLICT would mean that no attempts are left.
      const isConflict = hasCode(error, 'CONFLICT');
      throw isConflict && this.#context.closing.aborted ? closedError('once') : error;
    }
  }
}
