import { MAX_VOTE_FILE_BYTES } from '../../server/disk/journal.ts';
import { DEFAULT_SEGMENT_BYTES } from '../../server/disk/segmented-log.ts';
import { DEFAULT_COMPACTION_LIMITS } from '../../server/replica/snapshots/compaction.ts';
import { setThresholds } from '../../src/tuning/thresholds.ts';
import type { Request } from '../../src/wire/ops.ts';
import { ALLOWANCES } from '../checks/allowances.ts';
import { MAX_GAP_MS } from '../checks/availability.ts';
import { unfinishedWorkOf } from '../checks/derived-state.ts';
import type { OutcomeCounts } from '../checks/history.ts';
import { checkFailover, isSettled } from '../checks/progress.ts';
import { checkSilentLeader } from '../checks/silent-leader.ts';
import { hasDefaultThresholds, timeLimitMs } from '../checks/time-limit.ts';
import { Violation } from '../checks/violation.ts';
import { Rng } from '../core/rng.ts';
import { MS } from './event-loop.ts';
import { type Fault, type FaultMix, FaultSchedule } from './fault-schedule.ts';
import { chooseSlowHardware, replicationRoundMs } from './hardware.ts';
import { MajorityPhase } from './majority-phase.ts';
import { Operator, type OperatorAction } from './operator.ts';
import { checkPreferredLeader, choosePriorities } from './priorities.ts';
import { chooseTuning, type Tuning } from './tuning.ts';
import { RollingUpgrades } from './upgrades.ts';
import { World } from './world.ts';

/** The length of the fault phase, and the time limit for the recovery afterwards. */
const DEFAULT_FAULT_DURATION_MS = 60_000;
const RECOVERY_TIMEOUT_MS = 10_000;
/** A busy cluster ends its fault phase early. More seeds try more combinations than a longer run of one does. */
const MAX_FAULT_PHASE_CALLBACKS = 40_000;
/**
 * The faults that disturb cluster time without a restart, which would excuse a late expiry. They are long and rare, so
 * that the cluster goes on serving while a clock falls behind by more than a lease may be late.
 */
const CLOCK_FAULTS: FaultMix = { faults: ['pause', 'hand over'], meanIntervalMs: 2_500, longShare: 0.5 };
const LEASE_TTLS = [
  [2, 3],
  [2, 3, 5, 8, 30],
  [40, 50],
];
/** These TTLs keep every lease more than 20 seconds from its end for a whole run, so the leader rarely logs the time. */
const LONG_LEASE_TTLS = [90, 300];
/** A run waits for the expiry of the leases up to this TTL. */
const MAX_AWAITED_TTL_SECONDS = 3;
const MIB = 1_048_576;
/** The random client deletes open-ended ranges, so its keys must sort after those of all other clients. */
const RANDOM_CLIENT_PREFIX = '/z/';

const LAST_REQUESTS: readonly Request[] = [
  { op: 'get', key: '/a' },
  { op: 'remove', key: '/last' },
  { op: 'snapshot' },
];

export interface SimulateOptions {
  /** The maximum length of the fault phase in milliseconds; a minute by default. */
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
  /** The longest gap in service while only a majority was healthy. Undefined on slow hardware. */
  readonly recoveryMs: number | undefined;
}

/** Runs a seed: a cluster with faults, the repair of a majority, and then that of all nodes. */
export function simulate(seed: number, options: SimulateOptions = {}): SeedResult {
  const rng = new Rng(seed);
  const tuning = chooseTuning(rng.fork());
  options.trace?.(`tuning: ${JSON.stringify(tuning)}`);
  setThresholds(tuning.thresholds);
  try {
    const result = play(seed, rng, tuning, options);
    setThresholds();
    return { ...result, violation: result.violation ?? checkSilentLeader(seed, options.trace) };
  } finally {
    setThresholds();
  }
}

