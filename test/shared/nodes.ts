import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { findStage } from '../../lab/cluster/cluster.ts';
import type { NodeOptions, RunningNode } from '../../server/node/options.ts';
import { type HostedNodeOptions, startHostedNode } from '../../sim/system/node.ts';
import { systemPlatform } from '../../src/ports/platform.ts';
import { type Limits, ledgerWith } from './ledger.ts';
import { isSimulated, simulation } from './simulated.ts';

/** The options of a node in a test. By default, the system chooses the port. */
export type TestOptions = Partial<HostedNodeOptions & NodeOptions> & { readonly accountLimits?: Limits };

const LOOPBACK_ANY_PORT = { host: '127.0.0.1', port: 0 };

/** Starts a stage's server in this process: in a simulated suite as a simulated process, and otherwise on real ports. */
export async function startNode(stage: number, options: TestOptions = {}): Promise<RunningNode> {
  const ledger = options.accountLimits && { ledger: ledgerWith(options.accountLimits) };
  const nodeOptions = { id: 'n1', listen: LOOPBACK_ANY_PORT, ...ledger, ...options };
  if (isSimulated()) return startHostedNode(simulation(), findStage(stage), nodeOptions);
  const { start } = await findStage(stage).load();
  return start({ platform: systemPlatform, ...nodeOptions });
}

/** The resource usage of a `forkNode` process. Memory is in bytes, after a garbage collection. */
export interface Usage {
  readonly rss: number;
  readonly heap: number;
  /** Milliseconds of CPU time since the process started. */
  readonly cpu: number;
}

/** A node in its own process. */
export class ForkedNode {
  readonly address: string;
  readonly pid: number;
  readonly #child: ChildProcess;

  constructor(child: ChildProcess, address: string) {
    this.#child = child;
    this.address = address;
    this.pid = child.pid ?? 0;
  }

  /** True until the process ends, for whatever reason. */
  get isAlive(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null;
  }

  async usage(): Promise<Usage> {
    return (await this.#query('usage')) as Usage;
  }

  /** Opens this many files at once in the process, and resolves with the number that succeeded. */
  async openFiles(count: number): Promise<number> {
    return (await this.#query(count)) as number;
  }

  async #query(query: string | number): Promise<unknown> {
    this.#child.send(query);
    const [reply] = await once(this.#child, 'message');
    return reply;
  }

  /** Kills the process abruptly, and waits until it has exited. */
  async kill(): Promise<void> {
    if (!this.isAlive) return;
    const terminated = once(this.#child, 'exit');
    this.#child.kill('SIGKILL');
    await terminated;
  }
}

/**
 * Starts a stage's server in its own process, which exits with this one at the latest. `descriptors` limits its open
 * files. Prefer the lab's `NodeProcess`. This launcher exists for what `raftline serve` cannot do: take limits that have no
 * flag, and answer questions about its heap and its descriptors.
 */
export async function forkNode(
  stage: number,
  options: TestOptions = {},
  descriptors?: number,
): Promise<ForkedNode> {
  const script = join(import.meta.dirname, 'node-process.ts');
  const ulimitPrefix =
    descriptors === undefined ? [] : ['/bin/sh', '-c', `ulimit -n ${descriptors} && exec "$0" "$@"`];
  const command = [process.execPath, '--expose-gc', script, String(stage), JSON.stringify(options)];
  const [program = '', ...args] = [...ulimitPrefix, ...command];
  const child = spawn(program, args, { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
  const ready = once(child, 'message') as Promise<[string]>;
  const exited = once(child, 'exit').then(([code]) => {
    throw new Error(`the node's process ended with ${code} before it listened`);
  });
  const [address] = await Promise.race([ready, exited]);
  exited.catch(() => {});
  return new ForkedNode(child, address);
}
