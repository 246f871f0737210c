import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { currentPlatform } from '../../client/platform.ts';
import { Cluster, type ClusterOptions } from '../../lab/cluster/cluster.ts';
import { slowdownFactor } from '../../sim/deadline.ts';
import { sleep } from '../../src/ports/clock.ts';
import { DEFAULT_TIMING } from '../../src/raft/core.ts';
import { MAX_FEATURE_LEVEL } from '../../src/state/command-levels.ts';
import { LineClient, type Reply } from '../../tools/shared/line-client.ts';

/**
 * The load factor, from 1 to 4, for a timeout or TTL that a test waits out, and that must outlast a few round trips.
 * It is capped because the test always waits that long. `slowdownFactor()` is uncapped, and only scales deadlines.
 */
export function timeoutFactor(): number {
  return Math.min(4, slowdownFactor());
}

/**
 * Starts a cluster of node processes. Unless `flags` sets the election timeout, it is longer on a busy machine, so that
 * a leader that waits for a CPU is not taken for dead. Without `data`, the nodes use a temporary directory, which
 * `stop()` removes.
 */
export async function startCluster(options: ClusterOptions): Promise<Cluster> {
  const { tick, heartbeatTicks, electionTicks } = DEFAULT_TIMING;
  const factor = timeoutFactor();
  const flagOf = (ticks: number) => String(Math.round(factor * ticks * tick));
  const timing = ['--heartbeat', flagOf(heartbeatTicks), '--election-timeout', flagOf(electionTicks)];
  const { flags: ownFlags = [] } = options;
  const flags = ownFlags.includes('--election-timeout') ? ownFlags : [...timing, ...ownFlags];
  if (options.data !== undefined) return Cluster.start({ ...options, flags });
  const data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
  const cluster = await Cluster.start({ ...options, flags, data });
  const stop = cluster.stop.bind(cluster);
  cluster.stop = async () => {
    await stop();
    rmSync(data, { recursive: true, force: true });
  };
  return cluster;
}

/** Waits until a leader is connected to all other running nodes, and returns its id. */
export async function connectedLeader(cluster: Cluster): Promise<string> {
  let leader: string | undefined;
  await eventually('a node leads, and has a connection to every other', async () => {
    leader = (await cluster.waitForLeader())?.id;
    return leader !== undefined;
  });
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
  for (const id of cluster.ids) cluster.delay(id, 0);
  for (const node of cluster.nodes) if (node.state === 'paused') node.resume();
  await Promise.all(cluster.nodes.filter(({ state }) => state !== 'running').map(node => node.start()));
  return connectedLeader(cluster);
}

/** Returns a function that sends one request to a node over a new connection. */
export function requesterFor(cluster: () => Cluster): (id: string, request: object) => Promise<Reply> {
  return (id, request) => LineClient.request(cluster().node(id).address, request);
}

/** Waits until a condition holds, in simulated or in real time. */
export async function eventually(
  label: string | (() => string),
  condition: () => unknown | Promise<unknown>,
  timeoutMs = 45_000,
): Promise<void> {
  const { clock } = currentPlatform();
  let pollIntervalMs = 10;
  for (const deadline = clock.now() + timeoutMs; !(await condition()); ) {
    if (clock.now() >= deadline) {
      const description = typeof label === 'string' ? label : label();
      throw new Error(`timed out after ${timeoutMs} ms, waiting until ${description}`);
    }
    // Each poll costs CPU time, often in several processes, and so delays the awaited event.
    await sleep(clock, pollIntervalMs);
    pollIntervalMs = Math.min(100, pollIntervalMs * 1.5);
  }
}

/**
 * Retries a request until the reply is final, as a client would after a leader change. A write whose reply was lost may
 * be applied twice.
 */
export async function retryUntilFinal(
  sendRequest: (id: string, request: object) => Promise<Reply>,
  id: string,
  request: object,
): Promise<Reply> {
  let reply: Reply | undefined;
  await eventually(
    () => `${id} sends a final reply to ${JSON.stringify(request)}, not ${JSON.stringify(reply)}`,
    async () => {
      reply = await sendRequest(id, request).catch(() => undefined);
      return reply !== undefined && (reply.ok || reply.error?.retry === false);
    },
  );
  return reply ?? { ok: false };
}

/** Waits until one of these nodes leads, and returns it. */
export async function leaderOf(
  ids: readonly string[],
  request: (id: string, request: object) => Promise<Reply>,
): Promise<string> {
  let leader = '';
  await eventually('a leader is elected', async () => {
    const statuses = await Promise.all(ids.map(id => request(id, { op: 'status' }).catch(() => undefined)));
    const leaders = statuses.filter(status => status?.role === 'leader').sort((a, b) => b?.term - a?.term);
    leader = leaders[0]?.node ?? '';
    return leader !== '';
  });
  return leader;
}
