import type { Condition } from '../../src/wire/key-ops.ts';
import { linkSignals, withAnySignal } from '../connection/signals.ts';
import { type ClientContext, retryUntilAborted } from '../context/context.ts';
import { ClientError, hasCode, isQuotaExceeded } from '../errors.ts';
import type { KeepOptions } from '../options.ts';
import { createCandidate, toHandle } from './lock.ts';
import type { QueueEntry } from './lock-queue.ts';

/** What `lead` and `once` pass to their callback. */
export interface Turn {
  /** Aborted when the lock or leadership is lost, the caller's `signal` is aborted, or the client is closed. */
  readonly signal: AbortSignal;
  /** The fencing token, which increases with each holder. */
  readonly fence: number;
  /** Pass it as `if`, and the write fails with CONFLICT after a loss. */
  readonly guard: Condition & { readonly key: string; readonly create: number };
}

/** Runs `work` while this client leads. Resolves with undefined when the client is closed. */
export async function lead<T>(
  context: ClientContext,
  name: string,
  value: string,
  work: (turn: Turn) => Promise<T>,
  options: KeepOptions,
): Promise<T | undefined> {
  try {
    return await runWhileHolding(
      context,
      options.signal,
      createCandidate(context, name, value, options),
      work,
    );
  } catch (error) {
    // An API that `work` awaited may have wrapped the signal's abort reason in its own error.
    const reason = error instanceof Error && error.name === 'AbortError' ? error.cause : error;
    if (reason instanceof ClientError && reason.code === 'SHUTTING_DOWN' && !reason.retry) return undefined;
    throw error;
  }
}

/**
 * Acquires a lock or leadership, runs `work`, and releases it. If the lock or leadership is lost, discards the outcome
 * of `work`, reacquires, and runs `work` again. Reacquiring is retried until `signal` is aborted or the client is
 * closed.
 */
export function runWhileHolding<T>(
  context: ClientContext,
  signal: AbortSignal | undefined,
  acquire: () => Promise<QueueEntry>,
  work: (turn: Turn) => Promise<T>,
): Promise<T> {
  return withAnySignal([signal, context.closing], async stopSignal => {
    // Also retry if the lease quota is exceeded, since the lost lease may count towards the quota until it expires.
    const isRetryable = (error: ClientError) => error.retry || isQuotaExceeded(error);
    for (
      let queueEntry = await acquire();
      ;
      queueEntry = await retryUntilAborted(context, stopSignal, acquire, undefined, isRetryable)
    ) {
      const handle = toHandle(context, queueEntry);
      const { lost, fence, guard } = handle;
      try {
        // Never unlinked, since a task that `work` started may outlive `work`. Both sources are short-lived, so nothing leaks.
        const turn = { signal: linkSignals([lost, stopSignal]).signal, fence, guard };
        const result = await queueEntry.runCallback(() => work(turn));
        if (!lost.aborted || stopSignal.aborted) return result;
      } catch (error) {
        if (stopSignal.aborted || !(lost.aborted || (await isGuardFailure(context, guard, error))))
          throw error;
      } finally {
        await handle[Symbol.asyncDispose]();
      }
    }
  });
}

/** Whether `error` means that the guard failed. A write can discover the loss before `lost` is aborted. */
async function isGuardFailure(
  context: ClientContext,
  guard: Turn['guard'],
  error: unknown,
): Promise<boolean> {
  if (!hasCode(error, 'CONFLICT')) return false;
  const reply = await context.request('get', { key: guard.key }).catch(() => undefined);
  return reply !== undefined && reply.create !== guard.create;
}
