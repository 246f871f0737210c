import { connect as openSocket, type Socket } from 'node:net';
import { type Client, connect } from '../../client/client.ts';
import { availableDescriptors } from '../../src/net/client-limits.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { ByteCounter } from './byte-counter.ts';
import { withNode } from './one-node.ts';
import { echo } from './subjects.ts';

const SETUP_CONCURRENCY = 500;
/** File descriptors that a process needs besides those of its clients. */
const RESERVED_DESCRIPTORS = 1_000;

/**
 * The bytes that a node keeps for each client that overwrites a few keys. The history has one revision, so that it does not
 * count.
 */
export function measureSessions(directory: string, clients: number, writes: number): Promise<number> {
  return withNode(directory, ['--history-revisions', '1'], async (client, { address }) => {
    await client.set('/k/0', 'v');
    const { bytes: before = 0 } = await client.status();
    const connections = Array.from({ length: clients }, () => connect(address, { timeout: 60_000 }));
    await Promise.all(
      connections.map(async (connection, index) => {
        for (let write = 0; write < writes; write += 1)
          await connection.set(`/k/${(index + write) % 16}`, 'v');
      }),
    );
    const { bytes: after = 0 } = await client.status();
    await Promise.all(connections.map(connection => connection.close()));
    return (after - before) / clients;
  });
}

/** The number of connections that the descriptor limit allows, capped at `max`. */
export function possibleConnections(max: number): number {
  return Math.min(max, (availableDescriptors() ?? Number.POSITIVE_INFINITY) - RESERVED_DESCRIPTORS);
}

/** Seconds until all of `count` simultaneously connecting clients have a reply, from a node and from a bare server. */
export async function measureConnections(
  directory: string,
  count: number,
): Promise<{ readonly node: number; readonly bare: number }> {
  const server = await echo(100).start('');
  try {
    const bare = await connectAll(server.address, count);
    return { node: await withNode(directory, [], (_, node) => connectAll(node.address, count)), bare };
  } finally {
    await server.stop();
  }
}

async function connectAll(serverAddress: string, count: number): Promise<number> {
  const address = parseAddress(serverAddress);
  const sockets: Socket[] = [];
  const startedAt = performance.now();
  const connectAndPing = () =>
    new Promise<void>((resolve, reject) => {
      const socket = openSocket(address, () => socket.write('{"op":"ping"}\n'));
      sockets.push(socket);
      socket.once('data', () => resolve()).on('error', reject);
      socket.on('close', () => reject(new Error('the server has closed a connection')));
    });
  try {
    await Promise.all(Array.from({ length: count }, connectAndPing));
    return (performance.now() - startedAt) / 1_000;
  } finally {
    for (const socket of sockets) socket.destroy();
  }
}

/** The worst write latency in milliseconds while `count` leases expire. */
export function measureLeases(directory: string, count: number): Promise<number> {
  return withNode(directory, [], async client => {
    const grant = async (ttl: number) => {
      const { lease } = await client.grant(ttl);
      await client.set(`/l/${lease}`, '', { lease });
    };
    const batch = async (ttl: number) => {
      const startedAt = performance.now();
      await Promise.all(Array.from({ length: SETUP_CONCURRENCY }, () => grant(ttl)));
      return (performance.now() - startedAt) / 1_000;
    };
    await batch(1);
    // All leases expire together, so the last must be granted well before then.
    const ttlSeconds = 10 + (2 * (await batch(1)) * count) / SETUP_CONCURRENCY;
    const end = performance.now() + ttlSeconds * 1_000;
    for (let granted = 0; granted < count; granted += SETUP_CONCURRENCY)
      await batch(Math.max(1, Math.round((end - performance.now()) / 1_000)));
    const { keys: initialKeys } = await client.status();
    let maxLatencyMs = 0;
    for (let keys = initialKeys; keys > 1; ) {
      const sentAt = performance.now();
      await client.set('/other', 'v');
      const elapsedMs = performance.now() - sentAt;
      const before = keys;
      ({ keys } = await client.status());
      if (keys < before) maxLatencyMs = Math.max(maxLatencyMs, elapsedMs);
      else await new Promise(resolve => setTimeout(resolve, 2));
    }
    return maxLatencyMs;
  });
}

/** The bytes that the next waiter exchanges with its node when it acquires a contended lock. */
export function measureHandover(directory: string, waiterCount: number): Promise<number> {
  return withNode(directory, [], async (client, node) => {
    const counter = new ByteCounter();
    const proxy = await counter.proxyTo(node.address);
    const next = connect(proxy.address);
    try {
      const held = await client.lock('bench', { ttl: 600 });
      let isWaiting = false;
      const onWait = () => {
        isWaiting = true;
      };
      const nextLock = next.lock('bench', { ttl: 600, onWait });
      while (!isWaiting) await new Promise(resolve => setTimeout(resolve, 5));
      await enqueueWaiters(client, waiterCount);
      const before = counter.bytes;
      await held.release();
      await nextLock;
      return counter.bytes - before;
    } finally {
      await next.close();
      proxy.close();
      counter.close();
    }
  });
}

/** Adds entries to the lock's queue, as waiting clients would. */
async function enqueueWaiters(client: Client, count: number): Promise<void> {
  const { lease } = await client.grant(600);
  const queueEntries = Array.from({ length: count }, (_, index) =>
    client.set(`/locks/bench/${index}`, 'x', { lease }),
  );
  await Promise.all(queueEntries);
}
