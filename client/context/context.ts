import { type Clock, sleep } from '../../src/ports/clock.ts';
import type { OpName } from '../../src/wire/ops.ts';
import type { ExactFieldsOf } from '../../src/wire/request-fields.ts';
import type { Identity } from '../age/identity.ts';
import { backoffMs } from '../connection/backoff.ts';
import type { Fields, ReplyTo } from '../connection/call.ts';
import type { Stream, StreamListener } from '../connection/link.ts';
import { warn } from '../connection/notifications.ts';
import { ClientError, localError } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import type { PursuitOptions } from './pursuits.ts';

declare global {
  // For `await using`. Projects whose `lib` has no esnext.disposable need it to compile the types of the client.
  interface SymbolConstructor {
    readonly asyncDispose: unique symbol;
  }
}

/** Which cluster a client uses, and as whom. */
export interface ClientIdentity {
  /** The addresses as the application gave them. */
  readonly addresses: readonly string[];
  /** Empty without a login. */
  readonly user: string;
  /** Changes when the cluster is replaced. Empty until a node has been reached. */
  readonly cluster: string;
}

/** The limits of one call of `sync`. `deadline` is a time of the `awakeClock`. */
export interface SyncLimits {
  readonly timeout: number;
  readonly deadline: number;
  readonly signal: AbortSignal | undefined;
}

export interface SyncableView {
  /** Resolves once the view has all that was committed before the call, or is closed. */
  sync(limits: SyncLimits): Promise<void>;
}

/**
 * Fields that include every option of a method, except those of `CallOptions`. With `satisfies`, the compiler names an
 * option that the method declares and does not send. Spreading the caller's options instead would also send those of
 * other methods, which must be ignored.
 */
export type WithEvery<Options> = Fields &
  Readonly<Record<Exclude<keyof Options, keyof CallOptions>, unknown>>;

/** `CallOptions` for a parameter. The compiler infers `Given`, and rejects a further option, which would be ignored. */
export type OnlyCallOptions<Given extends string> = CallOptions & {
  readonly [Name in Given]?: Name extends keyof CallOptions ? unknown : never;
};

/** Returns a promise for the end of the application's callback that uses a handle, if one is running. */
export type RunningCallback = () => Promise<void> | undefined;

/** The parts of a client that the recipes use. */
export interface ClientContext {
  /** Three members of `Platform`. Importing that type would make applications need the types of Node.js. */
  readonly clock: Clock;
  readonly random: () => number;
  readonly processName: () => string;
  /** The clock for request timeouts. It does not count the pauses of this process. */
  readonly awakeClock: Clock;
  /** The default request timeout in milliseconds. */
  readonly timeout: number;
  /** Whether long-lived calls also fail at once when no node is reachable. */
  readonly failFast: boolean;
  request<Op extends OpName, Given extends string>(
    op: Op,
    fields: ExactFieldsOf<Op, Given>,
    options?: CallOptions,
  ): Promise<ReplyTo<Op>>;
  open<Given extends string>(
    op: 'watch',
    fields: ExactFieldsOf<'watch', Given>,
    listener: StreamListener,
  ): Stream;
  /**
   * Repeats a request that nobody waits for until it succeeds, fails for good, or the client closes. It keeps no process
   * alive.
   */
  pursue(op: 'revoke', fields: Fields, options: PursuitOptions): void;
  /** Normalises a key. Only in a namespace can two different strings name the same key. */
  canonicalKey(key: string): string;
  /** A key with the prefixes of all namespaces. */
  absoluteKey(key: string): string;
  readonly identity: ClientIdentity;
  /** Decrypts values, if the client has the option `identity`. */
  readonly ageIdentity?: Identity | undefined;
  /** Whether a policy may encrypt the value of a key. */
  mayEncrypt?(key: string): boolean;

  /** Whether every address has failed since the last reply, and no connection has opened in time. */
  readonly isUnreachable: boolean;
  /**
   * Aborted when the cluster has been replaced, which invalidates its revisions and leases. Later reads of this
   * property return a new signal.
   */
  readonly clusterReplaced: AbortSignal;
  /** Aborted when the client starts to close, before it releases anything. */
  readonly closing: AbortSignal;
  /** The views that `sync` waits for. A client shares them with its namespaces. */
  readonly openViews: Set<SyncableView>;
  /** Saves the first write a round trip, for a caller that must read something just before it. */
  openSession(): void;
  /** Fails over to another node, if there is one. Stays at a node that has served for less than `minServedMs`. */
  switchNode(reason: string, minServedMs?: number): void;
  /**
   * Registers `end` to be called when the client closes, and returns a function that unregisters it. `until` returns
   * the monotonic time at which the lease expires if it cannot be revoked. If a `callback` is running under
   * that lease, `end` is called only when it has settled, or has had its time.
   */
  endOnClose(end: () => Promise<void>, until?: () => number, callback?: RunningCallback): () => void;
}

/** A context that also passes on an application's own requests, which may be malformed or newer than this client. */
export interface UntypedContext extends ClientContext {
  request<Op extends string>(op: Op, fields: Fields, options?: CallOptions): Promise<ReplyTo<Op>>;
  open(op: string, fields: Fields, listener: StreamListener): Stream;
}

/** The context of each `Client`, for the commands that use a recipe which the library does not export. */
export const contextsByClient = new WeakMap<object, ClientContext>();

/**
 * Warns once if a long-lived call has not started within the request timeout. Otherwise an application that does not
 * await the call would get no sign of the problem, and might silently run with its default settings.
 */
export class SlowStartWarning {
  readonly #clock: Clock;
  readonly #warnAt: number;
  readonly #subject: string;
  #hasWarned = false;

  constructor({ clock, timeout }: ClientContext, subject: string) {
    this.#clock = clock;
    this.#warnAt = clock.now() + timeout;
    this.#subject = subject;
  }

  recordFailure({ message }: ClientError): void {
    if (this.#hasWarned || this.#clock.now() < this.#warnAt) return;
    this.#hasWarned = true;
    warn(`${this.#subject} waits for the store: ${message}; it will start as soon as a node responds`);
  }
}

/** Waits before the next attempt, or until the signal is aborted. */
export function backOff(
  { clock, random }: ClientContext,
  failures: number,
  signal?: AbortSignal,
): Promise<void> {
  return sleep(clock, backoffMs(failures, random), signal);
}

/** Retries `work` with backoff after retryable errors, until the signal is aborted. */
export async function retryUntilAborted<T>(
  context: ClientContext,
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
      await backOff(context, failures, signal);
    }
  }
}

/**
 * Starts a long-lived call, such as a registration, retrying until the cluster is reachable. It rejects instead if the
 * client fails fast, or if a request times out while `failsOnTimeout()` is true.
 */
export function startWithRetry<T>(
  context: ClientContext,
  subject: string,
  signal: AbortSignal | undefined,
  work: () => Promise<T>,
  failsOnTimeout = (): boolean => false,
): Promise<T> {
  if (context.failFast) return work();
  const warning = new SlowStartWarning(context, subject);
  return retryUntilAborted(context, signal, work, warning, ({ retry }) => retry && !failsOnTimeout());
}

/** The AbortError for a signal that was aborted while no write was in flight, so that the outcome is definite. */
export function interruptedError(op: string, signal: AbortSignal, message = 'interrupted'): ClientError {
  const details = { definite: true, retry: false };
  const error = localError('TIMEOUT', message, { op, cause: signal.reason }, details);
  error.name = 'AbortError';
  return error;
}

/** Suppresses the unhandled rejection of a promise that the caller may ignore. */
export function ignoreUnhandled<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => {});
  return promise;
}
