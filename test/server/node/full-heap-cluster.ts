/** Fills real heaps. A node that aborts closes its connections, which fails the test. */

import { connect } from 'node:net';
import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { eventually, startCluster } from '../../shared/cluster.ts';
import { readBackup } from '../../shared/read-backup.ts';

export const MEBIBYTE = 1_048_576;
/** Only turns a hang into a failure. Garbage collection makes a node with a nearly full heap slow. */
export const TIMEOUT_MS = 200_000;
const WRITERS = 4;
/** Two bytes per character, and just too long for three to share a page of the heap. */
export const AWKWARD_VALUE = `€${'x'.repeat(43_199)}`;
/** Just too long for two to share a page, so half of its memory shows in no measurement of objects. */
export const HALF_PAGE_VALUE = 'x'.repeat(130_000);

export const set = (key: string, value: string, fields = {}) => ({ op: 'set', key, value, ...fields });
export const txn = (ops: readonly object[]) =>
  Object.fromEntries([
    ['op', 'txn'],
    ['then', ops],
  ]);
export const batch = (prefix: string, value: string, fields = {}, length = 128) =>
  txn(Array.from({ length }, (_, index) => set(`${prefix}/${index}`, value, fields)));
/** Removes every key, and then rolls that back. */
export const FAILING_REMOVAL = txn([
  { op: 'remove', prefix: '/' },
  { op: 'remove', key: '/first', if: [{ key: '/first', value: 'other' }] },
]);

/** The cluster of the running test. */
export let cluster: Cluster;
/** A node reads its list at each start, so a test can give it another heap. */
export const nodeFlagsById = new Map<string, string[]>();

export async function start(
  heapMebibytes: number | ((id: string) => number),
  nodes: number,
  flags: readonly string[] = [],
  heapFlags: readonly string[] = [],
): Promise<void> {
  const heapOf = typeof heapMebibytes === 'number' ? () => heapMebibytes : heapMebibytes;
  const nodeFlags = (id: string) => {
    const flagsOfNode = [`--max-old-space-size=${heapOf(id)}`, ...heapFlags];
    nodeFlagsById.set(id, flagsOfNode);
    return flagsOfNode;
  };
  cluster = await startCluster({ nodes, waiting: nodes - 1, nodeFlags, flags });
  await accept(set('/first', ''));
}

export function send(request: object, id = 'n1'): Promise<Reply> {
  return LineClient.request(cluster.node(id).address, { ...request, timeout: TIMEOUT_MS }, TIMEOUT_MS);
}

/** Sends a request once, and expects it to succeed. */
export async function accept(request: object): Promise<Reply> {
  const reply = await send(request);
  expect(reply.error?.message).to.equal(undefined);
  return reply;
}

/** Sends up to `count` writes from several connections, and resolves with the first rejection. */
export async function write(count: number, writeOf: (index: number) => object): Promise<Reply['error']> {
  let next = 0;
  let rejection: Reply['error'];
  const writer = async (): Promise<void> => {
    const client = await LineClient.connect(cluster.node('n1').address);
    while (rejection === undefined && next < count) {
      const { error } = await client.request({ ...writeOf(next++), timeout: TIMEOUT_MS }, TIMEOUT_MS);
      rejection ??= error;
    }
    await client.close();
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
  return rejection;
}

/** Writes until the node is full, and returns the share of the heap that its data takes, with the reserve for removals. */
export async function fill(heapMebibytes: number, writeOf: (index: number) => object): Promise<number> {
  expect(await write(Number.POSITIVE_INFINITY, writeOf)).to.include({ code: 'NO_SPACE', definite: true });
  const { keys, versions, leases, removals, snapshots } = (await accept({ op: 'status' })).memory;
  return (keys + versions + leases + removals + snapshots) / (heapMebibytes * MEBIBYTE);
}

/** Fills a heap of 128 MiB with keys, and then with roles. */
export async function fillToCeiling(): Promise<void> {
  await fill(128, index => set(`/k/${index}`, 'x'.repeat(500_000)));
  const roleOf = (index: number) => {
    const read = Array.from({ length: 100 }, (_, item) => `/${index}/${item}/`.padEnd(1_000, 'p'));
    return { op: 'set-role', role: `role${index}`, read };
  };
  expect(await write(Number.POSITIVE_INFINITY, roleOf)).to.include({ code: 'NO_SPACE' });
}

/** Grants up to this many thousands of leases, and resolves with the ids of each thousand. */
export async function grantLeases(thousands: number): Promise<unknown[][]> {
  const client = await LineClient.connect(cluster.node('n1').address);
  const batches: unknown[][] = [];
  while (batches.length < thousands) {
    for (let count = 0; count < 1_000; count += 1)
      client.send({ op: 'grant', ttl: 3_600, timeout: TIMEOUT_MS });
    const leases: unknown[] = [];
    while (leases.length < 1_000) leases.push(JSON.parse(await client.readLine(TIMEOUT_MS)).lease);
    if (leases.includes(undefined)) break;
    batches.push(leases);
  }
  await client.close();
  return batches;
}

export async function restart(id = 'n1'): Promise<void> {
  await cluster.node(id).kill();
  await cluster.node(id).start();
}

export function backUp(): Promise<number> {
  return readBackup(connect(parseAddress(cluster.node('n1').address)), TIMEOUT_MS);
}

export async function expectCatchUp(id: string): Promise<void> {
  const isEqual = async () => (await send({ op: 'hash' }, id)).hash === (await accept({ op: 'hash' })).hash;
  await eventually(`${id} has the state of its leader`, isEqual, TIMEOUT_MS);
}

/** Stops the cluster after each test of a suite, and fails the test if a node has aborted. */
export function stopAfterEach(suite: Mocha.Suite): void {
  suite.timeout(3 * TIMEOUT_MS);
  afterEach(async () => {
    const output = cluster.nodes.flatMap(({ stderr }) => stderr);
    cluster.killAll();
    await cluster.stop();
    expect(output.join('\n')).not.to.match(/out of memory\n|FATAL|Warning/);
  });
}
