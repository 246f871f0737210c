import { MAX_TIMER_MS } from '../../src/wire/limits.ts';
import type { Success } from '../../src/wire/reply.ts';
import { backoffMs } from '../backoff.ts';
import type { Fields } from '../call.ts';
import { ClientError, localError } from '../errors.ts';
import type { Stream, StreamListener } from '../link.ts';
import type { CallOptions } from '../options.ts';
import { clearTimeout, performance, queueMicrotask, setTimeout } from '../timers.ts';

declare global {
  // For `await using`. Projects whose `lib` has no esnext.disposable need it to compile the types of the client.
  interface SymbolConstructor {
    readonly asyncDispose: unique symbol;
  }
}

/** The parts of a client that the recipes use. */
export interface ClientContext {
  /** Milliseconds that a request may take by default. */
  readonly timeout: number;
  /** Whether the caller wants an error at once when no node answers, even from what else waits for the store. */
  readonly failFast: boolean;
  request(op: string, fields: Fields, options?: CallOptions): Promise<Success>;
  open(op: string, fields: Fields, listener: StreamListener): Stream;
  /** The same text for all spellings of one key. Only in a namespace a key has more than one. */
  canonicalKey(key: string): string;
  /** The level that the cluster has at least: every node of it knows the fields of this level. */
  readonly clusterLevel: number;
  /**
   * Aborted when another cluster has taken the place of this one, so that its revisions and leases are invalid. From
   * then on there is a new signal.
   */
  readonly clusterReplaced: AbortSignal;
  /** Changes to another node, if there is one. */
  switchNode(reason: string): void;
  /**
   * Has `end` called when the client closes. Returns a function that cancels this. `until` returns the time, in
   * milliseconds of `Date.now()`, at which the lease ends by itself if no node can be told.
   */
  endOnClose(end: () => Promise<void>, until?: () => number): () => void;
}

/**
 * Says once that something waits for the store, and why, if that takes longer than a request may take. Otherwise a
 * program that does not await the result would not learn why it goes on with its defaults.
 */
export class SlowStartWarning {
  readonly #timeout: number;
  readonly #subject: string;
  readonly #startedAt = performance.now();
  #hasWarned = false;

  constructor({ timeout }: ClientContext, subject: string) {
    this.#timeout = timeout;
    this.#subject = subject;
  }

  /** An attempt has failed, and another one follows. */
  recordFailure({ message }: ClientError): void {
    if (this.#hasWarned || performance.now() - this.#startedAt < this.#timeout) return;
    this.#hasWarned = true;
    warn(`${this.#subject} waits for the store: ${message}; it begins as soon as a node answers`);
  }
}

/** Repeats work that fails with a temporary error, until the signal is aborted. `isRetryable` tells which errors are temporary. */
export async function retryUntilAborted<T>(
  signal: AbortSignal | undefined,
  work: () => Promise<T>,
  warning?: SlowStartWarning,
  isRetryable = ({ retry }: ClientError): boolean => retry,
): Promise<T> {
  for (let failures = 1; ; failures += 1) {
    try {
      return await work();
    } catch (error) {
      if (signal?.aborted || !(error instanceof ClientError && isRetryable(error))) throw error;
      warning?.recordFailure(error);
      await sleep(backoffMs(failures), signal);
    }
  }
}

/**
 * Begins something that lasts, such as a registration. It waits for the store as long as that takes, unless the client
 * fails fast. While `failsOnTimeout()` holds, it rejects when a request has used up the timeout of the client.
 */
export function startWithRetry<T>(
  context: ClientContext,
  subject: string,
  signal: AbortSignal | undefined,
  work: () => Promise<T>,
  failsOnTimeout = (): boolean => false,
): Promise<T> {
  if (context.failFast) return work();
  return retryUntilAborted(
    signal,
    work,
    new SlowStartWarning(context, subject),
    ({ retry }) => retry && !failsOnTimeout(),
  );
}

/** Calls every listener. An error of one is reported to the program like any other, but nobody else misses the news. */
export function notifyListeners<Payload>(
  listeners: Iterable<(event: Payload) => void>,
  event: Payload,
): void {
  for (const listener of listeners) {
    try {
      listener(event);
    } catch (error) {
      queueMicrotask(() => {
        throw error;
      });
    }
  }
}

/** Tells the people who run the program. Node.js prints it, unless the program has other plans for its warnings. */
export function warn(message: string): void {
  process.emitWarning(message, 'RaftlineWarning');
}

/** The signal of the caller was aborted while no change was under way. */
export function interruptedError(op: string, signal: AbortSignal, message = 'interrupted'): ClientError {
  const details = { definite: true, retry: false };
  const error = localError('TIMEOUT', message, { op, cause: signal.reason }, details);
  error.name = 'AbortError';
  return error;
}

/** Returns the promise. If it rejects without a handler, the program goes on. */
export function ignoreUnhandled<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => {});
  return promise;
}

/** A signal that is aborted when one of these is. */
export function anySignal(...signals: (AbortSignal | undefined)[]): AbortSignal {
  return AbortSignal.any(signals.filter(signal => signal !== undefined));
}

/** Resolves after this many milliseconds, or at once when the signal is aborted. */
export function sleep(milliseconds: number, signal: AbortSignal | undefined): Promise<void> {
  if (signal?.aborted) return Promise.resolve();
  return new Promise(resolve => {
    const done = () => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', done);
      resolve();
    };
    const timer = setTimeout(done, Math.min(milliseconds, MAX_TIMER_MS));
    signal?.addEventListener('abort', done);
  });
}
