/* Applies one fault, and judges each application by the promise of recovery in docs/design/guarantees.md. */
import { setTimeout as pause } from 'node:timers/promises';
import { maxCpuWait } from '../cpu-wait.ts';
import { type Application, EXIT_STATUS, type ExitReason, serviceKeyOf } from './applications.ts';
import type { HostFault, Probe } from './faults.ts';
import type { Fleet } from './fleet.ts';
import type { Instance } from './instance.ts';
import { LeaseObserver } from './leases.ts';

const RECOVERY_MS = 15_000;
/** The promise of timeliness: after RECOVERY_MS, an application may be this much behind its twin. */
const CHANGE_MS = 5_000;
/** Nothing is promised about the time to start. */
const START_MS = 60_000;
const TTL_MS = 10_000;
/** A holder with that TTL survives this long without a renewal. */
const LOCK_SURVIVAL_MS = 6_000;
const POLL_INTERVAL_MS = 250;

export type Outcome =
  | { readonly is: 'recovered'; readonly afterMs: number }
  | { readonly is: 'told'; readonly status: number }
  | { readonly is: 'failed'; readonly problem: string };

/** Starts the first instance of each application, and resolves when all of them work. */
export async function startFleet(fleet: Fleet): Promise<void> {
  for (const application of fleet.applications) fleet.replace(application, fleet.startTwin(application));
  const leases = new LeaseObserver(fleet.store.operator, 0);
  for (const application of fleet.applications) {
    const instance = fleet.instanceOf(application.name);
    const stopwatch = startStopwatch(fleet, instance);
    const problem = await waitUntilWorking(
      fleet,
      application,
      instance,
      leases,
      () => stopwatch() > START_MS,
    );
    if (problem !== undefined)
      throw new Error(`${instance.id} does not start: ${problem}; see ${instance.log}`);
  }
}

/** Resolves with the outcome of each application. Afterwards, each has an instance that works. */
export async function applyFault(fleet: Fleet, fault: HostFault): Promise<Record<string, Outcome>> {
  const { store } = fleet;
  const readRegistration = () => store.operator.get(serviceKeyOf(fleet.instanceOf('register')));
  const registration = await readRegistration();
  const cpuWaits = fleet.readCpuWaits();
  const probe = new FaultProbe(fleet);
  await fault.apply(fleet, probe);
  const reasons = new Set(fault.causes);
  if (probe.renewalDelayMs + maxCpuWait(cpuWaits, fleet.readCpuWaits()) > LOCK_SURVIVAL_MS)
    reasons.add('lost lease');
  // The promise counts from when the cluster is available.
  const leases = new LeaseObserver(store.operator, (await readRegistration()).rev);
  const trials = fleet.applications.map(application => new Trial(fleet, application, leases, reasons));
  for (const trial of trials) {
    const problem = probe.problems.get(trial.application.name);
    if (problem !== undefined) trial.fail(`during the fault, ${problem}`);
  }
  // A new change would repair an application that has missed the one during the fault, so that one comes first.
  await Promise.all(trials.map(trial => trial.compareWithTwin()));
  await store.change();
  await Promise.all(trials.map(trial => trial.compareWithTwin()));
  if (fault.keepsRegistration && (await readRegistration()).create !== registration.create)
    trials
      .find(({ application }) => application.name === 'register')
      ?.fail('its healthy server was withdrawn');
  await Promise.all(trials.map(trial => trial.removeHeldKey()));
  return Object.fromEntries(trials.map(trial => [trial.application.name, trial.finish()]));
}

class FaultProbe implements Probe {
  /** By application. */
  readonly problems = new Map<string, string>();
  renewalDelayMs = 0;
  readonly #fleet: Fleet;

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  fail(name: string, problem: string): void {
    if (!this.problems.has(name)) this.problems.set(name, problem);
  }

  async expectWorking(names: readonly string[]): Promise<void> {
    const fleet = this.#fleet;
    const { operator } = fleet.store;
    const leases = new LeaseObserver(operator, (await operator.get('/app/version')).rev);
    const applications = fleet.applications.filter(({ name }) => names.includes(name));
    await Promise.all(
      applications.map(async application => {
        const instance = fleet.instanceOf(application.name);
        const stopwatch = startStopwatch(fleet, instance);
        const problem = await waitUntilWorking(
          fleet,
          application,
          instance,
          leases,
          () => stopwatch() > RECOVERY_MS,
        );
        if (problem !== undefined) this.fail(application.name, problem);
      }),
    );
  }

  async whileRenewalsFail(action: () => Promise<void>): Promise<void> {
    const startedAt = performance.now();
    await action();
    this.renewalDelayMs += performance.now() - startedAt;
  }
}

/** Compares an instance that has lived through a fault with a twin that starts after the repair. */
class Trial {
  readonly application: Application;
  readonly #fleet: Fleet;
  readonly #leases: LeaseObserver;
  /** The status with which the survivor may exit after this fault, if any. */
  readonly #allowedStatus: number | undefined;
  readonly #survivor: Instance;
  readonly #twin: Instance;
  readonly #repairedAt = performance.now();
  readonly #sinceRepair: () => number;
  #outcome: Outcome | undefined;
  #hasLostKey = false;

