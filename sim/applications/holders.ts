import type { Turn } from '../../client/client.ts';
import type { Application } from './application.ts';

/** The applications that believe that they hold one lock or leadership. */
export class Holders {
  /** The prefix of the queue in the store. */
  readonly #queue: string;
  readonly #current = new Map<AbortSignal, Application>();
  #lastFence = 0;

  constructor(queue: string) {
    this.#queue = queue;
  }

  /** Does what a holder does: it works for a while, and writes under its guard. */
  async hold(application: Application, turn: Turn): Promise<void> {
    const { run, name } = application;
    const { signal, fence } = turn;
    const details = `${name} holds ${this.#queue} with fence ${fence}`;
    run.trace(details);
    if (!signal.aborted) {
      for (const [otherSignal, other] of this.#current) {
        const isExcused = otherSignal.aborted || !other.isAwake;
        const promise = 'lost fires before a lock passes to another holder, unless the process is paused';
        run.check(promise, isExcused, `${details}, and so does ${other.name}`);
      }
      run.check('the fence increases with each holder', fence > this.#lastFence, details);
      this.#lastFence = fence;
    }
    this.#current.set(signal, application);
    try {
      await application.idle(run.rng.pick([5, 300]), signal);
      await this.writeGuarded(application, turn);
    } finally {
      this.#current.delete(signal);
    }
  }

  /** Resolves with whether the guard held. */
  async writeGuarded(
    { run, client, name }: Application,
    { fence, guard }: Omit<Turn, 'signal'>,
  ): Promise<boolean> {
    const write = { op: 'set', key: `/fences${this.#queue}`, value: String(fence), prev: true } as const;
    const readHead = {
      op: 'range',
      key: this.#queue,
      to: `${this.#queue}~`,
      by: 'create',
      limit: 1,
    } as const;
    const reply = await client.txn({ if: guard, then: [write, readHead] });
    if (!reply.succeeded) return false;
    const [{ prev }, { entries }] = reply.results;
    const details = `${name} wrote with fence ${fence} after ${prev?.value}, while ${entries?.[0]?.key} was first`;
    run.check('a guarded write fails once the lock is lost', Number(prev?.value ?? 0) <= fence, details);
    run.check('a guard holds only for the first in the queue', entries?.[0]?.key === guard.key, details);
    return true;
  }
}
