/* The table `leases`: what a fleet costs that does nothing but renew its leases. docs/design/performance.md has the method. */
import { mkdtempSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Figure, FigureLine } from './figures.ts';
import { FLEET_DATA, LEASE_TTL_SECONDS } from './fleet.ts';
import { type FleetNode, type FleetSubject, SUBJECT_NAMES } from './fleet-subjects.ts';
import { LoadGenerators } from './generators.ts';
import { spread } from './measure.ts';
import { cpuTimeMs, diskWriteBytes } from './processes.ts';
import type { FleetResult, FleetTask } from './requests.ts';

export const LEASES_TABLE = 'leases';
const WRITES_PER_SECOND = 20;
const LEASES_IN_TURN = 500;
const BUSY_CALLERS = 64;
/** The large fleet has this many leases on each connection. */
const LARGE_FLEET_FACTOR = 10;

interface LeasePlan {
  readonly applications: number;
  /** How long a fleet settles, while V8 optimises the renewals. */
  readonly settleSeconds: number;
  /** Long enough that the leader extends the window of each lease once. */
  readonly restSeconds: number;
  readonly turnSeconds: number;
}

const FULL_PLAN = { settleSeconds: 20, restSeconds: 27, turnSeconds: 3 };
const QUICK_PLAN = { settleSeconds: 4, restSeconds: 4, turnSeconds: 1 };

/** A new cluster with a load generator of its own. The leader is the first of `nodes`. */
interface Trial {
  readonly nodes: readonly FleetNode[];
  run(step: FleetTask['step'], more?: Partial<FleetTask>): Promise<FleetResult>;
}

type Recorder = (name: string, value: number, unit: string, digits?: number) => void;

async function withTrial(
  subject: FleetSubject,
  directory: string,
  use: (trial: Trial) => Promise<void>,
): Promise<void> {
  await using cluster = await subject.start(mkdtempSync(`${directory}-`));
  await using generators = new LoadGenerators();
  const nodes = await cluster.nodes();
  const task = {
    ...FLEET_DATA,
    protocol: subject.protocol,
    addresses: nodes.map(({ address }) => address),
    ttl: LEASE_TTL_SECONDS,
  };
  const run: Trial['run'] = async (step, more) => {
    const result = await generators.runFleetStep({ ...task, step, ...more });
    const { errors } = result;
    if (errors.length > 0) throw new Error(`${step}: ${errors.length} failures, such as: ${errors[0]}`);
    return result;
  };
  await use({ nodes, run });
}

/** Records what all nodes together use. A fleet that has lost its leases would be cheap, so that is an error. */
async function observe(
  { nodes, run }: Trial,
  seconds: number,
  name: string,
  record: Recorder,
): Promise<void> {
  const pids = nodes.map(({ pid }) => pid);
  const diskBytes = () => pids.reduce((sum, pid) => sum + diskWriteBytes(pid), 0);
  const [cpuBefore, bytesBefore, startedAt] = [cpuTimeMs(pids), diskBytes(), performance.now()];
  await sleep(seconds * 1_000);
  const elapsedMs = performance.now() - startedAt;
  const [cpuMs, bytes] = [cpuTimeMs(pids) - cpuBefore, diskBytes() - bytesBefore];
  await run('check');
  record(`${name}: CPU`, (100 * cpuMs) / elapsedMs, '% of a core', 1);
  record(`${name}: to disk`, bytes / elapsedMs, 'kB/s');
}

/** The callers use a follower, except the busy ones, which use all nodes. */
async function measureCallers(
  trial: Trial,
  { turnSeconds: seconds }: LeasePlan,
  record: Recorder,
): Promise<void> {
  const { rate = 0 } = await trial.run('renewInTurn', { applications: BUSY_CALLERS, leases: 1, seconds });
  record(`${BUSY_CALLERS} callers`, rate, 'renewals/s');
  record('a lone caller', await latencyMs(trial, 1, seconds), 'ms', 2);
}

async function latencyMs({ nodes, run }: Trial, leases: number, seconds: number): Promise<number> {
  const addresses = nodes.slice(1).map(({ address }) => address);
  const { rate = 0 } = await run('renewInTurn', { addresses, applications: 1, leases, seconds });
  return 1_000 / rate;
}

async function measureFleet(trial: Trial, plan: LeasePlan, record: Recorder): Promise<void> {
  const { applications, settleSeconds, restSeconds, turnSeconds } = plan;
  const name = `${applications.toLocaleString('en')} leases`;
  await trial.run('hold', { applications, leases: 1 });
  await sleep(settleSeconds * 1_000);
  await observe(trial, restSeconds, name, record);
  await trial.run('write', { rate: WRITES_PER_SECOND });
  await observe(trial, restSeconds, `${name}, ${WRITES_PER_SECOND} writes/s`, record);
  record(
    `${LEASES_IN_TURN} leases in turn, beside the fleet`,
    await latencyMs(trial, LEASES_IN_TURN, turnSeconds),
    'ms',
    2,
  );
  const [leader, ...followers] = trial.nodes;
  const { ms } = await trial.run('failover', {
    addresses: followers.map(({ address }) => address),
    pid: leader?.pid ?? 0,
  });
  record(`failover with ${name}`, ms, 'ms');
}

async function measureLargeFleet(trial: Trial, plan: LeasePlan, record: Recorder): Promise<void> {
  const { applications, settleSeconds, restSeconds } = plan;
  await trial.run('hold', { applications, leases: LARGE_FLEET_FACTOR });
  await sleep(settleSeconds * 1_000);
  await observe(
    trial,
    restSeconds,
    `${(LARGE_FLEET_FACTOR * applications).toLocaleString('en')} leases`,
    record,
  );
}

export function leasesFigure(allSubjects: readonly FleetSubject[], applications: number): Figure {
  const subjects = allSubjects.filter(({ protocol }) => protocol !== 'library');
  const measurementsOf = ({ name }: FleetSubject) => [
    measureCallers,
    measureFleet,
    ...(name === SUBJECT_NAMES.lines ? [measureLargeFleet] : []),
  ];
  return {
    name: LEASES_TABLE,
    title: 'A fleet that renews its leases',
    about:
      `Three nodes. Each application has its own connection, and renews its leases of ${LEASE_TTL_SECONDS} s three times per ` +
      'TTL, evenly spread over time. CPU and disk are sums of the nodes, and latencies are means.',
    estimateMs: isQuick => subjects.length * (isQuick ? 30_000 : 120_000),
    async measure(directory, isQuick) {
      const plan = { ...(isQuick ? QUICK_PLAN : FULL_PLAN), applications };
      const lines: FigureLine[] = [];
      for (const subject of subjects) {
        const record: Recorder = (name, value, unit, digits = 0) =>
          lines.push({ name: `${name}, ${subject.name}`, value: spread([value]), unit, digits });
        for (const measure of measurementsOf(subject))
          await withTrial(subject, directory, trial => measure(trial, plan, record)).catch((error: Error) => {
            // The other trials take minutes, and are still worth having.
            console.error(`bench: ${subject.name}: ${error.message}`);
            process.exitCode = 1;
          });
      }
      return lines.sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }));
    },
  };
}
