import { CoreCluster, type CoreClusterOptions } from '../../sim/core/core-cluster.ts';
import { checkRecovery, repair } from '../../sim/core/recovery.ts';
import { DEFAULT_TIMING } from '../../src/raft/core.ts';
import { setThresholds } from '../../src/tuning/thresholds.ts';
import { Random } from '../../tools/shared/random.ts';
import { RUNS_LONG_TESTS } from './long.ts';

/** The faults of a schedule. Each stage is tested only with faults that it can handle. */
export interface Faults {
  readonly crashes: boolean;
  /** Whether messages can be lost while their link stays up. Otherwise a link delivers them in order. */
  readonly losses: boolean;
  readonly reads: boolean;
  readonly transfers: boolean;
  readonly changes?: boolean;
  readonly snapshots?: boolean;
  /** Whether nodes are told that their leader has crashed, be it true or not. */
  readonly suspicions?: boolean;
}

/** The number of schedules in a test. SCHEDULES=… changes it. */
const SCHEDULE_COUNT = Number(process.env.SCHEDULES ?? (RUNS_LONG_TESTS ? 40 : 3));
const STEPS_PER_SCHEDULE = 600;

/** Runs schedules one after the other. A failure names the seed that reproduces it. */
export function runSchedules(faults: Faults, options: CoreClusterOptions): void {
  for (let seed = 1; seed <= SCHEDULE_COUNT; seed += 1) {
    const schedule = new Schedule(seed, faults, options);
    // The invariant checks read each log from memory, and no schedule writes this much.
    setThresholds({ minEvictionBytes: 1_024 * 1_024, appendBatchBytes: 256 * 1_024 });
    try {
      schedule.run(STEPS_PER_SCHEDULE);
      repair(schedule.cluster);
      checkRecovery(schedule.cluster);
    } catch (error) {
      throw Object.assign(new Error(`seed ${seed}: ${(error as Error).message}`), { cause: error });
    } finally {
      setThresholds();
    }
  }
}

/** The cumulative probability of each kind of step. The remainder up to 1 disturbs links. */
interface StepThresholds {
  readonly deliver: number;
  readonly round: number;
  readonly tick: number;
  readonly request: number;
  readonly disk: number;
}

/** Randomises the mix of steps, since different ratios of faults and load find different bugs. */
function randomThresholds(random: Random): StepThresholds {
  const [deliver, round, tick, request, disk, links] = [0.9, 0.2, 0.5, 0.2, 0.15, 0.15].map(
    maxWeight => maxWeight * (0.1 + random.next()),
  ) as [number, number, number, number, number, number];
  const totalWeight = deliver + round + tick + request + disk + links;
  return {
    deliver: deliver / totalWeight,
    round: (deliver + round) / totalWeight,
    tick: (deliver + round + tick) / totalWeight,
    request: (deliver + round + tick + request) / totalWeight,
    disk: (deliver + round + tick + request + disk) / totalWeight,
  };
}

/** Runs random steps on a cluster that checks its invariants. The same seed gives the same history. */
class Schedule {
  readonly cluster: CoreCluster;
  readonly #random: Random;
  readonly #faults: Faults;
  readonly #thresholds: StepThresholds;
  #commandCount = 0;
  #readCount = 0;

  constructor(seed: number, faults: Faults, options: CoreClusterOptions) {
    this.#random = new Random(seed);
    this.#faults = faults;
    this.#thresholds = randomThresholds(this.#random);
    this.cluster = new CoreCluster({
      timing: { ...DEFAULT_TIMING, heartbeatTicks: 1, electionTicks: 3 },
      ...options,
    });
    this.cluster.installsLate = this.#random.below(2) === 0;
    this.cluster.holdsLogs = this.#random.below(2) === 0;
  }

  run(steps: number): void {
    for (let step = 0; step < steps; step += 1) this.#step();
  }