function play(
  seed: number,
  rng: Rng,
  { preemption }: Tuning,
  { duration = DEFAULT_FAULT_DURATION_MS, trace, onWorld }: SimulateOptions,
): SeedResult {
  const hardware = chooseSlowHardware(seed);
  if (hardware !== undefined) trace?.(`slow hardware: ${JSON.stringify(hardware)}`);
  const priorities = choosePriorities(seed);
  if (priorities !== undefined) trace?.(`priorities: ${JSON.stringify(priorities)}`);
  // No user can set these sizes either, so they count as thresholds.
  const pickSize = (sizes: readonly number[], defaultSize: number): number => {
    const size = rng.pick(sizes);
    return hasDefaultThresholds() ? defaultSize : size;
  };
  const world = new World({
    seed,
    priorities,
    hardware,
    size: rng.pick([3, 3, 3, 5, 5, 4, 2]),
    drift: rng.pick([0, 0.01, 0.1, 0.3]),
    deliversStaleMessages: rng.chance(0.5),
    segmentBytes: pickSize([2_000, 16_384, 200_000], DEFAULT_SEGMENT_BYTES),
    voteFileBytes: pickSize([200, 2_000], MAX_VOTE_FILE_BYTES),
    limits: {
      entries: rng.pick([25, 80, 300, 100_000]),
      tail: rng.pick([0, 3, 40]),
      chunkBytes: pickSize([300, 5_000, 131_072], DEFAULT_COMPACTION_LIMITS.chunkBytes),
      catchUp: rng.pick([0, 5_000, 1_000_000]),
    },
    history: { revisions: rng.pick([20, 60, 60, 250]), characters: 10_000_000 },
    preemption,
    heapBytes: rng.pick([undefined, undefined, 32 * MIB, 128 * MIB]),
    syncLatencyUs: rng.pick([400, 400, 5 * MS, 30 * MS]),
    trace,
  });
  onWorld?.(world);
  world.checkDerivedState();
  for (const node of world.nodes) world.timeline.after(rng.below(500) * MS, () => world.start(node));
  // Without other writes, leases are renewed without entries, and nodes become idle.
  const isQuiet = rng.chance(0.2);
  if (!isQuiet) addWriters(world, rng);
  const watchers = rng.between(0, 3);
  for (let watcher = 1; watcher <= watchers; watcher += 1) {
    world.addWatcher(`w${watcher}`, rng.pick(['/', '/a', RANDOM_CLIENT_PREFIX]));
  }
  const holders = rng.pick(isQuiet ? [1, 3, 8] : [0, 2, 6]);
  const ttls = world.rng.pick(isQuiet ? [...LEASE_TTLS, LONG_LEASE_TTLS] : LEASE_TTLS);
  const takeoverShare = isQuiet ? world.rng.pick([0.15, 0.8]) : 0.15;
  for (let holder = 1; holder <= holders; holder += 1) world.addLeaseHolder({ ttls, takeoverShare });
  if (rng.chance(0.6)) world.addAdministrator();
  world.checkLeaseExpiry();
  const faultSchedule = new FaultSchedule(
    world,
    rng.fork(),
    isQuiet && world.rng.chance(0.4) ? CLOCK_FAULTS : undefined,
  );
  const operator = rng.chance(0.5) ? new Operator(world, rng.fork()) : undefined;
  const upgrades = chooseUpgrades(world, rng);
  if (rng.chance(0.5)) world.addWatchOpener(RANDOM_CLIENT_PREFIX);
  if (watchers === 1) world.addResumingWatcher();
  world.runUntil(() => world.callbacks >= MAX_FAULT_PHASE_CALLBACKS, duration);
  operator?.stop();
  upgrades?.finishUpgrade();
  // The recovery needs writes.
  if (isQuiet) world.addClient('c', { keys: ['/a'], maxPending: 1, meanPauseUs: 100 * MS, largeShare: 0 });
  const allowanceMs = hardware ? ALLOWANCES.slowHardware.replicationRounds * replicationRoundMs(hardware) : 0;
  const gapMs =
    world.violation === undefined
      ? new MajorityPhase(world, rng.fork()).play(faultSchedule, MAX_GAP_MS + allowanceMs)
      : undefined;
  const timeoutMs = timeLimitMs(RECOVERY_TIMEOUT_MS + allowanceMs);
  if (world.violation === undefined) recover(world, faultSchedule, timeoutMs);
  if (world.violation === undefined && hardware !== undefined) checkFailover(world, timeoutMs);
  else if (world.violation === undefined && priorities !== undefined) checkPreferredLeader(world, priorities);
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
    recoveryMs: hardware === undefined ? gapMs : undefined,
  };
}

