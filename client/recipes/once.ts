import { hostname } from 'node:os';
import { excerpt } from '../../src/wire/text.ts';
import { ClientError, localError } from '../errors.ts';
import type { OnceOptions } from '../options.ts';
import type { GetReply, LeaseReply } from '../results.ts';
import { type ClientContext, retryUntilAborted, startWithRetry } from './context.ts';
import { runWhileHolding, type Turn } from './lead.ts';
import { lock } from './lock.ts';

/** Seconds for which the cluster remembers that work is done: a day. */
const DEFAULT_KEEP_SECONDS = 86_400;
/** How often work may begin. */
const DEFAULT_MAX_ATTEMPTS = 3;

/** The value of a record whose work is not done. Any other value, also one written by hand, says that it is. */
const ATTEMPT_PATTERN = /^attempt (\d+) /;

/**
 * Does work once among all instances that call this with the same name and id. True if this instance has done it.
 *
 * All of them wait for one lock. Its holder looks into a record, which is a key: it does the work, unless the record says
 * that this was done. The record also counts how often the work has begun, since work that ends its process would
 * otherwise end one instance after the other.
 */
export async function once(
  context: ClientContext,
  name: string,
  id: string,
  work: (turn: Turn) => unknown,
  { keep = DEFAULT_KEEP_SECONDS, attempts = DEFAULT_MAX_ATTEMPTS, signal, ttl }: OnceOptions,
): Promise<boolean> {
  if (name === '' || id === '') rejectOption('once needs the name of the work and an id of the run');
  for (const [option, value] of Object.entries({ keep, attempts }))
    if (!(Number.isSafeInteger(value) && value > 0)) rejectOption(`"${option}" is an integer, 1 or more`);
  const path = `once/${name}/${id}`;
  const processName = `${hostname()} ${process.pid}`;
  const record = new WorkRecord(context, `/${path}`, keep);
  const withStartRetry = <T>(step: () => Promise<T>) =>
    startWithRetry(context, `the work ${excerpt(path)}`, signal, step);
  // Most instances that come late need no lock.
  if (isDone(await withStartRetry(() => record.read(signal)))) return false;
  /** The work has ended here. After a loss of the lock, only the record is missing. */
  let hasWorked = false;
  return runWhileHolding(
    context,
    signal,
    () =>
      withStartRetry(() =>
        lock(context, path, { ...(signal && { signal }), ...(ttl !== undefined && { ttl }) }),
      ),
    async turn => {
      const value = await retryUntilAborted(turn.signal, () => record.read());
      if (isDone(value)) return hasWorked;
      if (!hasWorked) {
        const startedAttempts = Number(ATTEMPT_PATTERN.exec(value ?? '')?.[1] ?? 0);
        if (startedAttempts >= attempts) throw attemptsExhaustedError(path, startedAttempts, value);
        await retryUntilAborted(turn.signal, () =>
          record.write(`attempt ${startedAttempts + 1} by ${processName}`, turn),
        );
        await work(turn);
        hasWorked = true;
      }
      await retryUntilAborted(turn.signal, () => record.write(`done by ${processName}`, turn));
      return true;
    },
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

/** The key that says how far the work is. It has a lease, so that the cluster removes it in the end. */
class WorkRecord {
  readonly #context: ClientContext;
  readonly #key: string;
  readonly #keepSeconds: number;
  #lease: number | undefined;

  constructor(context: ClientContext, key: string, keep: number) {
    this.#context = context;
    this.#key = key;
    this.#keepSeconds = keep;
  }

  async read(signal?: AbortSignal): Promise<string | null> {
    const fields = { key: this.#key };
    const { value, lease } = (await this.#context.request('get', fields, signal && { signal })) as GetReply;
    this.#lease = lease;
    return value;
  }

  /** Writes the value, unless the lock is lost. From now on, the cluster keeps it for the whole time. */
  async write(value: string, { guard }: Turn): Promise<void> {
    const lease = (await this.#tryRenewLease()) ?? (await this.#grantLease());
    this.#lease = lease;
    await this.#context.request('set', { key: this.#key, value, lease, if: guard });
  }

  /** The lease of the last write, if it has not ended. */
  async #tryRenewLease(): Promise<number | undefined> {
    if (this.#lease === undefined) return undefined;
    try {
      return ((await this.#context.request('renew', { lease: this.#lease })) as LeaseReply).lease;
    } catch (error) {
      if (error instanceof ClientError && error.code === 'LEASE_NOT_FOUND') return undefined;
      throw error;
    }
  }

  async #grantLease(): Promise<number> {
    return ((await this.#context.request('grant', { ttl: this.#keepSeconds })) as LeaseReply).lease;
  }
}
