import { mkdirSync, rmSync } from 'node:fs';
import { Rng } from '../../sim/core/rng.ts';
import { crashAtEveryPoint } from './crash-points.ts';
import { auditDurability } from './durability.ts';
import { type FaultCount, runFaultSchedule } from './fault-runner.ts';
import type { FaultKind } from './faults.ts';
import { sendHostileLines } from './hostile-lines.ts';
import type { Build } from './hosts/build.ts';
import { canApply, checkHosts, type Outcomes } from './hosts/check.ts';
import type { HostFaultName } from './hosts/faults.ts';
import { NODE_COUNT } from './hosts/store.ts';
import { drawSchedule, type Episode } from './schedule.ts';
import { CAN_MOUNT } from './small-disk.ts';
import { replaceClusters } from './successors.ts';
import { Verdicts } from './verdicts.ts';
import { Workload } from './workload.ts';
import { World, type WorldOptions } from './world.ts';

export interface RunOptions {
  readonly seed: number;
  readonly nodes: number;
  readonly stage: number;
  /** The peer transport; `lines` by default. */
  readonly transport?: string;
  /** The directory for all files of the run. It is kept if a check fails. */
  readonly directory: string;
  readonly print: (line: string) => void;
}

/** The results of a run. The optional fields are missing if the run did not measure them. */
export interface RunResult {
  readonly title: string;
  readonly seed: number;
  readonly nodes: number;
  readonly milliseconds: number;
  readonly verdicts: Verdicts;
  readonly directory: string;
  /** What could not be tested on this machine, and other remarks for the report. */
  readonly notes: readonly string[];
  readonly schedule?: readonly Episode[];
  readonly faults?: Readonly<Record<string, FaultCount>>;
  readonly outcomes?: Readonly<Record<string, number>>;
  /** The longest time without service, and the time from each repair to service, in milliseconds. */
  readonly longestWithout?: number;
  readonly recoveries?: readonly number[];
  readonly applications?: Outcomes;
}

type Findings = Partial<
  Omit<RunResult, 'title' | 'seed' | 'nodes' | 'milliseconds' | 'verdicts' | 'directory'>
>;

async function runWithReport(
  title: string,
  { seed, nodes, directory, print }: RunOptions,
  body: (verdicts: Verdicts) => Promise<Findings>,
): Promise<RunResult> {
  const startedAt = performance.now();
  const verdicts = new Verdicts(print);
  mkdirSync(directory, { recursive: true });
  let findings: Findings = {};
  try {
    findings = await body(verdicts);
  } catch (error) {
    // Record the exception as a failed check, so that the report still shows the earlier findings.
    verdicts.check('the run ends without an exception', false, (error as Error).stack ?? String(error));
  }
  if (verdicts.allPassed) rmSync(directory, { recursive: true, force: true });
  return {
    title,
    seed,
    nodes,
    milliseconds: performance.now() - startedAt,
    verdicts,
    directory,
    notes: [],
    ...findings,
  };
}

/**
 * The number of entries after which a node compacts its log (stage 7). It is low, so that nodes compact often, but it grows
 * with the run's length: snapshots get larger, and must not take all of a node's time.
 */
function compactionThreshold(durationMs: number): number {
  return 1_000 + 500 * Math.floor(durationMs / 60_000);
}

/** The `serve` flags for every node. */
function flagsOf({ stage, transport }: RunOptions, durationMs = 0): string[] {
  const compaction = stage >= 7 ? ['--compact-entries', String(compactionThreshold(durationMs))] : [];
  // A watch that resumes at another node must find the history that it missed, however large the values are.
  const history = stage >= 4 ? ['--history-time', '60s'] : [];
  const flags = [...compaction, ...history];
  return transport === undefined ? flags : [...flags, '--transport', transport];
}

/** Starts a cluster with clients, runs `action` on it, and then checks what the clients saw. */
async function runWithWorkload<T>(
  options: WorldOptions,
  seed: number,
  action: (world: World, workload: Workload) => Promise<T>,
) {
  const world = await World.start(options);
  const { verdicts, directory } = options;
  let clients: Workload | undefined;
  let hasPassed = false;
  try {
    clients = await Workload.start(world, seed);
    const outcome = await action(world, clients);
    await clients.stop();
    const { longestWithout, recoveries, history } = clients;
    await clients.verify();
    hasPassed = verdicts.allPassed;
    return { outcome, findings: { longestWithout, recoveries, outcomes: history.outcomes } };
  } finally {
    if (!hasPassed) clients?.save(directory);
    await world.stop(hasPassed);
  }
}

