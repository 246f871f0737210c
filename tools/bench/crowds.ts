import { EventEmitter, once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { connect as openSocket, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../client/client.ts';
import { availableDescriptors } from '../../server/net/client-limits.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { ByteCounter } from './byte-counter.ts';
import { type Subject, withNode } from './subjects.ts';

const SETUP_CONCURRENCY = 500;
/** File descriptors that a process needs besides those of its clients. */
const RESERVED_DESCRIPTORS = 1_000;

/** The number of connections that the descriptor limit allows, capped at `max`. */
export function possibleConnections(max: number): number {
  return Math.min(max, (availableDescriptors() ?? Number.POSITIVE_INFINITY) - RESERVED_DESCRIPTORS);
}

/** Seconds until all of `count` simultaneously connecting clients have a reply. */
export async function measureConnections(
  subject: Subject,
  directory: string,
  count: number,
): Promise<number> {
  const server = await subject.start(mkdtempSync(`${directory}-`));
  const sockets: Socket[] = [];
  const startedAt = performance.now();
  const connectAndPing = () =>
    new Promise<void>((resolve, reject) => {
      const socket = openSocket(parseAddress(server.address), () => socket.write('{"op":"ping"}\n'));
      sockets.push(socket);
      socket.once('data', () => resolve()).on('error', reject);
      socket.on('close', () => reject(new Error('the server has closed a connection')));
    });
  try {
    await Promise.all(Array.from({ length: count }, connectAndPing));
    return (performance.now() - startedAt) / 1_000;
  } finally {
    for (const socket of sockets) socket.destroy();
    await server.stop();
  }
}

/** The worst write latency in milliseconds while `count` leases expire. */
export function measureLeases(directory: string, count: number): Promise<number> {
  return withNode(directory, [], async client => {
    const grant = async (ttl: number) => {
      const { lease } = await client.grant(ttl);
      await client.set(`/l/${lease}`, '', { lease });
    };
    const grantBatch = async (ttl: number) => {
      const startedAt = performance.now();
      await Promise.all(Array.from({ length: SETUP_CONCURRENCY }, () => grant(ttl)));
      return (performance.now() - startedAt) / 1_000;
    };
    await grantBatch(1);
    // All leases must expire together, so the TTL must be well above the time it takes to grant them all.
    const ttlSeconds = 10 + (2 * (await grantBatch(1)) * count) / SETUP_CONCURRENCY;
    const expiresAt = performance.now() + ttlSeconds * 1_000;
    for (let granted = 0; granted < count; granted += SETUP_CONCURRENCY)
      await grantBatch(Math.max(1, Math.round((expiresAt - performance.now()) / 1_000)));
    const { keys: initialKeys } = await client.status();
    let maxLatencyMs = 0;
    for (let keys = initialKeys; keys > 1;) {
      const sentAt = performance.now();
      await client.set('/other', 'v');
      const elapsedMs = performance.now() - sentAt;
      const previousKeyCount = keys;
      ({ keys } = await client.status());
      if (keys < previousKeyCount) maxLatencyMs = Math.max(maxLatencyMs, elapsedMs);
      else await sleep(2);
    }
    return maxLatencyMs;
  });
}

/** The bytes that the next waiter exchanges with its node when it acquires a contended lock. */
export function measureHandover(directory: string, waiterCount: number): Promise<number> {
  return withNode(directory, [], async (client, address) => {
    using counter = new ByteCounter();
    await using next = connect(await counter.proxyTo(address));
    const lock = await client.lock('bench', { ttl: 600 });
    const queue = new EventEmitter();
    const nextLock = next.lock('bench', { ttl: 600, onWait: () => queue.emit('waiting') });
    await once(queue, 'waiting');
    // Simulate further waiters by adding their keys to the lock's queue.
    const { lease } = await client.grant(600);
    await Promise.all(
      Array.from({ length: waiterCount }, (_, n) => client.set(`/locks/bench/${n}`, 'x', { lease })),
    );
    const before = counter.bytes;
    await lock.release();
    await nextLock;
    return counter.bytes - before;
  });
}
