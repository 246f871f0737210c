import { LASTING_CAMPAIGN, MOVING_QUEUE, RECOVERY, STEADY_REGISTRATION, TURNS } from '../checks/recovery.ts';
import type { Mutant } from './mutant.ts';

/** Bugs that leave an application broken after a fault has passed. */
export const RECOVERY_MUTANTS: readonly Mutant[] = [
  {
    name: 'recovery: a client never repeats a password that was refused',
    file: 'client/connection/connection-login.js',
    find: 'this.#clock.now() >= this.#repeatAt',
    replace: 'false',
    caughtBy: { run: 'recovery', property: RECOVERY, fromSeed: 4 },
  },
  {
    name: 'recovery: a former leader gives up at a denial',
    file: 'client/coordination/lock.js',
    find: 'wait, () => queue.hasEnqueued',
    replace: 'wait, () => false',
    caughtBy: { run: 'recovery', property: LASTING_CAMPAIGN, fromSeed: 77 },
  },
  {
    name: 'recovery: a lost lock is left to expire',
    file: 'client/coordination/lock-queue.js',
    find: 'Lease.revokeLost(this.#lease)',
    replace: 'void 0',
    caughtBy: { run: 'recovery', property: TURNS, fromSeed: 99, needsDefaultThresholds: true },
  },
  {
    name: 'recovery: a waiter that cannot learn of its turn keeps its place',
    file: 'client/coordination/doubt.js',
    find: 'this.#controller.abort()',
    replace: '{}',
    caughtBy: { run: 'recovery', property: MOVING_QUEUE, fromSeed: 24 },
  },
  {
    name: 'recovery: a registration gives up its lease in an outage',
    file: 'client/coordination/lease.js',
    find: 'now >= this.#validUntil && this.#observer === void 0',
    replace: 'now >= this.#validUntil',
    caughtBy: { run: 'recovery', property: STEADY_REGISTRATION, fromSeed: 71 },
  },
];
