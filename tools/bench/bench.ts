import { randomInt } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { describeDisk, makeDirectory } from './disk.ts';
import { buildBenchmarkTool, findEtcd } from './etcd.ts';
import { features } from './features/features.ts';
import { FIGURES, type Figure, type MeasuredFigure } from './figures.ts';
import { type FleetPlan, LEASE_TTL_SECONDS, measureFleet, userCountOf } from './fleet.ts';
import { describeFleet, FLEET_TITLE, formatFleet } from './fleet-report.ts';
import { FLEET_PARTS, type FleetPart, fleetSubjects } from './fleet-subjects.ts';
import { GRPC_TABLE, grpcTable } from './grpc-table.ts';
import { LEADER_LOSS_TABLE, leaderLossFigure } from './leader-loss.ts';
import { LEASES_TABLE, leasesFigure } from './leases.ts';
import { type Measurement, measureTable, type Plan } from './measure.ts';
import { PAUSING_FOLLOWER_TABLE, pausingFollowerFigure } from './pausing-follower.ts';
import { type MeasuredTable, printFigure, printLoad, printRemarks, toMarkdown } from './report.ts';
import { scale } from './scale.ts';
import { slowFigure } from './slow.ts';
import { startUpFigure } from './start-up.ts';
import { allTables, comparisonTables, type Table, transportsTable } from './tables.ts';
import { transportBytes } from './transports.ts';
import { formatWorkloadRow, WORKLOADS_ABOUT, WORKLOADS_HEADER, WORKLOADS_TITLE } from './workload-report.ts';
import { measureWorkload, type WorkloadPlan, type WorkloadRow } from './workload-runs.ts';
import { WORKLOADS, type Workload } from './workloads.ts';

const FULL_PLAN: Plan = { rounds: 5, warmUp: 150, duration: 600, isQuick: false };
const QUICK_PLAN: Plan = { rounds: 3, warmUp: 50, duration: 150, isQuick: true };
/** For the time estimate: the overhead of each measurement, and the time to start and stop a subject. */
const MEASUREMENT_OVERHEAD_MS = 60;
const SUBJECT_START_MS = 2_500;

const WORKLOADS_TABLE = 'workloads';
const FEATURES_TABLE = 'features';
const FLEET_TABLE = 'fleet';
const ETCD_TABLES = [WORKLOADS_TABLE, FLEET_TABLE, 'etcd', 'open', 'values', 'slow'];
/** The minimum duration of a workload's run, and for the time estimate, that of the runs before it. */
const WORKLOAD_SECONDS = 10;
const QUICK_WORKLOAD_SECONDS = 2;
const WORKLOAD_OVERHEAD_SECONDS = 9;

const FULL_FLEET = {
  applications: 5_000,
  rounds: 3,
  killsPerRound: 7,
  restSeconds: 100,
  idleSeconds: 50,
  settleSeconds: 30,
  fleetRestSeconds: 20,
  leaseSeconds: 140,
};
const QUICK_FLEET = {
  applications: 500,
  rounds: 1,
  killsPerRound: 3,
  restSeconds: 2,
  idleSeconds: 5,
  settleSeconds: 3,
  fleetRestSeconds: 10,
  leaseSeconds: 10,
};
/** The kills of each kind in the table `leader-loss`. */
const LEADER_LOSS_KILLS = { full: 15, quick: 3 };
const PAUSING_FOLLOWER_ROUNDS = { full: 3, quick: 1 };
/** For the time estimate, summed over all subjects. */
const FLEET_SECONDS = { round: 25, application: 0.005, kill: 5, hang: 7, user: 1, rest: 10 };

