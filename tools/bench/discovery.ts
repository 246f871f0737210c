/* The measurement of the table `discovery`: whether faults of the cluster remove healthy instances. */
import { spawn } from 'node:child_process';
import { mkdtempSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect } from '../../client/client.ts';
import { DEFAULT_TTL_SECONDS } from '../../client/coordination/lock.ts';
import type { Cluster } from '../../lab/cluster/cluster.ts';
import type { NodeProcess } from '../../lab/cluster/node-process.ts';
import { poll } from '../../lab/cluster/poll.ts';
import { stopProcess } from './processes.ts';
import { startNodes } from './subjects.ts';

const SERVICE_COUNT = 100;
/** The fleet starts in groups of this size, since its start is not the subject. */
const START_GROUP_SIZE = 100;
export const OUTAGE_MS = 20_000;
/** After each repair, the fleet is observed until a lease that nobody renews would have expired. */
const OBSERVATION_MS = (DEFAULT_TTL_SECONDS + 3) * 1_000;
const PATIENCE_MS = 60_000;

/** Each function causes a fault, and resolves when it is repaired. */
const FAULTS: Readonly<Record<string, (cluster: Cluster) => Promise<void>>> = {
  async 'a killed leader'(cluster) {
    const leader = await cluster.leader();
    await leader.kill();
    await cluster.leader();
    await leader.start();
  },
  'a rolling restart': restartOneByOne,
  async 'a lost quorum'(cluster) {
    const leader = await cluster.leader();
    await killForAWhile(cluster.nodes.filter(node => node !== leader));
  },
  'a full outage': cluster => killForAWhile(cluster.nodes),
};

export interface Removals {
  readonly fault: string;
  /** Whether other work took one core meanwhile. */
  readonly isBusy: boolean;
  /** How many instances were listed before the fault, and how many of them left the list. */
  readonly listed: number;
  readonly removed: number;
  readonly revisions: number;
}

async function killForAWhile(nodes: readonly NodeProcess[]): Promise<void> {
  await Promise.all(nodes.map(node => node.kill()));
  await sleep(OUTAGE_MS);
  await Promise.all(nodes.map(node => node.start()));
}

/** As in the upgrade guide, the next node stops once the previous one has caught up. */
async function restartOneByOne({ nodes }: Cluster): Promise<void> {
  for (const node of nodes) {
    await node.stop();
    await node.start();
    await using client = connect(node.address, { timeout: PATIENCE_MS });
    await client.get('/');
  }
}

/** Keeps one core busy until it is disposed, or this process exits. */
function occupyCore(): AsyncDisposable {
  const spin = 'for (const end = Date.now() + 100; Date.now() < end; ); setImmediate(spin)';
  const script = `process.stdin.on('end', process.exit).resume(); (function spin() { ${spin} })()`;
  const child = spawn(process.execPath, ['--eval', script], { stdio: ['pipe', 'ignore', 'inherit'] });
  return { [Symbol.asyncDispose]: () => stopProcess(child) };
}

/** The revision of the store, and the revision at which each instance's key was created. */
async function readInstances(admin: Client): Promise<{ rev: number; createdAt: Map<string, number> }> {
  const createdAt = new Map<string, number>();
  for await (const { key, create } of admin.list('/services/', { values: true })) createdAt.set(key, create);
  return { rev: (await admin.get('/')).rev, createdAt };
}

/** An instance was removed if its key is missing afterwards, or was created again. */
async function observe(
  admin: Client,
  disrupt: () => Promise<void>,
): Promise<Omit<Removals, 'fault' | 'isBusy'>> {
  const before = await readInstances(admin);
  await disrupt();
  await admin.get('/');
  await sleep(OBSERVATION_MS);
  const after = await readInstances(admin);
  const removed = [...before.createdAt].filter(([key, create]) => after.createdAt.get(key) !== create).length;
  return { listed: before.createdAt.size, removed, revisions: after.rev - before.rev };
}

export async function measureDiscovery(directory: string, count: number): Promise<Removals[]> {
  await using nodes = await startNodes({ nodes: 3, data: mkdtempSync(`${directory}-`) });
  const { cluster } = nodes;
  await using admin = connect(cluster.addresses, { timeout: PATIENCE_MS });
  const clients = Array.from({ length: count }, () => connect(cluster.addresses));
  try {
    const register = (client: Client, n: number) =>
      client.register(`service-${n % SERVICE_COUNT}`, { id: String(n), address: '127.0.0.1:80' });
    for (let first = 0; first < count; first += START_GROUP_SIZE)
      await Promise.all(
        clients.slice(first, first + START_GROUP_SIZE).map((client, n) => register(client, first + n)),
      );
    const waitForFleet = () =>
      poll(async () => (await readInstances(admin)).createdAt.size === count, OBSERVATION_MS, 1_000);
    const results: Removals[] = [];
    for (const [fault, disrupt] of Object.entries(FAULTS)) {
      results.push({ fault, isBusy: false, ...(await observe(admin, () => disrupt(cluster))) });
      await waitForFleet();
    }
    await using _otherWork = occupyCore();
    const removals = await observe(admin, () => restartOneByOne(cluster));
    return [...results, { fault: 'a rolling restart, one core busy', isBusy: true, ...removals }];
  } finally {
    await Promise.all(clients.map(client => client.close()));
  }
}
