import { mkdirSync, rmSync } from 'node:fs';
import { Random } from '../shared/random.ts';
import { crashEverywhere } from './crash-points.ts';
import { auditDurability } from './durability.ts';
import type { FaultKind } from './faults.ts';
import { sendHostileLines } from './hostile-lines.ts';
import { drawSchedule, type Episode } from './schedule.ts';
import { CAN_MOUNT } from './small-disk.ts';
import { type FaultCount, storm } from './storm.ts';
import { replaceClusters } from './successors.ts';
import { Trial } from './trial.ts';
import { Verdicts } from './verdicts.ts';
import { World, type WorldOptions } from './world.ts';

export interface RunOptions {
  readonly seed: number;
  readonly nodes: number;
  readonly stage: number;
  /** How nodes talk to each other; `lines` by default. */
  readonly transport?: string;
  /** The folder for all files of the run. It is kept if a check fails. */
  readonly folder: string;
  readonly say: (line: string) => void;
}

/** The results of a run. The optional fields are missing if the run did not measure them. */
export interface Result {
  readonly title: string;
  readonly seed: number;
  readonly nodes: number;
  readonly milliseconds: number;
  readonly verdicts: Verdicts;
  readonly folder: string;
  /** What could not be tested on this machine, and other remarks for the report. */
  readonly notes: readonly string[];
  readonly schedule?: readonly Episode[];
  readonly faults?: Readonly<Record<string, FaultCount>>;
  readonly outcomes?: Readonly<Record<string, number>>;
  /** The longest time without service, and the time from each repair to service, in milliseconds. */
  readonly longestWithout?: number;
  readonly recoveries?: readonly number[];
}

type Findings = Partial<Omit<Result, 'title' | 'seed' | 'nodes' | 'milliseconds' | 'verdicts' | 'folder'>>;

async function within(
  title: string,
  { seed, nodes, folder }: RunOptions,
  body: (verdicts: Verdicts) => Promise<Findings>,
): Promise<Result> {
  const began = performance.now();
  const verdicts = new Verdicts();
  mkdirSync(folder, { recursive: true });
  let findings: Findings = {};
  try {
    findings = await body(verdicts);
  } catch (error) {
    // The report must still show what was found before.
    verdicts.check('the run ends without an exception', false, (error as Error).stack ?? String(error));
  }
  if (verdicts.isSound) rmSync(folder, { recursive: true, force: true });
  return {
    title,
    seed,
    nodes,
    milliseconds: performance.now() - began,
    verdicts,
    folder,
    notes: [],
    ...findings,
  };
}

/**
 * The number of entries after which a node compacts its log (stage 7). It is low, so that nodes compact all the time. But in
 * a long run the snapshots grow, and a node must not be busy with nothing else.
 */
function compactEntries(length: number): number {
  return 1_000 + 500 * Math.floor(length / 60_000);
}

/** The flags of `serve` for every node, in a run of `length` milliseconds. */
function flagsOf({ stage, transport }: RunOptions, length = 0): string[] {
  const compaction = stage >= 7 ? ['--compact-entries', String(compactEntries(length))] : [];
  // A watch that resumes at another node must find the history that it missed, however large the values are.
  const history = stage >= 4 ? ['--history-time', '60s'] : [];
  const flags = [...compaction, ...history];
  return transport === undefined ? flags : [...flags, '--transport', transport];
}

/** Starts a cluster with clients, runs `act` on it, and then checks what the clients saw. */
async function trial<T>(
  options: WorldOptions,
  seed: number,
  act: (world: World, trial: Trial) => Promise<T>,
) {
  const world = await World.start(options);
  const { verdicts, folder } = options;
  let clients: Trial | undefined;
  let isSound = false;
  try {
    clients = await Trial.begin(world, seed);
    const outcome = await act(world, clients);
    await clients.end();
    const { longestWithout, recoveries, history } = clients;
    await clients.judge();
    isSound = verdicts.isSound;
    return { outcome, findings: { longestWithout, recoveries, outcomes: history.outcomes } };
  } finally {
    if (!isSound) clients?.save(folder);
    await world.stop(isSound);
  }
}

/** Makes faults of these kinds happen for `length` milliseconds. */
export function runStorm(options: RunOptions, kinds: readonly FaultKind[], length: number): Promise<Result> {
  const { seed, nodes, stage, folder, say } = options;
  return within(`faults at stage ${stage}`, options, async verdicts => {
    // The store grows during the whole run. The disk must have room for the log and three snapshots.
    const smallDisk = 256 + Math.ceil(length / 60_000) * 48;
    // A small heap, as in a container.
    const heap = smallDisk;
    // From stage 8 on, spare nodes can be added to the cluster.
    const spares = stage < 8 ? 0 : nodes < 5 ? 1 : 2;
    const ids = Array.from({ length: nodes + spares }, (_, at) => `n${at + 1}`);
    // The health checks read the probes and the metrics.
    const flags = [...flagsOf(options, length), '--http', '127.0.0.1:0'];
    const schedule = drawSchedule({ seed, length, ids, kinds });
    const { outcome, findings } = await trial(
      { stage, nodes, spares, folder, verdicts, smallDisk, heap, flags },
      seed,
      (world, clients) => storm(world, clients, schedule, length, say),
    );
    const inMemory =
      'this machine cannot mount a small disk, so the full disk was simulated inside the process of the node';
    return { ...findings, faults: outcome, schedule, notes: CAN_MOUNT ? [] : [inMemory] };
  });
}

/** Sends damaged lines to a cluster while clients use it. */
export function runLines(options: RunOptions, lines: number): Promise<Result> {
  const { seed, nodes, stage, folder } = options;
  return within(`${lines} damaged lines at stage ${stage}`, options, async verdicts => {
    const { outcome, findings } = await trial(
      { stage, nodes, folder, verdicts, flags: flagsOf(options) },
      seed,
      async (world, clients) => {
        const result = await sendHostileLines(world, lines, seed);
        await clients.recover('the last damaged line');
        return result;
      },
    );
    const { codes, growth } = outcome;
    const answers = Object.entries(codes).map(([code, count]) => [`line ${code}`, count] as const);
    const grown = Object.entries(growth).map(([id, mebibytes]) => `${id} ${mebibytes} MiB`);
    return {
      ...findings,
      outcomes: { ...findings.outcomes, ...Object.fromEntries(answers) },
      notes: [`memory grew by at most ${grown.join(', ')}`],
    };
  });
}

/** Replaces the cluster `count` times at the same addresses, while applications use it. */
export function runSuccessors(options: RunOptions, count: number): Promise<Result> {
  return within(
    `the cluster is replaced ${count} times at stage ${options.stage}`,
    options,
    async verdicts => {
      await replaceClusters({ ...options, count, verdicts, dice: new Random(options.seed) });
      return {};
    },
  );
}

/** Checks that each answer leaves after the fsync that it depends on. */
export function runDurability(options: RunOptions): Promise<Result> {
  const notes: string[] = [];
  return within(`durability at stage ${options.stage}`, options, async verdicts => {
    await auditDurability({ ...options, verdicts, note: words => notes.push(words) });
    return { notes };
  });
}

/** Crashes a node at every file operation of a fixed workload, or at `most` of them, chosen by the seed. */
export function runCrashPoints(options: RunOptions, most?: number): Promise<Result> {
  return within(`crash points at stage ${options.stage}`, options, async verdicts => {
    const dice = new Random(options.seed);
    await crashEverywhere({ ...options, verdicts, dice, ...(most !== undefined && { most }) });
    return {};
  });
}
