import type { OutcomeCounts } from '../checks/history.ts';
import { Violation } from '../checks/violation.ts';
import { Rng } from '../core/rng.ts';
import { MS } from './event-loop.ts';
import { type Fault, FaultSchedule } from './fault-schedule.ts';
import { Operator, type OperatorAction } from './operator.ts';
import { RollingUpgrades } from './upgrades.ts';
import { World } from './world.ts';

/** The length of the fault phase, and the time limit for the recovery afterwards. */
const DEFAULT_FAULT_DURATION_MS = 60_000;
const RECOVERY_TIMEOUT_MS = 10_000;
/** The random client deletes open-ended ranges, so its keys must sort after those of all other clients. */
const RANDOM_CLIENT_PREFIX = '/z/';

export interface SimulateOptions {
  /** The length of the fault phase in milliseconds; a minute by default. */
  readonly duration?: number;
  readonly trace?: (line: string) => void;
  /** Called with the world before the simulation starts. */
  readonly onWorld?: (world: World) => void;
}

export interface SeedResult {
  readonly seed: number;
  readonly violation: Violation | undefined;
  readonly seconds: number;
  readonly callbacks: number;
  readonly elections: number;
  readonly restores: number;
  readonly configurations: number;
  readonly entries: number;
  readonly restarts: number;
  readonly tally: OutcomeCounts;
  readonly searchSteps: number;
  readonly faults: ReadonlyMap<Fault, number>;
  readonly operatorActions: ReadonlyMap<OperatorAction, number>;
  /** The number of revisions that watchers received, and how often a watcher resumed at another node. */
  readonly watchedRevisions: number;
  readonly resumed: number;
}

/** Runs a seed: a cluster with faults, and then its recovery. */
export function simulate(
  seed: number,
  { duration = DEFAULT_FAULT_DURATION_MS, trace, onWorld }: SimulateOptions = {},
): SeedResult {
  const rng = new Rng(seed);
  const world = new World({
    seed,
    size: rng.pick([3, 3, 3, 5, 5, 4, 2]),
    drift: rng.pick([0, 0.01, 0.1, 0.3]),
    deliversStaleMessages: rng.chance(0.5),
    segmentBytes: rng.pick([2_000, 16_384, 200_000]),
    voteFileBytes: rng.pick([200, 2_000]),
    limits: {
      entries: rng.pick([25, 80, 300, 100_000]),
      bytes: 67_108_864,
      tail: rng.pick([0, 3, 40]),
      chunkBytes: rng.pick([300, 5_000, 131_072]),
      catchUp: rng.pick([0, 5_000, 1_000_000]),
    },
    history: { revisions: rng.pick([20, 60, 60, 250]), characters: 10_000_000 },
    trace,
  });
  onWorld?.(world);
  for (const node of world.nodes) world.timeline.after(rng.below(500) * MS, () => world.start(node));
  const keys = ['/a', '/b', '/c', '/d', '/e'].slice(0, rng.between(1, 5));
  const meanPauseUs = rng.pick([30, 100, 300]) * MS;
  const clients = rng.between(2, 5);
  const largeShare = rng.chance(0.1) ? 0.2 : 0;
  for (let client = 1; client <= clients; client += 1) {
    world.addClient(`c${client}`, { keys, maxPending: rng.pick([1, 3, 8]), meanPauseUs, largeShare });
  }
  const orderedClients = rng.between(0, 2);
  for (let client = 1; client <= orderedClients; client += 1) world.addOrderedClient(`o${client}`);
  const watchers = rng.between(0, 3);
  for (let watcher = 1; watcher <= watchers; watcher += 1) {
    world.addWatcher(`w${watcher}`, rng.pick(['/', '/a', RANDOM_CLIENT_PREFIX]));
  }
  const hasRevokedUser = rng.chance(0.3);
  if (hasRevokedUser) world.addRevokedUserClient('u');
  const faultSchedule = new FaultSchedule(world, rng.fork());
  const operator = rng.chance(0.5) ? new Operator(world, rng.fork()) : undefined;
  const upgrades = rng.chance(0.3) ? new RollingUpgrades(world, rng.fork()) : undefined;
  world.addRandomClient({
    root: RANDOM_CLIENT_PREFIX,
    keepsAccessOn: hasRevokedUser,
    intervalMs: rng.pick([80, 200]),
    bulkShare: rng.chance(0.1) ? 0.02 : 0,
    burstsPerMinute: rng.chance(0.12) ? 1 : 0,
  });
  const hasNoViolation = world.run(duration);
  operator?.stop();
  upgrades?.finishUpgrade();
  if (hasNoViolation) recover(world, faultSchedule);
  return {
    seed,
    violation: world.violation,
    seconds: world.seconds,
    callbacks: world.callbacks,
    elections: world.invariants.elections,
    restores: world.invariants.restores,
    configurations: world.invariants.configurations,
    entries: world.ledger.lastIndex,
    restarts: world.nodes.reduce((sum, node) => sum + node.incarnation - 1, 0),
    tally: world.tally,
    searchSteps: world.searchSteps,
    faults: faultSchedule.counts,
    operatorActions: operator?.counts ?? new Map(),
    watchedRevisions: world.watchers.reduce((sum, { events }) => sum + events, 0),
    resumed: world.watchers.reduce((sum, { resumed }) => sum + resumed, 0),
  };
}

/** After all faults are repaired, the cluster must accept writes within a time limit, and all nodes must converge. */
function recover(world: World, faultSchedule: FaultSchedule): void {
  faultSchedule.stopAndHeal();
  for (const watcher of world.watchers) watcher.restrictTo(() => world.members);
  const { lastIndex } = world.ledger;
  const areWatchersCaughtUp = () => world.watchers.every(({ isCaughtUp }) => isCaughtUp);
  const isRecovered = () =>
    world.ledger.lastIndex > lastIndex + 3 && world.isConverged && areWatchersCaughtUp();
  world.runUntil(() => world.ledger.lastIndex > lastIndex + 3, RECOVERY_TIMEOUT_MS);
  world.stopClients();
  if (!world.runUntil(isRecovered, RECOVERY_TIMEOUT_MS) && world.violation === undefined) {
    world.fail(new Violation('a cluster recovers when its faults are repaired', world.description));
  }
  if (world.violation !== undefined) return;
  world.run(500);
  world.finishClients();
  world.runFinalChecks();
}