const USAGE = `usage: npm run bench -- [--quick] [--table NAME,…] [--only WORD,…] [--etcd PATH] [--directory DIR]
                            [--rounds N] [--applications N] [--json FILE] [--markdown FILE]
       npm run bench -- --beside PROGRAM [--quick] [--only WORD,…]
       npm run bench -- --beside PROGRAM --table fleet,grpc
       npm run bench -- --table features [--quick] [--only WORD,…] [--seed N] [--json FILE] [--markdown FILE]
       npm run bench -- --scale [--keys N] [--directory DIR]

Benchmarks raftline against a plain echo server, and against etcd if Go or etcd is installed. Every node is a separate
process and syncs to a real disk. A machine's speed varies from minute to minute, so the servers are measured in
interleaved rounds, and the result is the ratio between them: the median of the rounds, with the minimum and maximum.

  --quick          fewer and shorter rounds
  --table NAME,…   only these tables: limit, etcd, open, values, security, grpc, snapshots, crowds, restart, slow,
                   discovery, first-write, render, start-up, workloads, fleet, leases, leader-loss, pausing-follower
  --only WORD,…    only rows with one of these words in their name, and the rows that they are compared with. The
                   table "fleet" has the parts start, users, failover, rest, registered, crowd, idle and disk
  --rounds N       the number of rounds for the tables "workloads" (default 1), "fleet" (default 3), "leader-loss"
                   (default ${LEADER_LOSS_KILLS.full}) and "pausing-follower" (default ${PAUSING_FOLLOWER_ROUNDS.full}). They need Go
  --applications N the size of the fleet (default 5000, or 500 with --quick)
  --etcd PATH      the etcd binary to compare with (default: built with Go, or else found on PATH)
  --directory DIR  where the nodes keep their data during the run. It must be on a real disk, or fsync costs nothing
  --json FILE      also writes all results to this file
  --markdown FILE  also writes the tables to this file, as Markdown
  --help           shows this help

Each of these flags measures something else instead:

  --beside PROGRAM compares this version with another one, such as ../before/dist/raftline.cjs. Its tables are "beside"
                   and "beside-values", and it adds that version to the tables "fleet", "leases", "leader-loss",
                   "pausing-follower" and "grpc"
  --table features each feature through each interface, at a usual size and at ten times that: CPU time and peak memory,
                   worst first. Exits with 1 if a row fails, or if its CPU time grows more than 15 times with its input,
                   or 1.5 times with unrelated data. A row takes a few seconds. This needs Linux
  --seed N         with --table features: generates the inputs of an earlier run again (default: a random seed)
  --transports     JSON lines against gRPC, for clients and between nodes: bytes and requests per second
  --scale          a large store: how long a restart, a snapshot and its transfer take. This runs for a few minutes
  --keys N         with --scale: the number of keys (default 1000000)
`;

interface Flags {
  readonly tables: readonly string[] | undefined;
  readonly only: readonly string[] | undefined;
}

function selectTables(
  allTables: readonly Table[],
  figures: readonly Figure[],
  { tables, only }: Flags,
): Table[] {
  const listed = [...allTables, ...figures].map(({ name }) => name);
  const names = [...new Set([...listed, GRPC_TABLE, WORKLOADS_TABLE, FLEET_TABLE, FEATURES_TABLE])];
  for (const name of tables ?? []) {
    if (!names.includes(name))
      throw new Error(`unknown table "${name}"; expected one of ${names.join(', ')}`);
  }
  return allTables
    .filter(({ name }) => tables === undefined || tables.includes(name))
    .map(table => ({ ...table, rows: selectRows(table, only) }))
    .filter(({ rows }) => rows.length > 0);
}

function selectRows({ rows }: Table, only: readonly string[] | undefined): Table['rows'] {
  if (only === undefined) return rows;
  const matching = rows.filter(({ name }) => only.some(word => name.includes(word)));
  const needed = new Set(matching.flatMap(row => [row.name, row.baseline, row.rateOf]));
  return rows.filter(({ name }) => needed.has(name));
}

function estimateSeconds(
  tables: readonly Table[],
  figures: readonly Figure[],
  { rounds, warmUp, duration, isQuick }: Plan,
): number {
  const tableEstimatesMs = tables.map(({ rows, loads, timeScale = 1 }) => {
    const measurements = loads.reduce(
      (sum, { share }) => sum + rows.length * (rounds + (share === undefined ? 0 : 2)),
      0,
    );
    const subjects = new Set(rows.map(({ subject }) => subject.name)).size;
    return (
      measurements * (timeScale * (warmUp + duration) + MEASUREMENT_OVERHEAD_MS) + subjects * SUBJECT_START_MS
    );
  });
  const figureEstimatesMs = figures.map(({ estimateMs }) => estimateMs(isQuick));
  return [...tableEstimatesMs, ...figureEstimatesMs].reduce((sum, time) => sum + time, 0) / 1_000;
}

