import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect } from '../../client/client.ts';
import { until } from '../../lab/cluster/poll.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { freeAddresses } from '../shared/free-ports.ts';
import { describeDisk } from './disk.ts';
import { valueOfSize } from './requests.ts';
import type { ProcessStats } from './scale-node.ts';

const VALUE_BYTES = 100;
/** Pending requests while the store is filled. */
const FILL_CONCURRENCY = 2_048;
const TIMEOUT_MS = 180_000;
const POLL_INTERVAL_MS = 5;
/** Limits so high that no node compacts its log by itself. The bench asks for each snapshot. */
const NO_COMPACTION = { entries: 1e12, bytes: 1e12 };

/** A node in its own process, and a client of it. It runs scale-node.ts, because `raftline serve` reports no stalls. */
class Node {
  readonly #options: object;
  #child: ChildProcess | undefined;
  /** Replaced at each start, so that no reconnect backoff adds to the measured time. */
  client!: Client;

  constructor(options: object) {
    this.#options = options;
  }

  async start(): Promise<void> {
    const script = join(import.meta.dirname, 'scale-node.ts');
    const execArgv = ['--expose-gc', '--max-old-space-size=4096'];
    this.#child = fork(script, ['7', JSON.stringify(this.#options)], { execArgv });
    const [address] = await once(this.#child, 'message');
    this.client = connect(address, { timeout: TIMEOUT_MS, session: false });
  }

  async stop(): Promise<void> {
    if (!this.#child?.connected) return;
    await this.client.close();
    this.#child.kill('SIGKILL');
    await once(this.#child, 'exit');
  }

  async processStats(query: 'stall' | 'memory' = 'stall'): Promise<ProcessStats> {
    this.#child?.send(query);
    const [stats] = await once(this.#child as ChildProcess, 'message');
    return stats;
  }
}

async function fill({ client }: Node, keys: number): Promise<void> {
  const value = valueOfSize(VALUE_BYTES);
  const numbers = Array(keys).keys();
  const writer = async () => {
    for (const number of numbers) await client.set(`/scale/${number}`, value);
  };
  await Promise.all(Array.from({ length: FILL_CONCURRENCY }, writer));
}

function printRow(label: string, ...cells: string[]): void {
  console.log(label.padEnd(34) + cells.map(cell => cell.padStart(14)).join(''));
}

const mebibytes = (bytes = 0) => `${(bytes / 1_048_576).toFixed(0)} MiB`;

/** Measures what a large store costs, with three nodes of stage 7. The third joins when the others have all keys. */
export async function scale(keys: number, directory: string): Promise<void> {
  const members = (await freeAddresses(3)).map((address, index) => ({ id: `n${index + 1}`, address }));
  const nodes = members.map(({ id, address }) => {
    const data = `${directory}/${id}`;
    return new Node({ id, nodes: members, listen: parseAddress(address), data, limits: NO_COMPACTION });
  });
  const [first, second, third] = nodes as [Node, Node, Node];
  const findLeader = () =>
    until('a leader is elected', async () => {
      const { leader } = await first.client.status();
      return nodes[members.findIndex(({ id }) => id === leader?.id)];
    });
  /** Prints how long some work takes, and the longest stall of the event loop at each of these nodes. */
  const measure = async (label: string, observed: readonly Node[], work: () => Promise<unknown>) => {
    const startedAt = performance.now();
    await work();
    const seconds = (performance.now() - startedAt) / 1_000;
    const stalls = await Promise.all(
      observed.map(async node => (await node.processStats()).stall.toFixed(1)),
    );
    printRow(label, seconds.toFixed(2), Math.round(keys / seconds).toLocaleString('en'), ...stalls);
  };
  const measureStart = async (label: string, node: Node, ...others: Node[]) => {
    await node.stop();
    await measure(label, [node, ...others], async () => {
      await node.start();
      const hasAllKeys = async () => (await node.client.status()).keys === keys;
      await until('the node has all keys', hasAllKeys, TIMEOUT_MS, POLL_INTERVAL_MS);
    });
  };

  console.log(`${keys.toLocaleString('en')} keys of ${VALUE_BYTES} bytes; ${describeDisk(directory)}\n`);
  printRow('', 'seconds', 'keys/s', 'stall ms', 'leader stall');
  try {
    await Promise.all([first.start(), second.start()]);
    const addresses = Object.fromEntries(members.map(({ id, address }) => [id, address]));
    await first.client.request('init', { nodes: addresses, force: true });
    const { heap: emptyHeap } = await first.processStats('memory');
    await measure('write every key from one client', [first], async () => fill(await findLeader(), keys));
    await measureStart('restart and replay the log', second);
    await measure('idle for one second', [first], () => sleep(1_000));
    await measure('snapshot', [first], () => first.client.request('snapshot', {}));
    await second.client.request('snapshot', {});
    const { snapshot, log } = await first.client.status();
    console.log(`${mebibytes(snapshot?.bytes)} of snapshot, ${mebibytes(log?.bytes)} of log after it`);
    await measureStart('restart from the snapshot', second);
    const leader = await findLeader();
    await leader.processStats();
    await measureStart('install on an empty node', third, leader);
    const hashes = await Promise.all(nodes.map(({ client }) => client.request('hash', {})));
    if (new Set(hashes.map(({ hash }) => hash)).size > 1)
      throw new Error('the state hashes of the nodes differ');
    const { heap } = await first.processStats('memory');
    console.log(`\nmemory: ${Math.round((heap - emptyHeap) / keys)} bytes of heap per key of 12 to 14 bytes`);
  } finally {
    await Promise.all(nodes.map(node => node.stop()));
  }
}
