import { rmSync } from 'node:fs';
import { until } from '../../lab/cluster/poll.ts';
import { runBenchmarkTool, type Summary } from './benchmark-tool.ts';
import { type Etcd, postToEtcd, startEtcd } from './etcd.ts';
import { LoadGenerators } from './generators.ts';
import { spread } from './measure.ts';
import { cpuTimeMs, peakMemoryBytes, type RunningSubject } from './processes.ts';
import type { Operation, Task } from './requests.ts';
import { startNodes } from './subjects.ts';
import { KEY_COUNT, LINE_PROTOCOL_GOAL, RANGE_KEY, VALUE_BYTES, type Workload } from './workloads.ts';

export interface WorkloadPlan {
  readonly etcd: Etcd;
  /** The path of etcd's `benchmark` tool. */
  readonly tool: string;
  readonly rounds: number;
  /** The minimum duration of a measured run. */
  readonly seconds: number;
}

/** The result of one server in one round. A figure that was not measured is NaN. */
export interface Run {
  /** The rate of the first run on a new cluster. The other figures are those of the warm cluster. */
  readonly newOpsPerSecond: number;
  readonly opsPerSecond: number;
  /** In milliseconds. */
  readonly p99: number;
  /** The CPU time of all nodes per operation, in microseconds. */
  readonly cpuPerOp: number;
  /** The peak resident memory of the largest node. */
  readonly peakBytes: number;
}

export interface WorkloadRow {
  readonly name: string;
  readonly goal: number;
  readonly rounds: readonly { readonly etcd: Run; readonly raftline: Run }[];
}

interface Cluster extends RunningSubject {
  readonly etcdAddresses: readonly string[];
}

/** A run of the load generator, with the CPU time that the nodes spent meanwhile. */
type Sample = Summary & { readonly cpuMs: number };

/** The first run on a cluster, if it is comparable, and the measured run after the warm-up. */
interface Samples {
  readonly first?: Sample;
  readonly warm: Sample;
}

const NODE_COUNT = 3;
const ROOT_PASSWORD = 'bench';
/** The warm-up after the first run. */
const WARM_UP_SECONDS = 2;
/** The aim for the measured run, relative to its minimum duration. */
const AIM_SHARE = 1.2;

/** Measures a workload on both servers. Each run has a new cluster, so that its peak memory is its own. */
export async function measureWorkload(
  workload: Workload,
  plan: WorkloadPlan,
  directory: string,
): Promise<WorkloadRow[]> {
  const { name, connections, clients, goal, lineOp } = workload;
  const startEtcdCluster = async () => {
    // The cheapest password hash, since the CPU time includes the tool's logins.
    const cluster = await startEtcd(plan.etcd, NODE_COUNT, directory, ['--bcrypt-cost=4']);
    return { ...cluster, etcdAddresses: cluster.nodes.map(({ address }) => address) };
  };
  const startRaftline = () => startNodes({ nodes: NODE_COUNT, data: directory, hasEtcd: true });
  const runTool = (cluster: Cluster) => sampleWithTool(workload, plan, cluster);
  const toolRounds = [];
  const lineRounds = [];
  for (let round = 0; round < plan.rounds; round += 1) {
    const etcd = await measureRun(startEtcdCluster, runTool, directory);
    toolRounds.push({ etcd, raftline: await measureRun(startRaftline, runTool, directory) });
    if (lineOp === undefined) continue;
    const raftline = await measureRun(
      startRaftline,
      ({ cluster, pids }) => sampleWithLines(workload, lineOp, plan, cluster.addresses, pids),
      directory,
    );
    lineRounds.push({ etcd, raftline });
  }
  const load = `(${connections} / ${clients.toLocaleString('en')})`;
  const rows = [
    { name: `${name} ${load}`, goal, rounds: toolRounds },
    { name: `${name}, line protocol ${load}`, goal: LINE_PROTOCOL_GOAL, rounds: lineRounds },
  ];
  return rows.filter(({ rounds }) => rounds.length > 0);
}

