import { currentPlatform } from '../../client/connection/platform.ts';
import { Simulation } from '../../sim/system/simulation.ts';
import { sleep } from '../../src/ports/clock.ts';
import { holdClockDuringThreadPoolWork } from './thread-pool.ts';

/** A test holds for every seed. `SEED=7 npm test` tries another order of events. */
const SEED = Number(process.env.SEED ?? 1);

let running: Simulation | undefined;

holdClockDuringThreadPoolWork(work => running?.holdClock(work) ?? work);

/**
 * Runs a suite on simulated time and sockets: `describe('a lease', simulated(() => { … }))`. Within it, `connect`,
 * `LineClient`, `startNode`, `TestCluster`, `runInProcess` and `eventually` all use the simulation. Time passes only
 * while everything waits, so a test may wait for minutes, and assert exactly when something happens. Simulated
 * suites cannot be nested.
 */
export function simulated(declare: (this: Mocha.Suite) => void): (this: Mocha.Suite) => void {
  return function () {
    this.ctx.isSimulated = true; // for `npm run mutate`; nested suites inherit it
    before(() => {
      stopSimulation(); // Mocha skips the last `after` hook of a suite if an earlier one fails.
      running = new Simulation(SEED);
      running.start();
    });
    declare.call(this);
    after(stopSimulation);
  };
}

function stopSimulation(): void {
  running?.stop();
  running = undefined;
}

export function isSimulated(): boolean {
  return running !== undefined;
}

/** The simulation of the current suite, for its network and for further processes. */
export function simulation(): Simulation {
  if (running === undefined) throw new Error('this needs simulated time: wrap the suite in simulated(…)');
  return running;
}

/** Lets simulated time pass. */
export function advance(milliseconds: number): Promise<void> {
  return sleep(simulation().main.clock, milliseconds);
}

/** Monotonic simulated time, in milliseconds. */
export function now(): number {
  return simulation().main.clock.now();
}

/** The wall-clock time that nodes and clients see, simulated or real. */
export function date(): number {
  return currentPlatform().clock.date();
}
