/*
 * A seeded run of the whole system. Applications on the real client library, and clients of the etcd port, use three
 * nodes while all of them have faults. Each violation is named after the promise in the documentation that it breaks.
 * The checks use only what an application can observe; `World` checks the inside of the nodes.
 */
import type { Client } from '../../client/client.ts';
import { addEventsListener } from '../../server/ports/events.ts';
import { setThresholds } from '../../src/tuning/thresholds.ts';
import { checkLinearizable } from '../checks/linearizability.ts';
import type { Violation } from '../checks/violation.ts';
import { changeAccess, changePassword, checkLoginAfterRestart, enableAccessControl } from './access.ts';
import {
  Application,
  CLIENT_FAULTS,
  type ClientFault,
  countReferences,
  type Workload,
} from './application.ts';
import { checkMove } from './availability/move.ts';
import { Outage } from './availability/outage.ts';
import { checkPausingFollower } from './availability/pausing-follower.ts';
import { checkGracefulRestart } from './availability/restart.ts';
import { Cluster } from './cluster.ts';
import { coordinationWorkloads, EXPIRY_MARGIN_MS, LEASED_PREFIXES } from './coordination.ts';
import { Discovery } from './discovery.ts';
import { documentWorkload } from './documents.ts';
import { etcdWorkloads } from './etcd.ts';
import { keyWorkloads, valuesAt } from './keys.ts';
import { lockWorkloads } from './locks.ts';
import { observePair } from './observers.ts';
import { checkRecovery } from './recovery/recovery.ts';
import { checkRestore, restoreInPlace } from './restore.ts';
import { FAULT_DURATIONS_MS, Run, TTL_SECONDS } from './run.ts';
import { syncWorkloads } from './sync.ts';
import { checkTimeliness } from './timeliness/timeliness.ts';
import { transfer, Views } from './views.ts';

const DEFAULT_FAULT_DURATION_MS = 8_000;
/** Covers a timeout that began during a fault, and the leases of dead holders, which each new leader extends. */
const RECOVERY_TIMEOUT_MS = 20_000;
/** Service returns within three seconds of a repair. */
const REPAIR_TIMEOUT_MS = 3_000;
const EXPIRY_TIMEOUT_MS = TTL_SECONDS * 1_000 + EXPIRY_MARGIN_MS;
const APPLICATIONS = 3;
const CONCURRENT_WORKLOADS = 3;

export interface ApplicationsOptions {
  /** The length of the fault phase in milliseconds. */
  readonly duration?: number;
  readonly trace?: ((line: string) => void) | undefined;
}

export interface ApplicationsResult {
  readonly violation: Violation | undefined;
  /** How often each fault was injected, and each workload was completed. */
  readonly counts: ReadonlyMap<string, number>;
  /** The longest gap in service while only a majority was healthy. Undefined if it had to wait for slow lookups. */
  readonly recoveryMs: number | undefined;
  /** How long each observer took to see each change while nodes were behind, if it could reach a healthy one. */
  readonly delaysMs: readonly number[];
}

/** Runs a seed. It takes over the platform of this thread, so runs cannot overlap. */
export function simulateApplications(
  seed: number,
  { duration = DEFAULT_FAULT_DURATION_MS, trace }: ApplicationsOptions = {},
): Promise<ApplicationsResult> {
  return simulateRun(new Run(seed, trace), run => new Deployment(run).play(duration));
}

/** Runs the recovery check of a seed, on a cluster of its own. It cannot overlap another run either. */
export function simulateRecovery(
  seed: number,
  { trace }: Pick<ApplicationsOptions, 'trace'> = {},
): Promise<ApplicationsResult> {
  return simulateRun(new Run(seed, trace), checkRecovery);
}

export async function simulateRun(run: Run, play: (run: Run) => Promise<void>): Promise<ApplicationsResult> {
  const { emitWarning } = process;
  // The library rightly warns of long outages.
  process.emitWarning = warning => run.trace(`warning: ${warning}`);
  const stopListening = addEventsListener(({ message }) => run.trace(message));
  run.trace(`tuning: ${JSON.stringify(run.tuning)}`);
  setThresholds(run.tuning.thresholds);
  run.simulation.start();
  try {
    await play(run);
  } catch (error) {
    run.fail('the simulator', error);
  } finally {
    run.simulation.stop();
    setThresholds();
    stopListening();
    process.emitWarning = emitWarning;
  }
  const { violation, counts, recoveryMs, delaysMs } = run;
  return { violation, counts, recoveryMs, delaysMs };
}