export function runFaults(
  options: RunOptions,
  kinds: readonly FaultKind[],
  durationMs: number,
): Promise<RunResult> {
  const { seed, nodes, stage, directory, print } = options;
  return runWithReport(`faults at stage ${stage}`, options, async verdicts => {
    // The store grows during the whole run. The disk must have room for the log and three snapshots.
    const smallDisk = 256 + Math.ceil(durationMs / 60_000) * 48;
    // Limit the heap to the same size, as a container would.
    const heap = smallDisk;
    // From stage 8 on, spare nodes can be added to the cluster.
    const spares = stage < 8 ? 0 : nodes < 5 ? 1 : 2;
    const ids = Array.from({ length: nodes + spares }, (_, index) => `n${index + 1}`);
    // The health checks read the probes and the metrics.
    const flags = [...flagsOf(options, durationMs), '--http', '127.0.0.1:0'];
    const schedule = drawSchedule({ seed, length: durationMs, ids, kinds });
    const { outcome, findings } = await runWithWorkload(
      { stage, nodes, spares, directory, verdicts, smallDisk, heap, flags, hasSwitchboard: true },
      seed,
      (world, clients) => runFaultSchedule(world, clients, schedule, durationMs, print),
    );
    const simulatedDiskNote =
      'this machine cannot mount a small disk, so the full disk was simulated inside the process of the node';
    return { ...findings, faults: outcome, schedule, notes: CAN_MOUNT ? [] : [simulatedDiskNote] };
  });
}

/** Sends corrupt lines to a cluster while clients use it. */
export function runCorruptLines(options: RunOptions, lines: number): Promise<RunResult> {
  const { seed, nodes, stage, directory } = options;
  return runWithReport(`${lines} malformed lines at stage ${stage}`, options, async verdicts => {
    const { outcome, findings } = await runWithWorkload(
      { stage, nodes, directory, verdicts, flags: flagsOf(options) },
      seed,
      async (world, clients) => {
        const result = await sendHostileLines(world, lines, seed);
        await clients.checkRecovery('the last malformed line');
        return result;
      },
    );
    const { codes, growth } = outcome;
    const replies = Object.entries(codes).map(([code, count]) => [`line ${code}`, count] as const);
    const growthByNode = Object.entries(growth).map(([id, mebibytes]) => `${id} ${mebibytes} MiB`);
    return {
      ...findings,
      outcomes: { ...findings.outcomes, ...Object.fromEntries(replies) },
      notes: [`memory grew by at most ${growthByNode.join(', ')}`],
    };
  });
}

/** Replaces the cluster `count` times at the same addresses, while applications use it. */
export function runSuccessors(options: RunOptions, count: number): Promise<RunResult> {
  return runWithReport(
    `the cluster is replaced ${count} times at stage ${options.stage}`,
    options,
    async verdicts => {
      await replaceClusters({ ...options, count, verdicts, rng: new Rng(options.seed) });
      return {};
    },
  );
}

/** Applies passing faults to every kind of application of a build, and checks that each one recovers. */
export async function runHosts(
  options: RunOptions,
  build: Build,
  chosenFaults: readonly HostFaultName[],
): Promise<RunResult> {
  const skipped = chosenFaults.filter(name => !canApply(name));
  const notes =
    skipped.length === 0 ? [] : [`this machine cannot mount a small disk: skipped ${skipped.join(', ')}`];
  const applications: Outcomes = {};
  const result = await runWithReport(
    'faults of applications',
    { ...options, nodes: NODE_COUNT },
    async verdicts => {
      await checkHosts({ ...options, build, faults: chosenFaults.filter(canApply), verdicts }, applications);
      return {};
    },
  );
  return { ...result, notes, applications };
}

/** Checks that each reply is sent after the fsync that it depends on. */
export function runDurability(options: RunOptions): Promise<RunResult> {
  const notes: string[] = [];
  return runWithReport(`durability at stage ${options.stage}`, options, async verdicts => {
    await auditDurability({ ...options, verdicts, note: message => notes.push(message) });
    return { notes };
  });
}

/** Crashes a node at every file operation of a fixed workload, or at `maxPoints` of them, chosen by the seed. */
export function runCrashPoints(options: RunOptions, maxPoints?: number): Promise<RunResult> {
  return runWithReport(`crash points at stage ${options.stage}`, options, async verdicts => {
    const rng = new Rng(options.seed);
    await crashAtEveryPoint({ ...options, verdicts, rng, ...(maxPoints !== undefined && { maxPoints }) });
    return {};
  });
}
