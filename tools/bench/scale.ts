import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { fileURLToPath } from 'node:url';
import split2 from 'split2';
import { describeDisk, makeDirectory } from './disk.ts';
import { freePorts } from './ports.ts';
import type { ProcessStats } from './scale-node.ts';

const VALUE_BYTES = 100;
/** Pending requests while the store is filled. */
const FILL_CONCURRENCY = 2_048;
const TIMEOUT_MS = 180_000;
/** A limit so high that no node compacts its log by itself. The bench asks for each snapshot. */
const NO_COMPACTION_LIMIT = 1e12;

export interface ScaleOptions {
  readonly keys: number;
  readonly directory: string | undefined;
}

interface Row {
  readonly label: string;
  readonly seconds: number;
  readonly rate: number;
  /** The longest stall of the event loop: at the node that did the work, and at the leader if that is another node. */
  readonly stall: number;
  readonly leaderStall?: number;
}

type Status = Readonly<Record<string, number | string>> & {
  readonly snapshot: { readonly index: number; readonly bytes: number };
  readonly log: { readonly bytes: number };
};

/** A node in its own process, and a connection to it. */
class Node {
  readonly id: string;
  readonly #options: object;
  #child: ChildProcess | undefined;
  #socket: Socket | undefined;
  #waiting: ((formatLine: string) => void)[] = [];

  constructor(id: string, options: object) {
    this.id = id;
    this.#options = options;
  }

