import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { currentPlatform } from '../../client/connection/platform.ts';
import { Cluster, type ClusterOptions } from '../../lab/cluster/cluster.ts';
import { MAX_FEATURE_LEVEL } from '../../server/state/command-levels.ts';
import { sleep } from '../../src/ports/clock.ts';
import { DEFAULT_TIMING, type Timing } from '../../src/raft/core.ts';
import type { NodeAddress } from '../../src/wire/address.ts';
import { LineClient, type Reply } from '../../tools/shared/line-client.ts';

/** An election timeout of ten minutes. With it, no leader on real time is replaced because it had to wait for a CPU. */
export const PINNED_TIMING: Timing = { ...DEFAULT_TIMING, electionTicks: 600_000 / DEFAULT_TIMING.tick };

export interface StartClusterOptions extends ClusterOptions {
  /** Uses the production timing, for a test whose subject is failover. By default n1 leads, and is never replaced. */
  readonly hasFailover?: boolean;
}

/**
 * Starts a cluster of node processes. Its leader is pinned, unless `hasFailover` is set or `flags` has an election
 * timeout. Without `data`, the nodes use a temporary directory, which `stop()` removes.
 */
export async function startCluster(options: StartClusterOptions): Promise<Cluster> {
  const { flags = [], hasFailover = flags.includes('--election-timeout') } = options;
  const start = (data: string) =>
    hasFailover ? Cluster.start({ ...options, data }) : startPinned({ ...options, data });
  if (options.data !== undefined) return start(options.data);
  const data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
  const cluster = await start(data);
  const stop = cluster.stop.bind(cluster);
  cluster.stop = async () => {
    await stop();
    rmSync(data, { recursive: true, force: true });
  };
  return cluster;
}

/** Only a sole voter is elected without waiting for its election timeout. So n1 starts alone, and adds the others. */
async function startPinned(options: ClusterOptions): Promise<Cluster> {
  const { flags = [], nodes = 3, waiting = 0 } = options;
  const timing = ['--election-timeout', String(PINNED_TIMING.electionTicks * PINNED_TIMING.tick)];
  const cluster = await Cluster.start({
    ...options,
    nodes,
    waiting: nodes - 1,
    flags: [...timing, ...flags],
  });
  const stop = cluster.stop.bind(cluster);
  cluster.stop = async () => {
    // The leader stops last. Otherwise it could hand over to a node that is stopping too, and wait for that node.
    await Promise.all(cluster.nodes.slice(1).map(node => node.stop()));
    await stop();
  };
  try {
    await addVoters(cluster.nodes.slice(0, nodes - waiting), LineClient.request);
  } catch (error) {
    await stop();
    throw error;
  }
  return cluster;
}

/** Makes all these nodes voters of the cluster that so far has only the first. This needs stage 8. */
export async function addVoters(
  nodes: readonly NodeAddress[],
  send: (address: string, request: object) => Promise<Reply>,
): Promise<void> {
  const [leader, ...others] = nodes;
  if (leader === undefined || others.length === 0) return;
  const additions = others.map(({ id, address }) => ({ op: 'add-learner', node: { id, address } }));
  for (const request of [...additions, { op: 'change-membership', members: nodes.map(({ id }) => id) }]) {
    await eventually(`${leader.id} accepts ${request.op}`, async () => {
      const { ok, error } = await send(leader.address, { ...request, timeout: 30_000 });
      if (error?.retry === false) throw new Error(`cannot pin the leader: ${error.message}`);
      return ok;
    });
  }
}

/** Waits until a leader is connected to all other running nodes, and returns its id. */
export async function connectedLeader(cluster: Cluster): Promise<string> {
  let leader: string | undefined;
  await eventually(
    'a node leads and reaches every other (a pinned leader is not replaced: see hasFailover)',
    async () => {
      leader = (await cluster.waitForLeader())?.id;
      return leader !== undefined;
    },
  );
  return leader ?? '';
}

/** Waits until a new cluster accepts every write. Its feature level rises just after its first election. */
export async function waitUntilReady(cluster: Cluster): Promise<void> {
  await connectedLeader(cluster);
  await eventually('all nodes are at the highest feature level', async () => {
    const statuses = await Promise.all(
      cluster.addresses.map(address => LineClient.request(address, 'status')),
    );
    return statuses.every(({ level }) => level === MAX_FEATURE_LEVEL);
  });
}

/** Repairs links, delays, pauses and stopped nodes, so that the tests of a file can share a cluster. */
export async function healCluster(cluster: Cluster): Promise<string> {
  cluster.heal();
  for (const [id] of cluster.delays) cluster.delay(id, 0);
  for (const node of cluster.nodes) if (node.state === 'paused') node.resume();
  await Promise.all(cluster.nodes.filter(({ state }) => state !== 'running').map(node => node.start()));
  return connectedLeader(cluster);
}

/** Waits until a condition holds, in simulated or in real time. */
export async function eventually(
  label: string | (() => string),
  condition: () => unknown | Promise<unknown>,
  timeoutMs = 45_000,
): Promise<void> {
  const { clock } = currentPlatform();
  let pollIntervalMs = 10;
  for (const deadline = clock.now() + timeoutMs; !(await condition());) {
    if (clock.now() >= deadline) {
      const description = typeof label === 'string' ? label : label();
      throw new Error(`timed out after ${timeoutMs} ms, waiting until ${description}`);
    }
    // Each poll costs CPU time, often in several processes, and so delays the awaited event.
    await sleep(clock, pollIntervalMs);
    pollIntervalMs = Math.min(100, pollIntervalMs * 1.5);
  }
}
