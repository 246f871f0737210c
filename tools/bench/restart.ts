/* The measurement of the table `restart`. docs/design/performance.md describes the method. */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect } from '../../client/client.ts';
import { DEFAULT_TTL_SECONDS, type Lock } from '../../client/coordination/lock.ts';
import { CpuLimit } from './cpu-limit.ts';
import { restartTogether, type SecureCluster, userName } from './secure-clusters.ts';

const REQUEST_INTERVAL_MS = 1_000;
/** Each phase is observed until a lock that missed its renewals would be lost. */
const OBSERVATION_MS = DEFAULT_TTL_SECONDS * 1_000;

export interface Disruption {
  lostLocks: number;
  requests: number;
  failedRequests: number;
  slowestRequestMs: number;
}

export type Disruptions = Record<'restart' | 'crash', Disruption>;

/** Holds each node to this share of a core. Resolves with undefined if this machine does not allow that. */
export async function measureLimitedRestart(
  cluster: SecureCluster,
  userCount: number,
  cores: number,
): Promise<Disruptions | undefined> {
  try {
    for (const node of cluster.nodes) node.process.limitCpu(new CpuLimit(cores));
  } catch (error) {
    const reason = `it needs Linux, and permission to create a cgroup (${(error as Error).message})`;
    console.error(`bench: skipping the run with a CPU limit: ${reason}`);
    return undefined;
  }
  return await measureRestart(cluster, userCount);
}

/** Leaves all nodes running. */
export async function measureRestart(
  { nodes, caPath }: SecureCluster,
  userCount: number,
): Promise<Disruptions> {
  const addresses = nodes.map(({ address }) => `raftlines://${address}`);
  const tls = { ca: readFileSync(caPath, 'utf8') };
  const users = Array.from({ length: userCount }, (_, n) => userName(n));
  const clients = users.map(user => connect(addresses, { tls, user, password: user }));
  try {
    const locks: Lock[] = [];
    for (const [n, client] of clients.entries()) locks.push(await client.lock(`job${n}`));
    const restart = await observe(clients, locks, async () => {
      for (const node of nodes) await restartTogether([node]);
    });
    const statuses = await Promise.all(clients.map(client => client.status()));
    const clientsAt = (id: string) => statuses.filter(({ node }) => node === id).length;
    const busiest = nodes.reduce((a, b) => (clientsAt(b.id) > clientsAt(a.id) ? b : a));
    const crash = await observe(clients, locks, () => busiest.process.kill());
    await restartTogether([busiest]);
    return { restart, crash };
  } finally {
    await Promise.allSettled(clients.map(client => client.close()));
  }
}

/** Each client writes and reads in turn, during `disrupt` and after it. */
async function observe(
  clients: readonly Client[],
  locks: readonly Lock[],
  disrupt: () => Promise<void>,
): Promise<Disruption> {
  const held = locks.filter(lock => lock.isHeld);
  const counts = { requests: 0, failedRequests: 0, slowestRequestMs: 0 };
  let isOver = false;
  const loops = clients.map(async (client, n) => {
    await sleep((REQUEST_INTERVAL_MS * n) / clients.length);
    for (let turn = n; !isOver; turn += 1) {
      const startedAt = performance.now();
      try {
        await (turn % 2 ? client.get(`/app/${n}`) : client.set(`/app/${n}`, `${turn}`));
      } catch (error) {
        if (counts.failedRequests === 0) console.error(`the first failure: ${(error as Error).message}`);
        counts.failedRequests += 1;
      }
      counts.requests += 1;
      counts.slowestRequestMs = Math.max(counts.slowestRequestMs, performance.now() - startedAt);
      await sleep(REQUEST_INTERVAL_MS);
    }
  });
  try {
    await disrupt();
    await sleep(OBSERVATION_MS);
  } finally {
    isOver = true;
    await Promise.all(loops);
  }
  return { ...counts, lostLocks: held.filter(lock => !lock.isHeld).length };
}