function chooseUpgrades(world: World, rng: Rng): RollingUpgrades | undefined {
  return rng.chance(0.3) ? new RollingUpgrades(world, rng.fork()) : undefined;
}

function addWriters(world: World, rng: Rng): void {
  const keys = ['/a', '/b', '/c', '/d', '/e'].slice(0, rng.between(1, 5));
  const meanPauseUs = rng.pick([30, 100, 300]) * MS;
  const clients = rng.between(2, 5);
  const largeShare = rng.chance(0.1) ? 0.2 : 0;
  for (let client = 1; client <= clients; client += 1) {
    world.addClient(`c${client}`, { keys, maxPending: rng.pick([1, 3, 8]), meanPauseUs, largeShare });
  }
  const orderedClients = rng.between(0, 2);
  for (let client = 1; client <= orderedClients; client += 1) world.addOrderedClient(`o${client}`);
  const hasRevokedUser = rng.chance(0.3);
  if (hasRevokedUser) world.addRevokedUserClient('u');
  world.addRandomClient({
    root: RANDOM_CLIENT_PREFIX,
    keepsAccessOn: hasRevokedUser,
    intervalMs: rng.pick([30, 80, 200]),
    bulkShare: rng.chance(0.1) ? 0.02 : 0,
    burstsPerMinute: rng.chance(0.12) ? 1 : 0,
    policyShare: rng.pick([0, 0.1]),
    documentShare: rng.pick([0, 0.3, 0.7]),
    secretShare: rng.pick([0, 0, 0.4]),
  });
  if (world.rng.chance(0.7))
    world.addAimingClient({
      root: RANDOM_CLIENT_PREFIX,
      keepsAccessOn: hasRevokedUser,
      racesRules: world.rng.chance(0.6),
    });
}

/** After all faults are repaired, the cluster must accept writes within a time limit, and all nodes must converge. */
function recover(world: World, faultSchedule: FaultSchedule, timeoutMs: number): void {
  faultSchedule.stopAndHeal();
  world.restrictClientsToMembers();
  const { lastIndex } = world.ledger;
  const areWatchersCaughtUp = () => world.watchers.every(({ isCaughtUp }) => isCaughtUp);
  const isRecovered = () =>
    world.ledger.lastIndex > lastIndex + 3 && isSettled(world) && areWatchersCaughtUp();
  world.runUntil(() => world.ledger.lastIndex > lastIndex + 3, timeoutMs);
  world.stopClients();
  if (!world.runUntil(isRecovered, timeoutMs) && world.violation === undefined) {
    world.fail(new Violation('a cluster recovers when its faults are repaired', world.description));
  }
  if (world.violation !== undefined) return;
  world.run(500);
  world.finishClients();
  world.runFinalChecks();
  checkNothingIsLeft(world, timeoutMs);
  outlastShortLeases(world, timeoutMs);
}

/** Gives `LeaseExpiryChecker` one leader for long enough. Under faults, each new one starts the TTL of an open lease again. */
function outlastShortLeases(world: World, timeoutMs: number): void {
  const { leases } = world.ledger.model;
  const haveExpired = () => [...leases.values()].every(({ ttl }) => ttl > MAX_AWAITED_TTL_SECONDS);
  world.runUntil(haveExpired, MAX_AWAITED_TTL_SECONDS * 1_000 + timeoutMs);
}

/** Without clients, all work ends. Each member must then still serve a read, a write and a snapshot. */
function checkNothingIsLeft(world: World, timeoutMs: number): void {
  const unanswered = new Set<string>();
  for (const node of world.members)
    for (const request of LAST_REQUESTS) {
      const name = `${node.id} has not served ${request.op}`;
      unanswered.add(name);
      world.request(node, { ...request, timeout: timeoutMs / 2 }, outcome => {
        if (outcome.ok || outcome.error.code !== 'TIMEOUT') unanswered.delete(name);
      });
    }
  const leftovers = () => [
    ...unanswered,
    ...world.members.flatMap(({ id, process }) =>
      (process === undefined ? [] : unfinishedWorkOf(process)).map(work => `${id} has ${work}`),
    ),
  ];
  for (let waitedMs = 0; leftovers().length > 0 && world.run(100); waitedMs += 100)
    if (waitedMs > timeoutMs) world.fail(new Violation('all work ends', leftovers().join(', ')));
}
