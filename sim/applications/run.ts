import { type Client, type ClientOptions, connect } from '../../client/client.ts';
import type { Operation } from '../checks/register.ts';
import { timeLimitMs } from '../checks/time-limit.ts';
import { Violation, violationFromError } from '../checks/violation.ts';
import type { Rng } from '../core/rng.ts';
import { Simulation } from '../system/simulation.ts';
import { MS } from '../world/event-loop.ts';
import { choosePriorities, type Priorities } from '../world/priorities.ts';
import { chooseTuning, type Tuning } from '../world/tuning.ts';

export const ROOT_LOGIN = { user: 'root', password: 'the password of root' };

/** Every clock is at most this much fast or slow. Two of them then differ by less than the margin of a lease. */
export const MAX_DRIFT = 0.04;

/** The TTL of the leases of all workloads. */
export const TTL_SECONDS = 2;

/** The long ones outlast a TTL, and the timeout of a request. */
export const FAULT_DURATIONS_MS = [50, 700, 2_500, 5_500];

/** What the nodes, the applications and the checks of one run share. No application learns anything through it. */
export class Run {
  readonly seed: number;
  readonly simulation: Simulation;
  readonly rng: Rng;
  readonly tuning: Tuning;
  readonly priorities: Priorities | undefined;
  /** Whether the applications use a cluster that was restored from a backup. */
  readonly startsFromBackup: boolean;
  hasAccessControl = false;
  /** The native and etcd calls that must be linearizable together. */
  readonly history: Operation[] = [];
  /** How often each fault was injected, and each workload was completed. */
  readonly counts = new Map<string, number>();
  violation: Violation | undefined;
  /** See `ApplicationsResult`. */
  recoveryMs: number | undefined;
  delaysMs: readonly number[] = [];
  /** False from the first fault of a node or a connection until the cluster has recovered from the last. */
  isHealthy = true;
  readonly #trace: ((line: string) => void) | undefined;

  /** A scenario has the settings of a user, and leaves only the timing and the minor choices to its seed. */
  constructor(seed: number, trace: ((line: string) => void) | undefined, isScenario = false) {
    this.seed = seed;
    this.simulation = new Simulation(seed);
    this.rng = this.simulation.rng.fork();
    const choices = this.rng.fork();
    this.tuning = isScenario ? { thresholds: {}, preemption: undefined } : chooseTuning(choices);
    this.startsFromBackup = !isScenario && choices.chance(0.25);
    this.priorities = isScenario ? undefined : choosePriorities(seed);
    this.#trace = trace;
  }

  /** A client with all permissions, unless the options name another user. */
  connect(
    addresses: readonly string[],
    { user = ROOT_LOGIN.user, password = ROOT_LOGIN.password, ...options }: ClientOptions = {},
  ): Client {
    const login = this.hasAccessControl ? { user, password } : { user: '' };
    return connect(addresses, { tls: false, ...login, ...options });
  }

  /** The true time in milliseconds. */
  get now(): number {
    return this.simulation.timeline.now / MS;
  }

  sleep(milliseconds: number): Promise<void> {
    return new Promise(resolve => this.simulation.timeline.after(milliseconds * MS, resolve));
  }

  randomClockRate(): number {
    return 1 + this.rng.pick([-MAX_DRIFT, 0, MAX_DRIFT]);
  }

  trace(text: string): void {
    this.#trace?.(`${(this.now / 1_000).toFixed(6).padStart(10)} ${text}`);
  }

  count(event: string, subject: string): void {
    this.counts.set(event, (this.counts.get(event) ?? 0) + 1);
    this.trace(`${subject}: ${event}`);
  }

  /** Records a broken promise. It does not throw, since the library would catch the exception of a callback. */
  check(promise: string, isKept: boolean, details: string): void {
    if (!isKept) this.fail(details, new Violation(promise, details));
  }

  fail(source: string, error: unknown): void {
    if (this.violation !== undefined) return;
    this.violation = error instanceof Violation ? error : violationFromError(source, error);
    this.trace(`VIOLATED: ${this.violation.message}`);
  }

  /** Waits until `unmet` returns nothing. If that takes longer than `timeLimitMs` allows, what it returns has broken the promise. */
  async expectWithin(
    promisedMs: number,
    promise: string,
    unmet: () => string[],
    since = this.now,
  ): Promise<void> {
    const limitMs = timeLimitMs(promisedMs);
    while (this.violation === undefined && this.now < since + limitMs && unmet().length > 0)
      await this.sleep(50);
    this.check(promise, unmet().length === 0, `after ${limitMs} ms: ${unmet().join(', ')}`);
  }
}
