import { mkdtempSync, writeFileSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { findStage } from '../../lab/cluster/cluster.ts';
import { STAGES } from '../../server/stages/stages.ts';
import { OPS } from '../../src/wire/ops.ts';
import { FAULTS, type FaultKind, kindsFor } from './faults.ts';
import { Build, findMissingPrograms } from './hosts/build.ts';
import { HOST_FAULTS, type HostFaultName } from './hosts/faults.ts';
import { formatReport } from './report.ts';
import {
  type RunOptions,
  type RunResult,
  runCorruptLines,
  runCrashPoints,
  runDurability,
  runFaults,
  runHosts,
  runSuccessors,
} from './run.ts';
import { runWithMounts } from './small-disk.ts';

const LAST_STAGE = STAGES.at(-1)?.number ?? 0;
/** The first stage with elections. In earlier stages, a cluster is unavailable when its leader fails. */
const FIRST_ELECTION_STAGE = OPS['transfer-leader'].stage;

const listFaults = (faults: Readonly<Record<string, { readonly description: string }>>) =>
  Object.entries(faults)
    .map(([kind, { description }]) => `                       ${kind.padEnd(17)}${description}`)
    .join('\n');

const USAGE = `usage: npm run chaos -- [FLAGS]

Runs a cluster of real nodes with clients, and injects faults: nodes are killed, links are cut, disks fail. At the
end it checks that no acknowledged write is lost, that the history of each key is linearizable, and that service was
back within 3 s of each repair. When writes fail or a member makes no progress for 10 s, status, the log and the metrics
must say why.

  --minutes N        how long to inject faults (default 2)
  --seed N           the same faults at the same times as in the run that printed this seed
  --nodes N          the number of nodes (default 5; 3 with --lines or --successors)
  --stage N          the stage to run, from ${FIRST_ELECTION_STAGE} on (default ${LAST_STAGE})
  --transport NAME   how nodes talk to each other: lines (default) or grpc
  --only KIND,…      only these kinds of faults:
${listFaults(FAULTS)}
  --json FILE        also writes the report to this file
  --help             shows this help

Each of these flags runs another test instead:

  --lines N          sends N corrupt lines to a cluster while clients use it
  --successors N     replaces the cluster N times while applications use it. Each new cluster has the same addresses.
                     It is restored from a backup, recovered without a majority, or started empty
  --durability       checks that each reply is sent after the fsync that it depends on
  --crash-points     crashes a node before and after each write, fsync, rename and removal of a file. If many writes
                     to one file follow each other, it tries the first, the last, and some between
  --most N           with --crash-points: tries at most N points of each kind, chosen by the seed
  --hosts            runs every kind of application at once, and checks that each recovers from these faults, or from
                     those of --only:
${listFaults(HOST_FAULTS)}
  --build DIR        with --hosts: tests the commands, clients and nodes of another built clone

Disk faults are simulated inside each node's process. Only the full disk is a real one, if this machine can mount it.`;

const print = (text: string) => process.stdout.write(`${text}\n`);

function parseNumberFlag(name: string, text: string | undefined, fallback: number): number {
  if (text === undefined) return fallback;
  const number = Number(text);
  if (Number.isFinite(number) && number >= 0 && text !== '') return number;
  throw new Error(`invalid value ${JSON.stringify(text)} for --${name}: expected a number`);
}

function parseFaultKinds(
  text: string | undefined,
  { stage, nodes }: Omit<RunOptions, 'directory'>,
): FaultKind[] {
  const allKinds = kindsFor(stage, nodes);
  if (text === undefined) return allKinds;
  return text.split(',').map(name => {
    const kind = allKinds.find(candidate => candidate === name);
    if (kind === undefined)
      throw new Error(
        `unknown fault "${name}" for this stage and cluster size; expected one of ${allKinds.join(', ')}`,
      );
    return kind;
  });
}

/** Validates the flags of `--hosts`, and returns the function that runs it. */
async function planHostCheck(root: string | undefined, only: string | undefined) {
  const missing = await findMissingPrograms();
  if (missing.length > 0) throw new Error(`--hosts needs ${missing.join(' and ')}`);
  const build = new Build(root);
  const allFaults = Object.keys(HOST_FAULTS) as HostFaultName[];
  const names: readonly string[] = only?.split(',') ?? allFaults;
  const unknown = names.find(name => !Object.hasOwn(HOST_FAULTS, name));
  if (unknown !== undefined)
    throw new Error(`unknown fault "${unknown}"; expected one of ${allFaults.join(', ')}`);
  return (options: RunOptions) => {
    // The applications are killed when this process exits, but not when it dies of a signal.
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
      process.on(signal, () => process.exit(128 + constants.signals[signal]));
    return runHosts(
      options,
      build,
      allFaults.filter(name => names.includes(name)),
    );
  };
}

async function main(): Promise<number> {
  const { values: flags } = parseArgs({
    options: {
      minutes: { type: 'string' },
      seed: { type: 'string' },
      nodes: { type: 'string' },
      stage: { type: 'string' },
      transport: { type: 'string' },
      only: { type: 'string' },
      lines: { type: 'string' },
      successors: { type: 'string' },
      durability: { type: 'boolean' },
      'crash-points': { type: 'boolean' },
      most: { type: 'string' },
      hosts: { type: 'boolean' },
      build: { type: 'string' },
      json: { type: 'string' },
      help: { type: 'boolean' },
    },
  });
  if (flags.help) {
    print(USAGE);
    return 0;
  }
  const lines = flags.lines === undefined ? undefined : parseNumberFlag('lines', flags.lines, 0);
  const plan = {
    seed: Math.floor(parseNumberFlag('seed', flags.seed, Math.random() * 2 ** 32)),
    nodes: parseNumberFlag('nodes', flags.nodes, (lines ?? flags.successors) === undefined ? 5 : 3),
    stage: findStage(flags.stage).number,
    ...(flags.transport !== undefined && { transport: flags.transport }),
    print,
  };
  const isDiskTest = flags.durability === true || flags['crash-points'] === true;
  if (!isDiskTest && plan.stage < FIRST_ELECTION_STAGE) {
    throw new Error(
      `--stage ${plan.stage} has no elections, so no node replaces a lost leader; use ${FIRST_ELECTION_STAGE} or later`,
    );
  }
  const durationMs = parseNumberFlag('minutes', flags.minutes, 2) * 60_000;
  const maxPoints = flags.most === undefined ? undefined : parseNumberFlag('most', flags.most, 0);
  if (flags.build !== undefined && !flags.hosts) throw new Error('--build requires --hosts');
  const runHostCheck = flags.hosts ? await planHostCheck(flags.build, flags.only) : undefined;
  const kinds = flags.hosts ? [] : parseFaultKinds(flags.only, plan);
  const status = await runWithMounts();
  if (status !== undefined) return status;
  print(`chaos: seed ${plan.seed}`);
  const options = { ...plan, directory: mkdtempSync(join(tmpdir(), 'raftline-chaos-')) };
  const run = () => {
    if (runHostCheck !== undefined) return runHostCheck(options);
    if (flags.durability) return runDurability(options);
    if (flags.successors !== undefined)
      return runSuccessors(options, parseNumberFlag('successors', flags.successors, 0));
    if (flags['crash-points']) return runCrashPoints(options, maxPoints);
    return lines === undefined ? runFaults(options, kinds, durationMs) : runCorruptLines(options, lines);
  };
  const result = await run();
  print(`\n${formatReport(result, flagsToRepeat(flags, plan.seed))}`);
  if (flags.json !== undefined) writeFileSync(flags.json, `${jsonOf(result)}\n`);
  return result.verdicts.allPassed ? 0 : 1;
}

/** The flags that reproduce this run's fault schedule. The timing of real processes still varies. */
function flagsToRepeat(
  { seed: _, json: __, ...flags }: Readonly<Record<string, unknown>>,
  seed: number,
): string {
  const others = Object.entries(flags).map(([name, value]) =>
    value === true ? `--${name}` : `--${name} ${value}`,
  );
  return [`--seed ${seed}`, ...others].join(' ');
}

function jsonOf({ verdicts, ...rest }: RunResult): string {
  return JSON.stringify({ isSound: verdicts.allPassed, ...rest, checks: verdicts.all }, null, 2);
}

try {
  process.exitCode = await main();
} catch (error) {
  process.stderr.write(`chaos: ${error instanceof Error ? error.message : error}\n`);
  process.exitCode = 2;
}
// After an exception, the clients of the workload may still be retrying.
process.stdout.write('', () => process.exit());