function selectWorkloads({ tables, only }: Flags): readonly Workload[] {
  if (tables?.includes(WORKLOADS_TABLE) === false) return [];
  return WORKLOADS.filter(({ name }) => only?.some(word => name.includes(word)) ?? true);
}

function estimateWorkloadSeconds(workloads: readonly Workload[], { rounds, seconds }: WorkloadPlan): number {
  const runs = workloads.reduce((sum, { lineOp }) => sum + (lineOp === undefined ? 2 : 3), 0);
  return rounds * runs * (seconds + WORKLOAD_OVERHEAD_SECONDS + SUBJECT_START_MS / 1_000);
}

async function runWorkloads(
  workloads: readonly Workload[],
  plan: WorkloadPlan,
  directory: string,
): Promise<WorkloadRow[]> {
  const method = `Rounds: ${plan.rounds}, with runs of at least ${plan.seconds} s.`;
  console.log(`\n\n${WORKLOADS_TITLE}\n${WORKLOADS_ABOUT} ${method}\n\n${WORKLOADS_HEADER}`);
  const rows: WorkloadRow[] = [];
  for (const workload of workloads) {
    try {
      const measured = await measureWorkload(workload, plan, `${directory}/${WORKLOADS_TABLE}`);
      for (const row of measured) console.log(formatWorkloadRow(row));
      rows.push(...measured);
    } catch (error) {
      // The other workloads take minutes, and are still worth having.
      console.error(`bench: ${workload.name}: ${(error as Error).message}`);
      process.exitCode = 1;
    }
  }
  return rows;
}

function parseCount(flag: string, text: string | undefined, fallback: number): number {
  const count = Number(text ?? fallback);
  if (!Number.isInteger(count) || count < 1) throw new Error(`${flag} must be a positive integer`);
  return count;
}

