import { Dice } from './core/dice.ts';
import { MS } from './event-loop.ts';
import type { Tally } from './history.ts';
import { type Deed, Operator } from './operator.ts';
import { type Fault, Storm } from './storm.ts';
import { Upgrades } from './upgrades.ts';
import { Violation } from './violation.ts';
import { World } from './world.ts';

/** Milliseconds with faults, and the milliseconds that the cluster has to recover afterwards. */
const STORMY = 60_000;
const RECOVERY = 10_000;
/** The random client deletes ranges without an end, so its keys come after those of all other clients. */
const RANDOM_ROOT = '/z/';

export interface SimulateOptions {
  /** Milliseconds with faults; a minute by default. */
  readonly duration?: number;
  readonly trace?: (line: string) => void;
  /** Receives the world before it begins. */
  readonly watch?: (world: World) => void;
}

/** The result of one seed. */
export interface Run {
  readonly seed: number;
  readonly violation: Violation | undefined;
  readonly seconds: number;
  readonly turns: number;
  readonly elections: number;
  readonly restores: number;
  readonly configurations: number;
  readonly entries: number;
  readonly restarts: number;
  readonly tally: Tally;
  /** See `World`. */
  readonly searched: number;
  readonly faults: ReadonlyMap<Fault, number>;
  readonly deeds: ReadonlyMap<Deed, number>;
  /** The number of revisions that watchers received, and how often a watcher resumed at another node. */
  readonly told: number;
  readonly resumed: number;
}

/** Runs a seed: a cluster with faults, and then its recovery. */
export function simulate(seed: number, { duration = STORMY, trace, watch }: SimulateOptions = {}): Run {
  const dice = new Dice(seed);
  const world = new World({
    seed,
    size: dice.pick([3, 3, 3, 5, 5, 4, 2]),
    drift: dice.pick([0, 0.01, 0.1, 0.3]),
    isHaunted: dice.chance(0.5),
    segmentBytes: dice.pick([2_000, 16_384, 200_000]),
    voteFileBytes: dice.pick([200, 2_000]),
    limits: {
      entries: dice.pick([25, 80, 300, 100_000]),
      bytes: 67_108_864,
      tail: dice.pick([0, 3, 40]),
      piece: dice.pick([300, 5_000, 131_072]),
      catchUp: dice.pick([0, 5_000, 1_000_000]),
    },
    history: { revisions: dice.pick([20, 60, 60, 250]), characters: 10_000_000 },
    trace,
  });
  watch?.(world);
  for (const node of world.nodes) world.timeline.after(dice.below(500) * MS, () => world.start(node));
  const keys = ['/a', '/b', '/c', '/d', '/e'].slice(0, dice.between(1, 5));
  const pause = dice.pick([30, 100, 300]) * MS;
  const clients = dice.between(2, 5);
  const large = dice.chance(0.1) ? 0.2 : 0;
  for (let client = 1; client <= clients; client += 1) {
    world.addClient(`c${client}`, { keys, most: dice.pick([1, 3, 8]), pause, large });
  }
  const applications = dice.between(0, 2);
  for (let application = 1; application <= applications; application += 1) {
    world.addApplication(`a${application}`, {
      keys: ['/s/1', '/s/2'],
      most: dice.pick([1, 3]),
      pause: pause * 2,
    });
  }
  const ordered = dice.between(0, 2);
  for (let client = 1; client <= ordered; client += 1) world.addOrderedClient(`o${client}`);
  const watchers = dice.between(0, 3);
  for (let watcher = 1; watcher <= watchers; watcher += 1) {
    world.addWatcher(`w${watcher}`, dice.pick(['/', '/t/', '/l/', '/a', RANDOM_ROOT]));
  }
  const hasLeavingUser = dice.chance(0.3);
  if (hasLeavingUser) world.addLeavingUser('u');
  const storm = new Storm(world, dice.fork());
  const operator = dice.chance(0.5) ? new Operator(world, dice.fork()) : undefined;
  const upgrades = dice.chance(0.3) ? new Upgrades(world, dice.fork()) : undefined;
  world.addRandomClient({
    root: RANDOM_ROOT,
    keepsAccessOn: hasLeavingUser,
    intervalMs: dice.pick([80, 200]),
    bulkShare: dice.chance(0.1) ? 0.02 : 0,
    burstsPerMinute: dice.chance(0.12) ? 1 : 0,
  });
  const isStanding = world.run(duration);
  operator?.end();
  upgrades?.end();
  if (isStanding) recover(world, storm);
  return {
    seed,
    violation: world.violation,
    seconds: world.seconds,
    turns: world.turns,
    elections: world.invariants.elections,
    restores: world.invariants.restores,
    configurations: world.invariants.configurations,
    entries: world.ledger.last,
    restarts: world.nodes.reduce((sum, node) => sum + node.life - 1, 0),
    tally: world.tally,
    searched: world.searched,
    faults: storm.counts,
    deeds: operator?.counts ?? new Map(),
    told: world.watchers.reduce((sum, { events }) => sum + events, 0),
    resumed: world.watchers.reduce((sum, { resumed }) => sum + resumed, 0),
  };
}

/** After all faults are repaired, the cluster must accept changes within a time limit, and all nodes must become equal. */
function recover(world: World, storm: Storm): void {
  storm.end();
  for (const watcher of world.watchers) watcher.settle(() => world.members);
  const { last } = world.ledger;
  const areTold = () => world.watchers.every(({ isLevel }) => isLevel);
  const isWell = () => world.ledger.last > last + 3 && world.isLevel && areTold();
  world.runUntil(() => world.ledger.last > last + 3, RECOVERY);
  world.stopClients();
  if (!world.runUntil(isWell, RECOVERY) && world.violation === undefined) {
    world.fail(new Violation('a cluster recovers when its faults are repaired', world.description));
  }
  if (world.violation !== undefined) return;
  world.run(500);
  world.finishClients();
  world.finalChecks();
}
