import { excerpt } from '../../src/wire/text.ts';
import { warn } from '../connection/notifications.ts';
import {
  type ClientContext,
  interruptedError,
  retryUntilAborted,
  startWithRetry,
} from '../context/context.ts';
import { type ClientError, closedError, localError } from '../errors.ts';
import type { OnceOptions } from '../options.ts';
import { DenialRetries, DenialWarning } from '../views/denials.ts';
import { runWhileHolding, type Turn } from './lead.ts';
import { waitForLock } from './lock.ts';
import { pruneSometimes } from './old-records.ts';
import { hasTime } from './run-id.ts';
import { type Progress, RunRecord } from './run-record.ts';

const DEFAULT_MAX_ATTEMPTS = 3;
/** The stops of a run that do not count as attempts. A crash handler that closes the client looks like a stop. */
const MAX_FREE_STOPS = 10;

type Work = (turn: Turn) => unknown;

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
  work: Work,
  { keep, attempts = DEFAULT_MAX_ATTEMPTS, signal, ttl }: OnceOptions,
): Promise<boolean> {
  if (name === '' || id === '') rejectOption('once requires a name and an id');
  if (keep === undefined && !hasTime(id))
    rejectOption(
      `the id ${excerpt(id)} has no year or Unix time, so say how long to remember its run: pass keep: Infinity if it must never run again, or seconds, such as keep: 86400`,
    );
  if (keep !== undefined && keep !== Infinity && !isPositiveInteger(keep))
    rejectOption('"keep" must be a positive integer or Infinity');
  if (!isPositiveInteger(attempts)) rejectOption('"attempts" must be a positive integer');
  const hasRun = await new Run(context, { name, id, work, keep, attempts, signal, ttl }).complete();
  // The lock is released by now, so no other instance waits for this.
  if (hasRun && keep === undefined) await pruneSometimes(context, name, id, { signal });
  return hasRun;
}

function isPositiveInteger(value: number): boolean {
  return Number.isSafeInteger(value) && value > 0;
}

interface RunOptions extends Pick<OnceOptions, 'signal' | 'ttl'> {
  readonly name: string;
  readonly id: string;
  readonly work: Work;
  readonly keep: number | undefined;
  readonly attempts: number;
}

/** One instance's part in a run. */
class Run {
  readonly #context: ClientContext;
  readonly #options: RunOptions;
  readonly #path: string;
  readonly #subject: string;
  readonly #record: RunRecord;
  readonly #denials: DenialRetries;
  /** Once this instance has begun the work, it retries after a denial instead of rejecting. */
  #hasBegun = false;
  /** Set once this instance has finished the work. If it then loses the lock, it only has to write the record. */
  #hasFinished = false;

  constructor(context: ClientContext, options: RunOptions) {
    const { name, id, keep } = options;
    this.#context = context;
    this.#options = options;
    this.#path = `once/${name}/${id}`;
    this.#subject = `the job ${excerpt(name)} (run ${excerpt(id)})`;
    this.#record = new RunRecord(context, name, id, keep);
    this.#denials = new DenialRetries(context, new DenialWarning(this.#subject));
  }

  async complete(): Promise<boolean> {
    const context = this.#context;
    const { signal, ttl } = this.#options;
    const start = <T>(step: () => Promise<T>) =>
      startWithRetry(context, `the work ${excerpt(this.#path)}`, signal, () =>
        this.#outlastDenials(signal, step),
      );
    // Check the record first, so that an instance that arrives after completion need not take the lock.
    if ((await start(() => this.#record.read(signal))) === 'done') return false;
    const lockOptions = { signal, ttl, onWait: () => this.#denials.recordSuccess() };
    const acquire = () => start(() => waitForLock(context, this.#path, lockOptions));
    return runWhileHolding(context, signal, acquire, turn => this.#takeTurn(turn));
  }

  async #takeTurn(turn: Turn): Promise<boolean> {
    const retry = <T>(step: () => Promise<T>) =>
      retryUntilAborted(this.#context, turn.signal, () => this.#outlastDenials(turn.signal, step));
    const progress = await retry(() => this.#record.read());
    if (progress === 'done') return this.#hasFinished;
    if (!this.#hasFinished) {
      if (progress.attempts >= this.#options.attempts) throw attemptsExhaustedError(this.#path, progress);
      await retry(() => this.#record.write({ ...progress, attempts: progress.attempts + 1 }, turn));
      this.#hasBegun = true;
      if ((await this.#runWork(turn, progress)) === 'recorded') return true;
      this.#hasFinished = true;
    }
    await retry(() => this.#record.write('done', turn));
    return true;
  }

  #outlastDenials<T>(signal: AbortSignal | undefined, step: () => Promise<T>): Promise<T> {
    return this.#denials.outlast(signal, step, () => this.#hasBegun);
  }

  /**
   * Rejects unless the work is done. Work that never read `turn.signal` cannot have stopped early, so a getter on the
   * turn records the read. Watching the `AbortSignal` itself would not work, since Node.js reads it too.
   */
  async #runWork(turn: Turn, before: Progress): Promise<'finished' | 'recorded'> {
    let hasReadSignal = false;
    const observedTurn = {
      ...turn,
      get signal() {
        hasReadSignal = true;
        return turn.signal;
      },
    };
    try {
      await this.#options.work(observedTurn);
    } catch (error) {
      if (hasReadSignal && this.#stopErrorOf(turn) !== undefined) await this.#recordStop(turn, before);
      throw error;
    }
    const stopError = this.#stopErrorOf(turn);
    if (stopError !== undefined && hasReadSignal) {
      if ((await this.#recordStop(turn, before)) === 'done') return 'recorded';
      throw stopError;
    }
    // After a loss, the work may have finished all the same, so it must not run again.
    if (stopError === undefined && turn.signal.aborted)
      warn(
        `${this.#subject} returned after its signal had fired, so it may be recorded as done; to stop a job early, call signal.throwIfAborted()`,
      );
    return 'finished';
  }

  /** The error for a turn that the caller's signal or `close` has stopped. Undefined for a lost lock. */
  #stopErrorOf({ signal: { aborted, reason } }: Turn): ClientError | undefined {
    const { signal } = this.#options;
    if (!aborted) return undefined;
    if (reason === this.#context.closing.reason) return closedError('once');
    if (signal === undefined || reason !== signal.reason) return undefined;
    return interruptedError('once', signal, `${this.#subject} was stopped, and is not done`);
  }

  /**
   * Records a stop in place of the attempt, unless the work has marked itself done. The caller is leaving, so nothing
   * is retried.
   */
  async #recordStop(turn: Turn, { attempts, stops }: Progress): Promise<'done' | 'unfinished'> {
    try {
      if ((await this.#record.read()) === 'done') return 'done';
      if (stops < MAX_FREE_STOPS) await this.#record.write({ attempts, stops: stops + 1 }, turn);
    } catch {
      // The stop then counts as an attempt.
    }
    return 'unfinished';
  }
}

function rejectOption(message: string): never {
  throw localError('BAD_REQUEST', message, { op: 'once' });
}

function attemptsExhaustedError(path: string, { attempts, text }: Progress): ClientError {
  const message = `${path} has begun ${attempts} times and was never done (${text}): correct the work, and remove the key /${path} to try again`;
  return localError('CONFLICT', message, { op: 'once' }, { definite: true, retry: false });
}