function estimateFleetSeconds(plan: FleetPlan): number {
  const ifMeasured = (part: FleetPart, seconds: number) => (plan.parts.includes(part) ? seconds : 0);
  const roundSeconds = FLEET_SECONDS.round + plan.applications * FLEET_SECONDS.application;
  const idleSeconds = ifMeasured('idle', plan.restSeconds + plan.idleSeconds);
  const restSeconds = FLEET_SECONDS.rest + plan.settleSeconds + plan.fleetRestSeconds;
  return (
    ifMeasured('rest', 2 * restSeconds) +
    ifMeasured('registered', restSeconds) +
    ifMeasured('crowd', restSeconds) +
    ifMeasured('start', plan.rounds * roundSeconds) +
    ifMeasured('users', plan.rounds * (FLEET_SECONDS.round + userCountOf(plan) * FLEET_SECONDS.user)) +
    ifMeasured('failover', plan.kills * (FLEET_SECONDS.kill + FLEET_SECONDS.hang)) +
    Math.max(idleSeconds, ifMeasured('disk', LEASE_TTL_SECONDS + plan.leaseSeconds))
  );
}

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      quick: { type: 'boolean' },
      table: { type: 'string' },
      only: { type: 'string' },
      rounds: { type: 'string' },
      applications: { type: 'string' },
      etcd: { type: 'string' },
      beside: { type: 'string' },
      directory: { type: 'string' },
      json: { type: 'string' },
      markdown: { type: 'string' },
      seed: { type: 'string' },
      scale: { type: 'boolean' },
      transports: { type: 'boolean' },
      keys: { type: 'string', default: '1000000' },
      help: { type: 'boolean', short: 'h' },
    },
  });
  if (values.help) return console.log(USAGE);
  const directory = makeDirectory(values.directory);
  if (values.scale) return scale(Number(values.keys), directory);
  const flags = { tables: values.table?.split(','), only: values.only?.split(',') };
  if (flags.tables?.includes(FEATURES_TABLE)) {
    if (flags.tables.length > 1)
      throw new Error(`the table ${FEATURES_TABLE} runs on its own: name no other table`);
    const seed = parseCount('--seed', values.seed, randomInt(1, 2 ** 32));
    const { json, markdown, quick = false } = values;
    return features({ only: flags.only, seed, isQuick: quick, directory, json, markdown });
  }
  const isDefaultSuite = values.beside === undefined && !values.transports;
  const hasFleet = flags.tables?.includes(FLEET_TABLE) ?? isDefaultSuite;
  const hasGrpc = flags.tables?.includes(GRPC_TABLE) ?? isDefaultSuite;
  const hasLeases = flags.tables?.includes(LEASES_TABLE) ?? isDefaultSuite;
  const hasLeaderLoss = flags.tables?.includes(LEADER_LOSS_TABLE) ?? isDefaultSuite;
  const hasPausingFollower = flags.tables?.includes(PAUSING_FOLLOWER_TABLE) ?? isDefaultSuite;
  const needsEtcd =
    hasFleet ||
    hasGrpc ||
    hasLeases ||
    hasLeaderLoss ||
    hasPausingFollower ||
    (isDefaultSuite && flags.tables?.some(name => ETCD_TABLES.includes(name)));
  const etcd = needsEtcd ? findEtcd(values.etcd) : undefined;
  if (needsEtcd && etcd === undefined && values.etcd !== undefined)
    throw new Error(`--etcd ${values.etcd}: not an etcd binary`);
  const [suiteTables, otherFigures] =
    values.beside !== undefined
      ? [comparisonTables(resolve(values.beside)), []]
      : values.transports
        ? [[transportsTable()], [transportBytes]]
        : [allTables(etcd), [...FIGURES, startUpFigure, slowFigure(etcd)]];
  const goTable = flags.tables?.find(name =>
    [FLEET_TABLE, GRPC_TABLE, LEASES_TABLE, LEADER_LOSS_TABLE, PAUSING_FOLLOWER_TABLE].includes(name),
  );
  if (goTable !== undefined && !etcd?.hasGoClient)
    throw new Error(`the table ${goTable} needs Go, to build its load generator`);
  const fleetDefaults = values.quick ? QUICK_FLEET : FULL_FLEET;
  const applications = parseCount('--applications', values.applications, fleetDefaults.applications);
  const subjects = etcd ? fleetSubjects(etcd, values.beside && resolve(values.beside)) : [];
  const length = values.quick ? 'quick' : 'full';
  const kills = parseCount('--rounds', values.rounds, LEADER_LOSS_KILLS[length]);
  const pauseRounds = parseCount('--rounds', values.rounds, PAUSING_FOLLOWER_ROUNDS[length]);
  const suiteFigures = [
    ...otherFigures,
    ...(hasLeases && etcd?.hasGoClient ? [leasesFigure(subjects, applications)] : []),
    ...(hasLeaderLoss && etcd?.hasGoClient ? [leaderLossFigure(subjects, kills)] : []),
    ...(hasPausingFollower && etcd?.hasGoClient ? [pausingFollowerFigure(subjects, pauseRounds)] : []),
  ];
  const grpcTables = etcd?.hasGoClient ? [grpcTable(etcd, values.beside && resolve(values.beside))] : [];
  const tables = selectTables([...suiteTables, ...grpcTables], suiteFigures, flags);
  // `--only` selects table rows, so it excludes the standalone measurements.
  const figures = flags.only ? [] : suiteFigures.filter(({ name }) => flags.tables?.includes(name) ?? true);
  const plan = values.quick ? QUICK_PLAN : FULL_PLAN;
  const rounds = parseCount('--rounds', values.rounds, 1);
  const workloads = isDefaultSuite ? selectWorkloads(flags) : [];
  const tool = workloads.length > 0 ? buildBenchmarkTool() : undefined;
  const seconds = values.quick ? QUICK_WORKLOAD_SECONDS : WORKLOAD_SECONDS;
  const workloadPlan = etcd && tool !== undefined ? { etcd, tool, rounds, seconds } : undefined;
  if (workloadPlan === undefined && flags.tables?.includes(WORKLOADS_TABLE) && workloads.length > 0)
    throw new Error(`the table ${WORKLOADS_TABLE} needs Go, to build etcd's benchmark tool`);
  const fleetRounds = parseCount('--rounds', values.rounds, fleetDefaults.rounds);
  const fleetPlan: FleetPlan = {
    ...fleetDefaults,
    parts: FLEET_PARTS.filter(part => hasFleet && etcd?.hasGoClient && (flags.only?.includes(part) ?? true)),
    applications,
    rounds: fleetRounds,
    kills: fleetRounds * fleetDefaults.killsPerRound,
  };

  const processors = cpus();
  const machine = [
    `Node ${process.version} on ${process.platform}, ${processors.length} × ${processors[0]?.model.trim()}`,
    describeDisk(directory),
    etcd === undefined
      ? 'without etcd'
      : `etcd ${etcd.version}, driven by its ${etcd.hasGoClient ? 'own Go client' : 'Node client'}`,
    ...(tables.length > 0 ? [`medians of ${plan.rounds} rounds of ${plan.duration} ms`] : []),
  ];
  console.log(machine.join('\n'));
  const workloadSeconds = workloadPlan ? estimateWorkloadSeconds(workloads, workloadPlan) : 0;
  const minutes =
    (estimateSeconds(tables, figures, plan) + workloadSeconds + estimateFleetSeconds(fleetPlan)) / 60;
  console.log(`about ${minutes < 1 ? '1 minute' : `${Math.ceil(minutes)} minutes`}`);

  const measuredTables: MeasuredTable[] = [];
  for (const table of tables) {
    console.log(`\n\n${table.title}\n${table.about}`);
    const measurements: Measurement[] = [];
    await measureTable(table, plan, `${directory}/${table.name}`, (load, measured) => {
      printLoad(load, measured);
      measurements.push(...measured);
    });
    measuredTables.push({ table, measurements });
  }
  const measured: MeasuredFigure[] = [];
  for (const figure of figures) {
    console.log(`\n\n${figure.title}\n${figure.about}`);
    const lines = await figure.measure(`${directory}/${figure.name}`, plan.isQuick);
    for (const line of lines) printFigure(line);
    measured.push({ figure, lines });
  }
  printRemarks(measuredTables);
  const workloadRows = workloadPlan ? await runWorkloads(workloads, workloadPlan, directory) : [];
  const fleet = await measureFleet(subjects, fleetPlan, `${directory}/${FLEET_TABLE}`);
  const fleetText =
    fleet.length > 0
      ? `\n### ${FLEET_TITLE}\n\n${describeFleet(fleetPlan)}\n\n${formatFleet(fleet, fleetPlan)}\n`
      : '';
  process.stdout.write(fleetText);
  if (fleet.some(({ errors }) => errors.length > 0)) process.exitCode = 1;
  if (values.json !== undefined) {
    const results = measuredTables.map(({ table: { name, title }, measurements }) => ({
      name,
      title,
      measurements,
    }));
    const figureResults = measured.map(({ figure: { name, title }, lines }) => ({ name, title, lines }));
    const report = { machine, plan, tables: results, figures: figureResults, workloads: workloadRows, fleet };
    writeFileSync(values.json, `${JSON.stringify(report, null, 2)}\n`);
  }
  if (values.markdown !== undefined) {
    const workloadLines = [
      `\n### ${WORKLOADS_TITLE}\n\n${WORKLOADS_ABOUT}\n`,
      WORKLOADS_HEADER,
      ...workloadRows.map(formatWorkloadRow),
      '',
    ];
    const markdown = toMarkdown(measuredTables, measured, `${machine.join('; ')}.`);
    writeFileSync(
      values.markdown,
      markdown + (workloadRows.length > 0 ? workloadLines.join('\n') : '') + fleetText,
    );
  }
}

try {
  await main();
} catch (error) {
  console.error(`bench: ${error instanceof Error ? error.message : error}`);
  process.exitCode = 2;
}