  #step(): void {
    const { cluster } = this;
    const id = this.#random.pick(cluster.ids);
    const other = this.#random.pick(
      cluster.ids.length === 1 ? [id] : cluster.ids.filter(node => node !== id),
    );
    const roll = this.#random.next();
    const { deliver, round, tick, request: requestThreshold, disk } = this.#thresholds;
    if (!cluster.isRunning(id)) {
      if (roll < 0.3) cluster.restart(id);
    } else if (roll < deliver) {
      cluster.deliver(id, other, 1 + this.#random.below(3));
    } else if (roll < round) {
      cluster.deliverRound();
    } else if (roll < tick) {
      cluster.tick(id, 1 + this.#random.below(3));
    } else if (roll < requestThreshold) {
      this.#sendRequest(id, other);
    } else if (roll < disk) {
      this.#disturbDisk(id);
    } else {
      this.#disturbLinks(id, other);
    }
  }

  #sendRequest(id: string, other: string): void {
    const { cluster } = this;
    const roll = this.#random.next();
    const { leaders } = cluster;
    const leader = leaders.length > 0 ? this.#random.pick(leaders) : undefined;
    if (this.#faults.reads && roll < 0.3) {
      this.#readCount += 1;
      cluster.read(id, this.#readCount);
    } else if (leader !== undefined && this.#faults.transfers && roll < 0.4) {
      cluster.transfer(leader, leader === id ? other : id);
    } else if (leader !== undefined && this.#faults.changes === true && roll < 0.7) {
      this.#changeMembership(leader);
    } else if (leader !== undefined) {
      this.#commandCount += 1;
      cluster.propose(leader, `${this.#random.chance(0.3) ? 'large' : 'c'}${this.#commandCount}`);
    }
  }

  /** Proposes a random membership change: either adds and removes learners, or chooses new voters. */
  #changeMembership(leader: string): void {
    const core = this.cluster.core(leader);
    if (this.#random.chance(0.1)) core.membership?.cancelChange();
    if (core.membership?.changeBlocker !== undefined) return;
    const { nodes, voters } = core.state.configuration;
    if (this.#random.chance(0.4)) {
      const added = this.cluster.ids.filter(id => Object.hasOwn(nodes, id) || this.#random.chance(0.5));
      const remaining = added.filter(id => voters.includes(id) || this.#random.chance(0.8));
      this.cluster.changeMembership(leader, voters, remaining);
      return;
    }
    const members = Object.keys(nodes);
    const newVoters = members.filter(() => this.#random.chance(0.6));
    const next = newVoters.length > 0 ? newVoters : [this.#random.pick(members)];
    this.cluster.changeMembership(leader, next, members, this.#random.chance(0.3));
  }

  #disturbDisk(id: string): void {
    const { cluster } = this;
    const roll = this.#random.next();
    if (this.#faults.snapshots === true && this.#random.chance(0.4)) {
      cluster.compact(id, this.#random.below(4));
    } else if (roll < 0.3) cluster.holdDisk(id);
    else if (roll < 0.5) cluster.sync(id, 1);
    else if (roll < 0.7) cluster.releaseDisk(id);
    else if (this.#faults.crashes) cluster.crash(id);
  }

  #suspectLeaders(): void {
    const { cluster } = this;
    for (const id of cluster.ids.filter(node => cluster.isRunning(node))) {
      const { leader } = cluster.core(id).state;
      if (leader !== null && leader !== id && this.#random.chance(0.7)) cluster.suspect(id, leader);
    }
  }

  #disturbLinks(id: string, other: string): void {
    const { cluster } = this;
    const roll = this.#random.next();
    if (this.#faults.suspicions === true && this.#random.chance(0.3)) this.#suspectLeaders();
    else if (roll < 0.2) cluster.cut(id, other);
    else if (roll < 0.25) cluster.isolate(id);
    else if (roll < 0.5) cluster.heal();
    else if (!this.#faults.losses) return;
    else if (roll < 0.6) cluster.cutOneWay(id, other);
    else if (roll < 0.75) cluster.drop(id, other);
    else if (roll < 0.9) cluster.duplicate(id, other);
    else cluster.reverse(id, other);
  }
}
