import { ClientError, type Lock, type LockOptions } from '../../client/client.ts';
import { onAbort, withAnySignal } from '../../client/connection/signals.ts';
import { DEFAULT_REQUEST_TIMEOUT_MS } from '../../src/wire/limits.ts';
import type { Application, Workload } from './application.ts';
import { Holders } from './holders.ts';
import { TTL_SECONDS } from './run.ts';

/** How late a timer of a process that is not paused may be. */
const TIMER_MARGIN_MS = 50;

/** A call that waits for the lock. */
interface Waiter {
  readonly name: string;
  /** Whether the call has reported a place in the queue. */
  isQueued: boolean;
  /** A fault can cost a waiter its lease, and so its place. */
  readonly hadFault: () => boolean;
}

type Acquire = (options: LockOptions, onAcquired: (lock: Lock) => void) => Promise<void>;

/** Both ways to take the same lock (docs/guides/coordination.md). */
export function lockWorkloads(): Record<string, Workload> {
  const holders = new Holders('/locks/lock/');
  const waiters = new Set<Waiter>();
  const checkReleased = async (application: Application, lock: Lock): Promise<void> => {
    const hasWritten = await holders.writeGuarded(application, lock);
    application.run.check('a guarded write fails once the lock is released', !hasWritten, application.name);
  };
  return {
    withLock: (application, signal) =>
      checkWait(application, signal, waiters, async (options, onAcquired) => {
        const { client, run, name } = application;
        const hadFault = application.trackFaults();
        let held: Lock | undefined;
        let outcome: unknown = name;
        const work = async (lock: Lock): Promise<string> => {
          held = lock;
          onAcquired(lock);
          try {
            await holders.hold(application, { signal: lock.lost, fence: lock.fence, guard: lock.guard });
            application.throwSometimes();
            return name;
          } catch (error) {
            outcome = error;
            throw error;
          }
        };
        const result = await client
          .withLock('lock', lock => application.runCallback(() => work(lock)), options)
          .catch(error => error);
        if (held === undefined) throw result;
        run.check('withLock settles with the outcome of its callback', result === outcome, name);
        if (!hadFault()) await checkReleased(application, held);
        if (result !== name) throw result;
      }),
    lock: (application, signal) =>
      checkWait(application, signal, waiters, async (options, onAcquired) => {
        const { client, run, name, closing } = application;
        const lock = await client.lock('lock', options);
        const { lost, fence, guard } = lock;
        onAcquired(lock);
        onAbort(lost, () => run.check('close releases a handle without firing lost', !closing.aborted, name));
        try {
          await withAnySignal([lost, closing], stop =>
            holders.hold(application, { signal: stop, fence, guard }),
          );
        } finally {
          run.check('close releases a handle', !(closing.aborted && lock.isHeld), name);
          await lock.release();
        }
        if (!lost.aborted) await checkReleased(application, lock);
      }),
  };
}

/** Checks when and how the wait for the lock ends. */
async function checkWait(
  application: Application,
  signal: AbortSignal,
  waiters: Set<Waiter>,
  acquire: Acquire,
): Promise<void> {
  const { run, host } = application;
  const [name, hadFault, wasPaused] = [
    application.uniqueValue(),
    application.trackFaults(),
    application.trackPauses(),
  ];
  const waiter: Waiter = { name, isQueued: false, hadFault };
  const ahead = [...waiters].filter(({ isQueued }) => isQueued);
  const wait = run.rng.chance(0.4) ? run.rng.pick([0, 0.5, 1]) : undefined;
  const deadline = host.clock.now() + (wait ?? Number.POSITIVE_INFINITY) * 1_000;
  let holderNamedAt = Number.POSITIVE_INFINITY;
  const onWait = (): void => {
    waiter.isQueued = true;
    if (wait === 0) application.expectSoon('`wait: 0` tries once', () => !waiters.has(waiter));
    holderNamedAt = Math.min(holderNamedAt, host.clock.now());
  };
  const onEnd = (): void => {
    if (!waiters.delete(waiter) || !wait || wasPaused()) return;
    // Until a node has named a holder, the lock may be free, and the attempt may take one more request timeout.
    const endsBy = Math.max(deadline, Math.min(holderNamedAt, deadline + DEFAULT_REQUEST_TIMEOUT_MS));
    run.check('`wait` limits the wait', host.clock.now() < endsBy + TIMER_MARGIN_MS, name);
  };
  const onAcquired = (lock: Lock): void => {
    onEnd();
    run.check('a lock is held when it is acquired', lock.isHeld, name);
    const overtaken = ahead.find(other => waiters.has(other) && !other.hadFault());
    run.check('waiters acquire a lock in request order', !overtaken, `${name} overtakes ${overtaken?.name}`);
    onAbort(lock.lost, () => run.check('a lock is lost only through a fault', hadFault(), name));
  };
  waiters.add(waiter);
  const options = { ttl: TTL_SECONDS, value: name, signal, onWait, ...(wait !== undefined && { wait }) };
  const stopChecking = application.expectEndOnAbort(signal, () => !waiters.has(waiter));
  try {
    await acquire(options, onAcquired);
  } catch (error) {
    if (error instanceof ClientError && error.code === 'CONFLICT') {
      const isDue = host.clock.now() > deadline - 1 && /a\d+\.\d+" has it/.test(error.message);
      run.check('CONFLICT comes only after `wait`, and names the holder', isDue, `${name}: ${error.message}`);
    }
    throw error;
  } finally {
    onEnd();
    stopChecking();
  }
}
