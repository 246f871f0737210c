import { join } from 'node:path';
import type { RunningNode } from '../../server/node/options.ts';
import type { HostedNode } from '../../sim/system/node.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { freeAddress } from '../../tools/shared/free-ports.ts';
import { startNode, type TestOptions } from './nodes.ts';
import { PinnedLeader } from './pinned-leader.ts';
import { isSimulated } from './simulated.ts';

/** The options of a node in a `TestCluster`. The stage is 8 by default. */
export type TestNodeOptions = TestOptions & { readonly stage?: number };

/** A node of a `TestCluster`. It keeps its data directory and its address across restarts. */
export class TestNode {
  readonly id: string;
  /** Empty until the first start. Set it to choose the address, or clear it to get a new one. */
  address = '';
  readonly #parentDirectory: string;
  readonly #hasLeader: () => boolean;
  #pin: PinnedLeader | undefined;
  #disks = 1;
  #options: TestNodeOptions = {};
  #running: RunningNode | undefined;

  constructor(id: string, parentDirectory: string, hasLeader: () => boolean) {
    this.id = id;
    this.#parentDirectory = parentDirectory;
    this.#hasLeader = hasLeader;
  }

  get directory(): string {
    return join(this.#parentDirectory, `${this.id}-${this.#disks}`);
  }

  /** The node while it runs, for its other addresses and its inspector. */
  get running(): RunningNode | undefined {
    return this.#running;
  }

  get #hosted(): HostedNode | undefined {
    if (this.#running === undefined || 'host' in this.#running)
      return this.#running as HostedNode | undefined;
    throw new Error(`only a simulated node can be killed or paused, and ${this.id} runs in real time`);
  }

  get state(): 'running' | 'paused' | 'stopped' {
    const { host } = (this.#running ?? {}) as Partial<HostedNode>;
    if (this.#running === undefined || host?.loop.isStopped) return 'stopped';
    return host?.loop.isPaused ? 'paused' : 'running';
  }

  /** Starts the node, by default with the options of its last start. */
  async start(options: TestNodeOptions = this.#options): Promise<void> {
    this.#options = options;
    // Avoid port 0: an ephemeral port could be in use by the time the node restarts.
    const listen = parseAddress(this.address || (await freeAddress()));
    this.#pin = isSimulated() || options.timing !== undefined ? undefined : new PinnedLeader(this.#hasLeader);
    this.#running = await startNode(options.stage ?? 8, {
      id: this.id,
      listen,
      data: this.directory,
      ...(this.#pin && { timing: this.#pin.timing, platform: this.#pin.platform }),
      ...options,
    });
    this.address = this.#running.address;
  }

  /** Like SIGTERM. */
  async stop(): Promise<void> {
    if (this.state === 'paused') this.resume();
    this.#pin?.release();
    if (this.state === 'running') await this.#running?.close();
    this.#running = undefined;
  }

  async restart(): Promise<void> {
    await this.stop();
    await this.start();
  }

  /** Like `kill -9`. */
  kill(): void {
    this.#hosted?.kill();
    this.#running = undefined;
  }

  /** Like SIGSTOP. */
  pause(): void {
    this.#hosted?.host.pause();
  }

  resume(): void {
    this.#hosted?.host.resume();
  }

  /** Gives a stopped node an empty data directory. */
  wipe(): void {
    this.#disks += 1;
  }
}