/** The cluster and the applications of a run, and the schedule of their faults. */
class Deployment {
  readonly #run: Run;
  readonly #cluster: Cluster;
  /** All that were ever started, each with the number of transactions that its observers have seen. */
  readonly #applications = new Map<Application, () => number[]>();
  readonly #workloads: [string, Workload][];
  readonly #clientFaults: readonly ClientFault[];
  readonly #discovery: Discovery | undefined;
  readonly #views: Views | undefined;
  readonly #faults: Promise<void>[] = [];
  #isActive = true;

  /** Each seed has only some of the workloads and faults, so that these meet more often (swarm testing). */
  constructor(run: Run) {
    const { rng } = run;
    this.#run = run;
    this.#cluster = new Cluster(run);
    const workloads = {
      ...lockWorkloads(),
      ...coordinationWorkloads(),
      ...keyWorkloads(),
      ...etcdWorkloads(),
      ...syncWorkloads(),
    };
    this.#workloads = rng.shuffled(Object.entries(workloads)).slice(0, rng.between(3, 8));
    this.#clientFaults = rng.shuffled(CLIENT_FAULTS).slice(0, rng.between(1, 3));
    this.#discovery = rng.chance(0.3) ? new Discovery() : undefined;
    this.#views = rng.chance(0.4) ? new Views() : undefined;
    if (this.#views !== undefined) this.#workloads.push(['transfer', transfer]);
  }

  async play(durationMs: number): Promise<void> {
    const run = this.#run;
    const { rng } = run;
    const cluster = this.#cluster;
    const auditor = await this.#setUp();
    const hasNodeFaults = rng.chance(0.7);
    if (rng.chance(0.35))
      this.#inBackground('the operator', cluster.replaceMember(auditor, rng.below(durationMs)));
    for (
      const end = run.now + durationMs;
      run.now < end && run.violation === undefined;
      await run.sleep(250)
    ) {
      while (this.#living.length < APPLICATIONS) this.#startApplication();
      if (hasNodeFaults && rng.chance(0.15))
        this.#inBackground('a fault', cluster.injectFault(this.#living.map(({ name }) => name)));
      if (run.hasAccessControl && rng.chance(0.1))
        this.#inBackground(
          'the administrator',
          rng.pick([changeAccess, changePassword])(run, auditor, cluster.addresses),
        );
    }
    this.#isActive = false;
    await Promise.all(this.#faults);
    if (run.violation === undefined) await this.#checkRecovery(auditor);
    if (run.violation === undefined && rng.chance(0.2))
      await checkRestore(run, auditor, rng.pick(cluster.members));
    await auditor.close();
    if (run.violation === undefined && run.hasAccessControl)
      await checkLoginAfterRestart(run, cluster.members);
    if (run.violation === undefined) await this.#checkAvailability();
    await cluster.stop();
  }

  /** The seed chooses the size of the cluster, and how its machines find each other. */
  async #checkAvailability(): Promise<void> {
    const [run, cluster] = [this.#run, this.#cluster];
    const administrator = run.connect(cluster.addresses);
    if (run.rng.chance(0.35)) await cluster.grow(administrator);
    if (run.rng.chance(0.5)) await cluster.useHostNames(administrator);
    if (cluster.members.length > 3 && run.rng.chance(0.5)) await checkMove(run, cluster, administrator);
    await administrator.close();
    if (run.rng.chance(0.2)) await checkGracefulRestart(run, cluster);
    if (run.violation === undefined && run.rng.chance(0.25)) await checkPausingFollower(run, cluster);
    if (run.violation === undefined) run.delaysMs = await checkTimeliness(run, cluster);
    if (run.violation === undefined) run.recoveryMs = await new Outage(run, cluster).play();
  }

  /** Starts the cluster, with or without access control, a schema and a restore. Returns a client with all permissions. */
  async #setUp(): Promise<Client> {
    const run = this.#run;
    const { addresses } = this.#cluster;
    await this.#cluster.start();
    const founder = run.connect(addresses, { timeout: RECOVERY_TIMEOUT_MS });
    await founder.set('/started', '');
    if (run.rng.chance(0.4)) this.#workloads.push(['document', await documentWorkload(run, founder)]);
    run.hasAccessControl = !run.rng.chance(0.6);
    if (!run.hasAccessControl && !run.startsFromBackup) return founder;
    if (run.hasAccessControl) await enableAccessControl(founder);
    await founder.close();
    if (run.startsFromBackup) await restoreInPlace(run, this.#cluster.members);
    const administrator = run.connect(addresses, { timeout: RECOVERY_TIMEOUT_MS });
    // The applications expect a leader.
    if (run.startsFromBackup) await administrator.set('/started', '');
    return administrator;
  }

  get #living(): Application[] {
    return [...this.#applications.keys()].filter(({ state }) => state === 'running');
  }

  #startApplication(): void {
    const etcdAddresses = () => this.#cluster.members.flatMap(({ options }) => options.etcd ?? []);
    const application = new Application(
      this.#run,
      `a${this.#applications.size + 1}`,
      this.#cluster.addresses,
      etcdAddresses,
    );
    this.#applications.set(application, observePair(application));
    this.#discovery?.join(application);
    this.#views?.join(application);
    for (let count = 0; count < CONCURRENT_WORKLOADS; count += 1) void this.#work(application);
  }

  async #work(application: Application): Promise<void> {
    const { rng } = this.#run;
    while (this.#isActive && application.state === 'running') {
      if (rng.chance(0.12)) this.#faults.push(this.#injectClientFault(application));
      await application.perform(...rng.pick(this.#workloads));
      await application.idle(400);
    }
  }

  /** Strikes soon after a workload has started, since most races are among its first round trips. */
  async #injectClientFault(application: Application): Promise<void> {
    const { rng } = this.#run;
    await this.#run.sleep(rng.next() * rng.pick([0.1, 10, 30, 500]));
    await application.suffer(rng.pick(this.#clientFaults), rng.pick(FAULT_DURATIONS_MS));
  }

  #inBackground(source: string, work: Promise<void>): void {
    this.#faults.push(work.catch(error => this.#run.fail(source, error)));
  }

  /** Starts one more workload in each application, for which the earlier faults are no excuse. */
  async #resumeWork(): Promise<void> {
    const run = this.#run;
    await run.sleep(REPAIR_TIMEOUT_MS);
    // Only a request reveals that a connection was silently dropped, whether it is between nodes or to one.
    const probes = this.#cluster.addresses.map(address => run.connect([address]));
    const clients = [...probes, ...this.#living.map(({ client }) => client)];
    await Promise.all(clients.map(client => client.get('/started', { timeout: RECOVERY_TIMEOUT_MS })));
    await Promise.all(probes.map(probe => probe.close()));
    run.isHealthy = true;
    for (const application of this.#living) void application.perform(...run.rng.pick(this.#workloads));
  }

  async #checkRecovery(auditor: Client): Promise<void> {
    const run = this.#run;
    const survivors = [...this.#applications.keys()].filter(({ state }) => state !== 'killed');
    const pendingCalls = (): string[] =>
      survivors.flatMap(({ name, pending, state }) =>
        pending.filter(call => call !== 'watch' || state === 'closed').map(call => `${call} of ${name}`),
      );
    await run.expectWithin(RECOVERY_TIMEOUT_MS, 'every call ends once the faults are repaired', pendingCalls);
    if (!run.isHealthy && run.violation === undefined) {
      await this.#resumeWork();
      await run.expectWithin(RECOVERY_TIMEOUT_MS, 'every call ends in a healthy cluster', pendingCalls);
    }
    await run.expectWithin(
      RECOVERY_TIMEOUT_MS,
      'every instance is registered again, or knows its successor, and services() lists them',
      () => this.#discovery?.findDisagreements() ?? [],
    );
    const [, commits = 0] = await valuesAt(auditor, '/pair/');
    const isBehind = (application: Application) =>
      this.#applications
        .get(application)?.()
        .some(seen => seen < Number(commits));
    await run.expectWithin(RECOVERY_TIMEOUT_MS, 'watches, caches and settings catch up', () =>
      this.#living.filter(isBehind).map(({ name }) => name),
    );
    if (this.#views !== undefined)
      await run.expectWithin(RECOVERY_TIMEOUT_MS, 'views catch up', await this.#views.trackCatchUp(auditor));
    await Promise.all(survivors.map(application => application.close()));
    await run.expectWithin(1_000, 'closing a client ends its calls', pendingCalls);
    for (const { name, signal } of survivors)
      run.check('a call that has ended leaves nothing on its signal', countReferences(signal) === 0, name);
    const caches = LEASED_PREFIXES.map(prefix => auditor.cached(prefix));
    await Promise.all(caches.map(({ ready }) => ready));
    await run.expectWithin(EXPIRY_TIMEOUT_MS, 'the leases of a process that has ended expire', () =>
      caches.flatMap(cache => cache.entries().map(({ key }) => key)),
    );
    const verdict = checkLinearizable(run.history);
    if (!verdict.ok) run.check('native and etcd calls are linearizable', false, verdict.explanation);
  }
}