async function measureRun<Running extends Cluster>(
  start: () => Promise<Running>,
  sample: (cluster: Running) => Promise<Samples>,
  directory: string,
): Promise<Run> {
  const cluster = await start();
  try {
    const { first, warm } = await sample(cluster);
    const { operations, seconds, p99, cpuMs } = warm;
    return {
      newOpsPerSecond: first === undefined ? Number.NaN : first.operations / first.seconds,
      opsPerSecond: operations / seconds,
      p99,
      cpuPerOp: (cpuMs * 1_000) / operations,
      peakBytes: Math.max(...cluster.pids.map(peakMemoryBytes)),
    };
  } finally {
    await cluster.stop();
    rmSync(directory, { recursive: true, force: true });
  }
}

async function sampleWithTool(workload: Workload, plan: WorkloadPlan, cluster: Cluster): Promise<Samples> {
  const { connections, clients, initialSize, needsAuth, resultOf = ([first]) => first } = workload;
  const flags = [`--conns=${connections}`, `--clients=${clients}`];
  if (needsAuth) flags.push(`--user=root:${ROOT_PASSWORD}`);
  await prepare(cluster, needsAuth === true);
  const sample = async (size: number): Promise<Sample> => {
    const args = [...workload.args(size).split(' '), ...flags];
    const cpuBefore = cpuTimeMs(cluster.pids);
    const result = resultOf(await runBenchmarkTool(plan.tool, cluster.etcdAddresses, args));
    if (result === undefined) throw new Error(`benchmark ${args.join(' ')} printed too few summaries`);
    return { ...result, cpuMs: cpuTimeMs(cluster.pids) - cpuBefore };
  };
  const first = await sample(initialSize ?? 0);
  if (initialSize !== undefined)
    return { first, warm: await growFor(plan.seconds, initialSize / first.seconds, sample) };
  await repeatFor(WARM_UP_SECONDS, () => sample(0));
  return { first, warm: await repeatFor(plan.seconds, () => sample(0)) };
}

async function prepare({ etcdAddresses: [address = ''] }: Cluster, needsAuth: boolean): Promise<void> {
  const entry = { key: btoa(RANGE_KEY), value: btoa('v'.repeat(VALUE_BYTES)) };
  await until('the cluster accepts writes', () => postToEtcd(address, 'kv/put', entry));
  if (!needsAuth) return;
  await postToEtcd(address, 'auth/role/add', { name: 'root' });
  await postToEtcd(address, 'auth/user/add', { name: 'root', password: ROOT_PASSWORD });
  await postToEtcd(address, 'auth/user/grant', { user: 'root', role: 'root' });
  await postToEtcd(address, 'auth/enable');
}

/** The tool takes a size, not a duration. The rate of each run gives the size of the next, starting with a warm-up. */
async function growFor(
  seconds: number,
  sizePerSecond: number,
  sample: (size: number) => Promise<Sample>,
): Promise<Sample> {
  let size = Math.ceil(sizePerSecond * WARM_UP_SECONDS);
  let last = await sample(size);
  do {
    size = Math.ceil((size * AIM_SHARE * seconds) / last.seconds);
    last = await sample(size);
  } while (last.seconds < seconds);
  return last;
}

/** Repeats a workload of fixed size. The p99 is the median of the repetitions. */
async function repeatFor(seconds: number, sample: () => Promise<Sample>): Promise<Sample> {
  const samples: Sample[] = [];
  const sum = (field: keyof Sample) => samples.reduce((total, each) => total + each[field], 0);
  while (sum('seconds') < seconds) samples.push(await sample());
  const { median: p99 } = spread(samples.map(each => each.p99));
  return { operations: sum('operations'), seconds: sum('seconds'), cpuMs: sum('cpuMs'), p99 };
}

async function sampleWithLines(
  { connections, clients }: Workload,
  op: Operation,
  { seconds }: WorkloadPlan,
  addresses: readonly string[],
  pids: readonly number[],
): Promise<Samples> {
  const task: Task = {
    address: addresses.join(','),
    clientKind: 'lines',
    op,
    size: VALUE_BYTES,
    ...(op === 'set' && { keyCount: KEY_COUNT }),
    callers: connections,
    depth: clients / connections,
    warmUp: 0,
    duration: seconds * 1_000,
  };
  await using generators = new LoadGenerators();
  if (op === 'get') await generators.prepare(task);
  await generators.run({ ...task, duration: WARM_UP_SECONDS * 1_000 });
  const cpuBefore = cpuTimeMs(pids);
  const { opsPerSecond, p99 } = await generators.run(task);
  return { warm: { operations: opsPerSecond * seconds, seconds, p99, cpuMs: cpuTimeMs(pids) - cpuBefore } };
}