  constructor(
    fleet: Fleet,
    application: Application,
    leases: LeaseObserver,
    reasons: ReadonlySet<ExitReason>,
  ) {
    this.application = application;
    this.#fleet = fleet;
    this.#leases = leases;
    const { endsAfter } = application;
    this.#allowedStatus = endsAfter && reasons.has(endsAfter) ? EXIT_STATUS[endsAfter] : undefined;
    this.#survivor = fleet.instanceOf(application.name);
    this.#twin = fleet.startTwin(application);
    this.#sinceRepair = startStopwatch(fleet, this.#survivor);
  }

  /** Waits until both instances work, and have the current version. */
  async compareWithTwin(): Promise<void> {
    let sinceTwinWorks = () => 0;
    const waitForTwin = async () => {
      const sinceStart = startStopwatch(this.#fleet, this.#twin);
      const problem = await this.#waitUntilWorking(this.#twin, () => sinceStart() > START_MS);
      sinceTwinWorks = startStopwatch(this.#fleet, this.#survivor);
      return problem;
    };
    const [problem] = await Promise.all([
      waitForTwin(),
      this.#judgeSurvivor(() => sinceTwinWorks() > CHANGE_MS),
    ]);
    if (problem === undefined) return;
    throw new Error(`the twin ${this.#twin.id} does not work: ${problem}; see ${this.#twin.log}`);
  }

  async #judgeSurvivor(isBehindTwin: () => boolean): Promise<void> {
    if (!this.#isSound) return;
    const isOverdue = () => this.#sinceRepair() > RECOVERY_MS && isBehindTwin();
    const problem = await this.#waitUntilWorking(this.#survivor, isOverdue);
    const status = this.#allowedStatus;
    if (problem === undefined)
      this.#outcome ??= { is: 'recovered', afterMs: performance.now() - this.#repairedAt };
    else if (status !== undefined && this.#survivor.exit === status) this.#outcome = { is: 'told', status };
    else this.fail(problem);
  }

  /** A holder must notice that an operator has removed its key. Otherwise the next holder would work beside it. */
  async removeHeldKey(): Promise<void> {
    const { heldKey, endsAfter } = this.application;
    const survivor = this.#survivor;
    if (heldKey === undefined || !this.#isSound) return;
    const key = await heldKey(survivor);
    if (key === undefined) return this.fail('it has lost its key after it had recovered');
    await this.#fleet.store.operator.remove(key);
    const sinceRemoval = startStopwatch(this.#fleet, survivor);
    const isOverdue = () => sinceRemoval() > TTL_MS;
    // A command exits. The library campaigns again.
    this.#hasLostKey = endsAfter === 'lost lease';
    const checkExit = async () =>
      survivor.exit === EXIT_STATUS['lost lease'] ? undefined : 'it did not exit with 3';
    const problem = await (this.#hasLostKey
      ? findLastingProblem(checkExit, isOverdue)
      : this.#waitUntilWorking(survivor, isOverdue));
    if (problem !== undefined) this.fail(`after an operator had removed its key, ${problem}`);
  }

  fail(problem: string): void {
    if (this.#outcome?.is !== 'failed')
      this.#outcome = { is: 'failed', problem: `${problem}; see ${this.#survivor.log}` };
  }

  /** The twin takes the place of an instance that has failed or exited. */
  finish(): Outcome {
    if (this.#isSound && !this.#hasLostKey) this.#twin.signal('SIGKILL');
    else this.#fleet.replace(this.application, this.#twin);
    return this.#outcome ?? { is: 'failed', problem: 'it was not judged' };
  }

  get #isSound(): boolean {
    return this.#outcome === undefined || this.#outcome.is === 'recovered';
  }

  #waitUntilWorking(instance: Instance, isOverdue: () => boolean): Promise<string | undefined> {
    return waitUntilWorking(this.#fleet, this.application, instance, this.#leases, isOverdue);
  }
}

/** Returns a function that gives the milliseconds since now, without the time that a process waited for a CPU. */
function startStopwatch(fleet: Fleet, instance: Instance): () => number {
  const [startedAt, cpuWaits] = [performance.now(), fleet.readCpuWaits([instance])];
  return () => performance.now() - startedAt - maxCpuWait(cpuWaits, fleet.readCpuWaits([instance]));
}

/** Resolves with what is still wrong with an instance when it has exited or is overdue. */
function waitUntilWorking(
  { store }: Fleet,
  { checks }: Application,
  instance: Instance,
  leases: LeaseObserver,
  isOverdue: () => boolean,
): Promise<string | undefined> {
  const findProblem = async () => {
    const problems = await Promise.all(checks.map(check => check(instance, store, leases)));
    return instance.exit === undefined ? problems.find(Boolean) : `it has exited with ${instance.exit}`;
  };
  return findLastingProblem(findProblem, () => instance.exit !== undefined || isOverdue());
}

async function findLastingProblem(
  findProblem: () => Promise<string | undefined>,
  isOver: () => boolean,
): Promise<string | undefined> {
  for (; ; await pause(POLL_INTERVAL_MS)) {
    // The last look starts after the deadline, in case this process itself was stalled.
    const isLast = isOver();
    const problem = await findProblem();
    if (problem === undefined || isLast) return problem;
  }
}
