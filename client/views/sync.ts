/*
 * `client.sync`. Each view learns the store's revision from a linearizable read, and waits until it has published that
 * revision. If its own keys have not changed, it gets there through a progress notification.
 */
import { onAbort } from '../connection/signals.ts';
import { type ClientContext, interruptedError, type SyncLimits } from '../context/context.ts';
import { closedError, localError } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import type { WatchTarget } from './watch.ts';

export async function sync(
  context: ClientContext,
  { timeout = context.timeout, signal }: CallOptions,
): Promise<void> {
  if (!Number.isSafeInteger(timeout) || timeout < 1)
    throw localError('BAD_REQUEST', '"timeout" must be a positive integer (milliseconds)', { op: 'sync' });
  if (signal?.aborted) throw interruptedError('sync', signal);
  const limits = { timeout, deadline: context.awakeClock.now() + timeout, signal };
  await Promise.all(Array.from(context.openViews, view => view.sync(limits)));
  if (context.closing.aborted) throw closedError('sync');
}

interface Waiter {
  /** Undefined until the read has returned. */
  rev: number | undefined;
  readonly resolve: (isReached: boolean) => void;
}

/** The calls of `sync` that wait for one view. */
export class SyncWaiters {
  readonly #context: ClientContext;
  readonly #subject: string;
  readonly #onNewRevision: () => void;
  readonly #waiters = new Set<Waiter>();

  constructor(context: ClientContext, subject: string, onNewRevision: () => void) {
    this.#context = context;
    this.#subject = subject;
    this.#onNewRevision = onNewRevision;
  }

  /** The latest revision that a call waits for, or 0. */
  get latestRev(): number {
    let latest = 0;
    for (const { rev = 0 } of this.#waiters) latest = Math.max(latest, rev);
    return latest;
  }

  /** Resolves with true when the view has reached the store's present revision, and with false on `interrupt`. */
  wait(target: WatchTarget, { timeout, deadline, signal }: SyncLimits): Promise<boolean> {
    const { awakeClock } = this.#context;
    const remainingMs = () => Math.max(1, Math.round(deadline - awakeClock.now()));
    const message = `${this.#subject} has not caught up within ${timeout} ms`;
    const cleanUps: (() => void)[] = [];
    return new Promise<boolean>((resolve, reject) => {
      const waiter: Waiter = { rev: undefined, resolve };
      this.#waiters.add(waiter);
      cleanUps.push(() => this.#waiters.delete(waiter));
      if (signal) cleanUps.push(onAbort(signal, () => reject(interruptedError('sync', signal))));
      readRevision(this.#context, target, { timeout: remainingMs(), signal }).then(rev => {
        if (!this.#waiters.has(waiter)) return;
        // The timer starts only now, since the error of a read that times out says more.
        const timer = awakeClock.after(remainingMs(), () =>
          reject(localError('TIMEOUT', message, { op: 'sync' }, { definite: true })),
        );
        cleanUps.push(() => timer.stop());
        waiter.rev = rev;
        this.#onNewRevision();
      }, reject);
    }).finally(() => {
      for (const cleanUp of cleanUps) cleanUp();
    });
  }

  /** The view has published every change up to this revision. */
  reach(reachedRev: number): void {
    for (const { rev, resolve } of this.#waiters) if (rev !== undefined && rev <= reachedRev) resolve(true);
  }

  /** The view is closed, or starts again. In a cluster that was replaced, the awaited revisions may never come. */
  interrupt(): void {
    for (const { resolve } of this.#waiters) resolve(false);
  }
}

/** Reads a target of the view, since the user may have no permission for any other key. */
async function readRevision(
  context: ClientContext,
  target: WatchTarget,
  options: CallOptions,
): Promise<number> {
  const reply =
    'key' in target
      ? context.request('get', { key: target.key }, options)
      : context.request('list', { prefix: target.prefix, limit: 1 }, options);
  return (await reply).rev;
}