  async start(): Promise<void> {
    const script = fileURLToPath(new URL('scale-node.js', import.meta.url));
    const child = fork(script, ['7', JSON.stringify(this.#options)], {
      execArgv: ['--expose-gc', '--max-old-space-size=4096'],
    });
    this.#child = child;
    const [address] = (await once(child, 'message')) as [string];
    const [host, port] = address.split(':');
    const socket = connect({ host: host ?? '', port: Number(port), noDelay: true });
    this.#socket = socket;
    await once(socket, 'connect');
    socket.on('error', () => {});
    socket.pipe(split2()).on('data', (formatLine: string) => this.#waiting.shift()?.(formatLine));
  }

  async stop(): Promise<void> {
    this.#socket?.destroy();
    this.#waiting = [];
    const child = this.#child;
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return;
    const exited = once(child, 'exit');
    child.kill('SIGKILL');
    await exited;
  }

  send(request: object): Promise<string> {
    return new Promise(resolve => {
      this.#waiting.push(resolve);
      this.#socket?.write(`${JSON.stringify(request)}\n`);
    });
  }

  async request(request: object): Promise<Record<string, unknown>> {
    return JSON.parse(await this.send({ timeout: TIMEOUT_MS, ...request })) as Record<string, unknown>;
  }

  async status(): Promise<Status> {
    return (await this.request({ op: 'status' })) as unknown as Status;
  }

  async processStats(query: 'stall' | 'memory' = 'stall'): Promise<ProcessStats> {
    this.#child?.send(query);
    const [reply] = (await once(this.#child as ChildProcess, 'message')) as [ProcessStats];
    return reply;
  }
}

async function until(label: string, test: () => Promise<boolean>): Promise<void> {
  const deadline = performance.now() + TIMEOUT_MS;
  while (!(await test())) {
    if (performance.now() > deadline) throw new Error(`timed out after ${TIMEOUT_MS / 1_000} s: ${label}`);
    await new Promise(resolve => setTimeout(resolve, 5));
  }
}

async function timed(run: () => Promise<unknown>): Promise<number> {
  const startedAt = performance.now();
  await run();
  return (performance.now() - startedAt) / 1_000;
}

async function fill(node: Node, keys: number): Promise<void> {
  const value = 'v'.repeat(VALUE_BYTES);
  let next = 0;
  const writer = async () => {
    while (next < keys) {
      const key = `/scale/${next}`;
      next += 1;
      const reply = await node.send({ op: 'set', key, value, timeout: TIMEOUT_MS });
      if (!reply.startsWith('{"ok":true')) throw new Error(`the store could not be filled: ${reply}`);
    }
  };
  await Promise.all(Array.from({ length: FILL_CONCURRENCY }, writer));
}

/**
 * Measures what a large store costs, with three nodes of stage 7. The third node joins when the others have all keys. Each row
 * also has the longest stall of the event loop.
 */
class ScaleBench {
  readonly #keys: number;
  readonly #nodes: readonly Node[];
  readonly #addresses: Readonly<Record<string, string>>;
  readonly #rows: Row[] = [];

  constructor(keys: number, nodes: readonly Node[], addresses: Readonly<Record<string, string>>) {
    this.#keys = keys;
    this.#nodes = nodes;
    this.#addresses = addresses;
  }

  #node(index: number): Node {
    const node = this.#nodes[index];
    if (node === undefined) throw new Error('unknown node');
    return node;
  }

  async #leader(): Promise<Node> {
    let found: Node | undefined;
    await until('no leader was elected', async () => {
      for (const node of this.#nodes.slice(0, 2)) if ((await node.status()).role === 'leader') found = node;
      return found !== undefined;
    });
    return found as Node;
  }

  async run(): Promise<readonly Row[]> {
    await Promise.all([this.#node(0).start(), this.#node(1).start()]);
    // The third node has no data, and does not run yet.
    await this.#node(0).request({ op: 'init', nodes: this.#addresses, force: true });
    const emptyHeap = (await this.#node(0).processStats('memory')).heap;
    const seconds = await timed(async () => fill(await this.#leader(), this.#keys));
    await this.#recordRow('write every key, by one client', seconds, this.#node(0));
    await this.#measureReplay();
    await this.#measureSnapshot();
    await this.#measureRestart();
    await this.#measureInstall();
    const fullHeap = (await this.#node(0).processStats('memory')).heap;
    console.log(
      `\nmemory: ${Math.round((fullHeap - emptyHeap) / this.#keys)} bytes of heap for each key of 12 to 14 bytes\n`,
    );
    return this.#rows;
  }

  async #recordRow(label: string, seconds: number, node: Node, leader?: Node): Promise<void> {
    const { stall } = await node.processStats();
    const leaderStall = leader === undefined ? undefined : (await leader.processStats()).stall;
    const row = {
      label,
      seconds,
      rate: this.#keys / seconds,
      stall,
      ...(leaderStall && { leaderStall }),
    };
    this.#rows.push(row);
    printRow(row);
  }

  /** Restarts a node that has only its log, and no snapshot. */
  async #measureReplay(): Promise<void> {
    const node = this.#node(1);
    await node.stop();
    await this.#recordRow('restart and replay the log', await this.#timeUntilServing(node), node);
  }

  /** Milliseconds from the start of the process until the node has all keys. */
  async #timeUntilServing(node: Node): Promise<number> {
    return timed(async () => {
      await node.start();
      await until('the node does not have all keys', async () => (await node.status()).keys === this.#keys);
    });
  }

  async #measureSnapshot(): Promise<void> {
    const [first, second] = [this.#node(0), this.#node(1)];
    await this.#recordRow(
      'nothing, for a second',
      await timed(() => new Promise(resolve => setTimeout(resolve, 1_000))),
      first,
    );
    const seconds = await timed(() => first.request({ op: 'snapshot' }));
    await this.#recordRow('snapshot', seconds, first);
    await second.request({ op: 'snapshot' });
    const { snapshot, log } = await first.status();
    console.log(`${mebibytes(snapshot.bytes)} of snapshot, ${mebibytes(log.bytes)} of log behind it`);
  }

  async #measureRestart(): Promise<void> {
    const node = this.#node(1);
    await node.stop();
    await this.#recordRow('restart from the snapshot', await this.#timeUntilServing(node), node);
  }

  /** Starts an empty node, which gets a snapshot from the leader. */
  async #measureInstall(): Promise<void> {
    const leader = await this.#leader();
    await leader.processStats();
    const emptyNode = this.#node(2);
    const seconds = await this.#timeUntilServing(emptyNode);
    await this.#recordRow('install at an empty node', seconds, emptyNode, leader);
    const hashes = await Promise.all(this.#nodes.map(node => node.request({ op: 'hash' })));
    const [{ hash } = { hash: undefined }] = hashes;
    if (hashes.some(other => other.hash !== hash)) throw new Error('the nodes differ');
  }
}

const COLUMN_WIDTHS = [-34, 10, 14, 16, 18] as const;

function formatLine(cells: readonly string[]): string {
  return cells.map((cell, index) => pad(cell, COLUMN_WIDTHS[index] ?? 12)).join('');
}

function pad(cell: string, width: number): string {
  return width < 0 ? cell.padEnd(-width) : cell.padStart(width);
}

function printRow({ label, seconds, rate, stall, leaderStall }: Row): void {
  const cells = [label, seconds.toFixed(2), Math.round(rate).toLocaleString('en'), stall.toFixed(1)];
  console.log(formatLine([...cells, leaderStall === undefined ? '' : leaderStall.toFixed(1)]));
}

function mebibytes(bytes: number): string {
  return `${(bytes / 1_048_576).toFixed(0)} MiB`;
}

/** `npm run bench -- --scale`. */
export async function scale({ keys, directory: parent }: ScaleOptions): Promise<void> {
  const directory = makeDirectory(parent);
  const ports = await freePorts(3);
  const nodes = ports.map((port, index) => ({ id: `n${index + 1}`, address: `127.0.0.1:${port}` }));
  const processes = nodes.map(
    ({ id }, index) =>
      new Node(id, {
        id,
        nodes,
        listen: { host: '127.0.0.1', port: ports[index] },
        data: `${directory}/${id}`,
        limits: { entries: NO_COMPACTION_LIMIT, bytes: NO_COMPACTION_LIMIT },
      }),
  );
  console.log(`${keys.toLocaleString('en')} keys of ${VALUE_BYTES} bytes; ${describeDisk(directory)}`);
  console.log(`\n${formatLine(['', 'seconds', 'keys/s', 'stall ms', 'leader stall'])}`);
  try {
    const addresses = Object.fromEntries(nodes.map(({ id, address }) => [id, address]));
    await new ScaleBench(keys, processes, addresses).run();
  } finally {
    await Promise.all(processes.map(node => node.stop()));
    rmSync(directory, { recursive: true, force: true });
  }
}
