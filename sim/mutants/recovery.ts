import { RECOVERY } from '../checks/recovery.ts';
import type { Mutant } from './mutant.ts';

/** Bugs that leave an application broken after a fault has passed. */
export const RECOVERY_MUTANTS: readonly Mutant[] = [
  {
    name: 'recovery: a client never repeats a password that was refused',
    file: 'client/connection/connection-login.ts',
    find: 'this.#clock.now() >= this.#repeatAt',
    replace: 'false',
    caughtBy: { run: 'recovery', property: RECOVERY },
  },
  {
    name: 'recovery: a former leader gives up at a denial',
    file: 'client/coordination/lock.ts',
    find: 'wait, () => queue.hasEnqueued',
    replace: 'wait, () => false',
    caughtBy: 'a leader whose password comes late campaigns until it has it',
  },
  {
    name: 'recovery: a lost lock is left to expire',
    file: 'client/coordination/lock-queue.ts',
    find: 'Lease.revokeLost(this.#lease)',
    replace: 'undefined',
    caughtBy: 'a lock that was lost in an outage passes on before its lease expires',
  },
  {
    name: 'recovery: a waiter that cannot learn of its turn keeps its place',
    file: 'client/coordination/doubt.ts',
    find: 'this.#controller.abort()',
    replace: '{}',
    caughtBy: 'a waiter whose only node has a full disk leaves the queue',
  },
  {
    name: 'recovery: a registration gives up its lease in an outage',
    file: 'client/coordination/lease.ts',
    find: 'now >= this.#validUntil && this.#observer === undefined',
    replace: 'now >= this.#validUntil',
    caughtBy: 'a registration keeps its lease through an outage that outlasts the TTL',
  },
];
