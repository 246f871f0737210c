/* The measurements of the table `fleet`. docs/design/performance.md describes the method. */
import { mkdtempSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { availableDescriptors } from '../../server/net/client-limits.ts';
import { MAX_CLIENT_CONNECTIONS } from '../../src/wire/limits.ts';
import { type FleetNode, type FleetPart, type FleetSubject, NODE_COUNT } from './fleet-subjects.ts';
import { LoadGenerators } from './generators.ts';
import {
  cpuTimeMs,
  diskWriteBytes,
  peakMemoryBytes,
  residentMemoryBytes,
  writtenBytes,
} from './processes.ts';
import type { FleetResult, FleetTask } from './requests.ts';
import { restartTogether, startSecureCluster, USER_COUNT } from './secure-clusters.ts';

export const FLEET_DATA = { prefix: '/fleet/', keys: 500, size: 100 } as const;
export const LEASE_TTL_SECONDS = 10;
/** Clients of the library share one process, where each takes megabytes and decodes every key. More would measure that. */
export const MAX_LIBRARY_APPLICATIONS = 250;
/** The library's fleet starts this many times on one cluster. The second half counts as warm. */
const LIBRARY_STARTS = 8;
/** What an application has loaded does not matter at rest, and thousands of clients must fit into one process. */
const RESTING_DATA = { keys: 1 } as const;
/** The part `crowd` has this many times the applications, unless a node would have fewer than so many connections left. */
const CROWD_FACTOR = 10;
const SPARE_CONNECTIONS = 256;
const CHANGES_PER_ROUND = 5;
/** The pause before a change or a kill. Its second half is random, so that they fall anywhere between two heartbeats. */
const PAUSE_MS = 400;
const MS_PER_DAY = 86_400_000;

export interface FleetPlan {
  readonly parts: readonly FleetPart[];
  readonly applications: number;
  /** How often the fleet starts, each time on a new cluster. */
  readonly rounds: number;
  readonly kills: number;
  /**
   * How long a cluster rests before it counts as idle, and how long it is then observed. A node needs more than a minute
   * to settle: until V8 has optimised the heartbeats, it uses less memory and more CPU time.
   */
  readonly restSeconds: number;
  readonly idleSeconds: number;
  /**
   * How long a fleet that has started settles, while V8 optimises what runs at rest, and how long it is then observed:
   * whole intervals of progress lines.
   */
  readonly settleSeconds: number;
  readonly fleetRestSeconds: number;
  /** A multiple of the TTL, so that the window has whole renewal periods. */
  readonly leaseSeconds: number;
}

type RestingPart = Extract<FleetPart, 'rest' | 'registered' | 'crowd'>;

export type Quantity =
  | 'startMs'
  | 'usersStartMs'
  | 'usersColdStartMs'
  | 'nodeCpuMs'
  | 'warmNodeCpuMs'
  | 'generatorCpuMs'
  | 'changeMs'
  | 'peakBytes'
  | 'settingsStartMs'
  | 'settingsChangeMs'
  | 'failoverMs'
  | 'hangFailoverMs'
  | `${RestingPart}${'CpuShare' | 'BytesPerMs'}`
  | 'idleCpuShare'
  | 'idleBytes'
  | 'diskBytesPerDay';

/** All that was measured for one subject. */
export class FleetColumn {
  readonly subject: FleetSubject;
  readonly samples: { [Name in Quantity]?: number[] } = {};
  /** One for each application, failover or whole trial that failed or timed out. */
  readonly errors: string[] = [];

  constructor(subject: FleetSubject) {
    this.subject = subject;
  }

  record(quantity: Quantity, value: number): void {
    this.samples[quantity] = [...(this.samples[quantity] ?? []), value];
  }
}

/** A new cluster that holds the keys, with a load generator of its own. */
interface Trial {
  nodes(): Promise<FleetNode[]>;
  run(
    step: FleetTask['step'],
    nodes: readonly Pick<FleetNode, 'address'>[],
    more?: Partial<FleetTask>,
  ): Promise<FleetResult>;
}

async function withTrial(
  column: FleetColumn,
  directory: string,
  data: Partial<FleetTask>,
  use: (trial: Trial) => Promise<void>,
): Promise<void> {
  await using cluster = await column.subject.start(mkdtempSync(`${directory}-`));
  await using generators = new LoadGenerators();
  const run = stepRunner(column, generators);
  await run('seed', await cluster.nodes(), data);
  await use({ nodes: cluster.nodes, run });
}

function stepRunner(column: FleetColumn, generators: LoadGenerators): Trial['run'] {
  const { protocol, library } = column.subject;
  return async (step, nodes, more) => {
    const addresses = nodes.map(({ address }) => address);
    const task = { ...FLEET_DATA, step, protocol, library, addresses, ...more };
    const result = await generators.runFleetStep(task).catch((error: Error) => {
      throw new Error(`${step}: ${error.message}`);
    });
    for (const error of result.errors) column.errors.push(`${step}: ${error}`);
    return result;
  };
}

export const pause = () => sleep(PAUSE_MS * (0.5 + Math.random() / 2));

async function measureStart(column: FleetColumn, trial: Trial, plan: FleetPlan): Promise<void> {
  // A smaller fleet compares with the others only in its CPU time per application.
  const isLibrary = column.subject.protocol === 'library';
  const applications = isLibrary ? Math.min(plan.applications, MAX_LIBRARY_APPLICATIONS) : plan.applications;
  const nodes = await trial.nodes();
  const pids = nodes.map(({ pid }) => pid);
  await pause();
  const cpuBefore = cpuTimeMs(pids);
  const { ms, cpuMs } = await trial.run('start', nodes, { applications });
  column.record(isLibrary ? 'settingsStartMs' : 'startMs', ms);
  column.record('nodeCpuMs', (cpuTimeMs(pids) - cpuBefore) / applications);
  column.record('generatorCpuMs', cpuMs / applications);
  for (let change = 0; change < CHANGES_PER_ROUND; change += 1) {
    await pause();
    column.record(isLibrary ? 'settingsChangeMs' : 'changeMs', (await trial.run('change', nodes)).ms);
  }
  if (isLibrary) await measureWarmStarts(column, trial, applications);
  else column.record('peakBytes', Math.max(...pids.map(peakMemoryBytes)));
}

/** A small fleet on a new cluster mostly pays for V8 to compile the node's code, which a long-running node has done. */
async function measureWarmStarts(column: FleetColumn, trial: Trial, applications: number): Promise<void> {
  const nodes = await trial.nodes();
  const pids = nodes.map(({ pid }) => pid);
  for (let start = 1; start < LIBRARY_STARTS; start += 1) {
    await trial.run('stop', nodes);
    await pause();
    const cpuBefore = cpuTimeMs(pids);
    await trial.run('start', nodes, { applications });
    if (start >= LIBRARY_STARTS / 2)
      column.record('warmNodeCpuMs', (cpuTimeMs(pids) - cpuBefore) / applications);
  }
}

/** Records what all nodes together use while their applications are connected, and nothing changes. */
async function observeRest(
  column: FleetColumn,
  part: RestingPart,
  nodes: readonly FleetNode[],
  { settleSeconds, fleetRestSeconds }: FleetPlan,
): Promise<void> {
  const pids = nodes.map(({ pid }) => pid);
  const bytes = () => pids.reduce((sum, pid) => sum + writtenBytes(pid), 0);
  await sleep(settleSeconds * 1_000);
  const [cpuBefore, bytesBefore, startedAt] = [cpuTimeMs(pids), bytes(), performance.now()];
  await sleep(fleetRestSeconds * 1_000);
  const elapsedMs = performance.now() - startedAt;
  column.record(`${part}CpuShare`, (cpuTimeMs(pids) - cpuBefore) / elapsedMs);
  column.record(`${part}BytesPerMs`, (bytes() - bytesBefore) / elapsedMs);
}

function measureRest(part: 'rest' | 'registered') {
  return async (column: FleetColumn, trial: Trial, plan: FleetPlan): Promise<void> => {
    const nodes = await trial.nodes();
    await trial.run('start', nodes, { ...RESTING_DATA, applications: plan.applications });
    if (part === 'registered') await trial.run('register', nodes);
    await observeRest(column, part, nodes, plan);
    // A fleet that has lost its watches would be cheap too.
    await trial.run('change', nodes);
  };
}

/** The connections to each of the three nodes in the part `crowd`. */
export function crowdPerNode({ applications }: FleetPlan): number {
  const limit = Math.min(MAX_CLIENT_CONNECTIONS, availableDescriptors() ?? Number.POSITIVE_INFINITY);
  return Math.min(Math.ceil((CROWD_FACTOR * applications) / NODE_COUNT), limit - SPARE_CONNECTIONS);
}

/** Each node has a load generator of its own, since the limit of descriptors applies to each process. */
async function measureCrowd(column: FleetColumn, trial: Trial, plan: FleetPlan): Promise<void> {
  const nodes = await trial.nodes();
  const generators = nodes.map(() => new LoadGenerators());
  try {
    const task = { ...RESTING_DATA, applications: crowdPerNode(plan) };
    for (const [index, generator] of generators.entries())
      await stepRunner(column, generator)('start', nodes.slice(index, index + 1), task);
    await observeRest(column, 'crowd', nodes, plan);
  } finally {
    for (const generator of generators) await generator[Symbol.asyncDispose]();
  }
}

export const userCountOf = ({ applications }: FleetPlan): number => Math.min(applications, USER_COUNT);

/** raftline remembers verified passwords until all nodes are down at once, so the fleet also starts after that. */
async function measureUsers(column: FleetColumn, directory: string, plan: FleetPlan): Promise<void> {
  const { secureServer, protocol } = column.subject;
  const applications = userCountOf(plan);
  await using cluster = await startSecureCluster(secureServer, applications, mkdtempSync(`${directory}-`));
  const nodes = cluster.nodes.map(node => ({
    address: protocol === 'etcd' ? node.etcdAddress : node.address,
  }));
  const run = async (step: FleetTask['step']): Promise<number> => {
    await using generators = new LoadGenerators();
    await pause();
    return (await stepRunner(column, generators)(step, nodes, { applications, caPath: cluster.caPath })).ms;
  };
  await run('seed');
  column.record('usersStartMs', await run('start'));
  await restartTogether(cluster.nodes);
  column.record('usersColdStartMs', await run('start'));
}

/** The followers of a killed leader see its connections close. Those of a leader that hangs must wait for a timeout. */
async function measureFailovers(column: FleetColumn, trial: Trial, { kills }: FleetPlan): Promise<void> {
  for (const hang of [false, true])
    for (let kill = 0; kill < kills; kill += 1) {
      const [leader, ...followers] = (await trial.nodes()) as [FleetNode, ...FleetNode[]];
      await pause();
      try {
        const { ms } = await trial.run('failover', followers, { pid: leader.pid, hang });
        column.record(hang ? 'hangFailoverMs' : 'failoverMs', ms);
      } finally {
        // A suspended process cannot shut down.
        if (hang) process.kill(leader.pid, 'SIGKILL');
      }
      await leader.restart();
    }
}

/** The fastest rate, per millisecond, at which the counter of any node grows during `work`. */
async function highestRate(
  nodes: readonly FleetNode[],
  counterOf: (pid: number) => number,
  work: () => Promise<unknown>,
): Promise<number> {
  const before = nodes.map(({ pid }) => counterOf(pid));
  const startedAt = performance.now();
  await work();
  const growth = nodes.map(({ pid }, index) => counterOf(pid) - (before[index] as number));
  return Math.max(...growth) / (performance.now() - startedAt);
}

async function measureIdle(column: FleetColumn, trial: Trial, plan: FleetPlan): Promise<void> {
  const nodes = await trial.nodes();
  await sleep(plan.restSeconds * 1_000);
  const observe = () => sleep(plan.idleSeconds * 1_000);
  column.record('idleCpuShare', await highestRate(nodes, pid => cpuTimeMs([pid]), observe));
  column.record('idleBytes', Math.max(...nodes.map(({ pid }) => residentMemoryBytes(pid))));
}

async function measureDisk(column: FleetColumn, trial: Trial, { leaseSeconds }: FleetPlan): Promise<void> {
  const nodes = await trial.nodes();
  const ttl = LEASE_TTL_SECONDS;
  const renewFor = (seconds: number) => trial.run('renew', nodes, { ttl, seconds });
  await trial.run('grant', nodes, { ttl });
  // The grant and the first renewals cause writes that do not recur, and so must not be extrapolated to a day.
  await renewFor(ttl);
  const rate = await highestRate(nodes, diskWriteBytes, () => renewFor(leaseSeconds));
  column.record('diskBytesPerDay', rate * MS_PER_DAY);
}

const MEASUREMENTS = {
  start: measureStart,
  failover: measureFailovers,
  rest: measureRest('rest'),
  registered: measureRest('registered'),
  crowd: measureCrowd,
  idle: measureIdle,
  disk: measureDisk,
};

export async function measureFleet(
  subjects: readonly FleetSubject[],
  plan: FleetPlan,
  directory: string,
): Promise<FleetColumn[]> {
  const columns = subjects.map(subject => new FleetColumn(subject));
  const columnsOf = (part: FleetPart) =>
    columns.filter(({ subject }) => plan.parts.includes(part) && subject.parts.includes(part));
  const measure = async (column: FleetColumn, part: FleetPart): Promise<void> => {
    const startedAt = performance.now();
    const data = part === 'rest' || part === 'registered' || part === 'crowd' ? RESTING_DATA : {};
    const measuring =
      part === 'users'
        ? measureUsers(column, directory, plan)
        : withTrial(column, directory, data, trial => MEASUREMENTS[part](column, trial, plan));
    // The other trials take minutes, and are still worth having if one fails.
    await measuring.catch((error: Error) => column.errors.push(error.message));
    const seconds = Math.round((performance.now() - startedAt) / 1_000);
    console.error(`${column.subject.name}, ${part}: ${seconds} s, ${column.errors.length} failures so far`);
  };
  for (let round = 0; round < plan.rounds; round += 1) {
    // Odd rounds run in reverse order, so that a subject does not always follow the same neighbour.
    for (const part of ['start', 'users'] as const)
      for (const column of round % 2 ? columnsOf(part).reverse() : columnsOf(part))
        await measure(column, part);
  }
  for (const column of columnsOf('failover')) await measure(column, 'failover');
  // A fleet of the library keeps its load generator busy. Idle clusters, and fleets that only listen, hardly affect each
  // other, so they share the time.
  const isLibrary = ({ subject }: FleetColumn) => subject.protocol === 'library';
  for (const part of ['rest', 'registered'] as const)
    for (const column of columnsOf(part).filter(isLibrary)) await measure(column, part);
  const listeners = columnsOf('rest').filter(column => !isLibrary(column));
  await Promise.all(listeners.map(column => measure(column, 'rest')));
  for (const column of columnsOf('crowd')) await measure(column, 'crowd');
  await Promise.all([
    ...columnsOf('idle').map(column => measure(column, 'idle')),
    ...columnsOf('disk').map(column => measure(column, 'disk')),
  ]);
  return columns.filter(({ samples, errors }) => Object.keys(samples).length + errors.length > 0);
}
