import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { NodeOptions, RunningNode } from '../../src/node/options.ts';
import { MAX_FEATURE_LEVEL } from '../../src/state/command-levels.ts';
import { formatAddress, parseAddress } from '../../src/wire/address.ts';
import { freeAddress } from '../../tools/shared/free-ports.ts';
import { LineClient, type Reply } from '../../tools/shared/line-client.ts';
import { eventually, leaderOf } from './cluster.ts';
import { startNode } from './nodes.ts';

const RETRYABLE_CODES: ReadonlySet<string> = new Set([
  'CHANGE_IN_PROGRESS',
  'LEADER_LOST',
  'NO_LEADER',
  'NODE_UNREACHABLE',
  'NOT_LEADER',
]);

/** Stage 8 nodes in this process, for tests that need no faults. Each keeps its data and port across restarts. */
export class InProcessCluster {
  readonly #data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
  readonly #running = new Map<string, RunningNode>();
  readonly #addresses = new Map<string, string>();
  #directories = 0;
  readonly #directoryOf = new Map<string, string>();
  /** Opens a connection to a node. Replace it to use TLS, for example. */
  connect: (address: string) => Promise<LineClient> = LineClient.connect;

  /** Starts uninitialised nodes, and bootstraps a cluster from them. */
  static async of(...ids: string[]): Promise<InProcessCluster> {
    const cluster = new InProcessCluster();
    for (const id of ids) await cluster.start(id);
    await cluster.initialise(...ids);
    return cluster;
  }

  /**
   * Bootstraps a cluster from uninitialised nodes, and resolves with the id of its leader. By then, all nodes have the
   * origin and feature level that a new leader writes to the log, so they accept every write, and the log is idle.
   */
  async initialise(...ids: string[]): Promise<string> {
    const nodes = Object.fromEntries(ids.map(id => [id, this.address(id)]));
    const reply = await this.#requestWithRetry(ids[0] ?? '', { op: 'init', nodes, timeout: 60_000 });
    // An attempt that timed out may have bootstrapped the cluster nevertheless.
    if (!reply.ok && reply.error?.code !== 'ALREADY_INITIALISED') throw new Error(JSON.stringify(reply));
    await eventually('all nodes have the origin and the feature level of the cluster', async () => {
      const statuses = await Promise.all(ids.map(id => this.status(id)));
      return statuses.every(({ origin, level }) => origin !== undefined && level === MAX_FEATURE_LEVEL);
    });
    return this.leader(...ids);
  }

  /** Starts a node, or starts it again. */
  async start(id: string, options: Partial<NodeOptions> = {}): Promise<void> {
    // Avoid port 0: an ephemeral port could be in use by the time the node restarts.
    const listen = parseAddress(this.#addresses.get(id) ?? (await freeAddress()));
    const data = this.directory(id);
    const node = await startNode(8, { id, listen, data, ...options });
    this.#running.set(id, node);
    this.#addresses.set(id, node.address);
  }

  #newDirectory(id: string): string {
    this.#directories += 1;
    const path = join(this.#data, `${id}-${this.#directories}`);
    this.#directoryOf.set(id, path);
    return path;
  }

  async stop(id: string): Promise<void> {
    await this.#running.get(id)?.close();
    this.#running.delete(id);
  }

  /** The data directory of a node. */
  directory(id: string): string {
    return this.#directoryOf.get(id) ?? this.#newDirectory(id);
  }

  /** Wipes the data directory of a stopped node. */
  wipe(id: string): void {
    this.#newDirectory(id);
  }

  /** Gives a node a new port from its next start on. */
  move(id: string): void {
    this.#addresses.delete(id);
  }

  get ids(): readonly string[] {
    return [...this.#running.keys()];
  }

  address(id: string): string {
    const address = this.#addresses.get(id);
    if (address === undefined) throw new Error(`${id} was never started`);
    return address;
  }

  /** The HTTP address of a node that was started with `http`. */
  httpAddress(id: string): string {
    return this.#running.get(id)?.httpAddress ?? '';
  }

  /** The etcd address of a node that was started with `etcd`. */
  etcdAddress(id: string): string {
    return this.#running.get(id)?.etcdAddress ?? '';
  }

  async request(id: string, request: object): Promise<Reply> {
    const client = await this.connect(this.address(id));
    try {
      client.send(request);
      return JSON.parse(await client.readLine(20_000)) as Reply;
    } finally {
      await client.close();
    }
  }

  status(id: string): Promise<Reply> {
    return this.request(id, { op: 'status' });
  }

  leader(...ids: string[]): Promise<string> {
    return leaderOf(ids.length > 0 ? ids : this.ids, (id, request) => this.request(id, request));
  }

  async addLearner(id: string, via?: string): Promise<Reply> {
    const node = { id, address: this.address(id) };
    return this.#requestWithRetry(via ?? (await this.leader()), { op: 'add-learner', node });
  }

  async setVoters(members: readonly string[], via?: string): Promise<Reply> {
    return this.#requestWithRetry(via ?? (await this.leader()), {
      op: 'change-membership',
      members,
      timeout: 15_000,
    });
  }

  async remove(node: string, via?: string): Promise<Reply> {
    return this.#requestWithRetry(via ?? (await this.leader()), { op: 'remove-node', node });
  }

  /** Retries an idempotent request, as a client would: on a busy machine, nodes may time out. */
  async #requestWithRetry(id: string, request: object): Promise<Reply> {
    for (let attempts = 0; ; attempts += 1) {
      const reply = await this.request(id, request);
      const { code } = reply.error ?? {};
      if (reply.ok || !RETRYABLE_CODES.has(code ?? '') || attempts === 100) return reply;
      await new Promise(resolve => setTimeout(resolve, 50));
    }
  }

  set(id: string, key: string, value: string): Promise<Reply> {
    return this.request(id, { op: 'set', key, value });
  }

  /** Waits until these nodes have caught up with the first, and have the same state. */
  async waitForEqualState(...ids: string[]): Promise<void> {
    await eventually(`${ids.join(', ')} agree`, async () => {
      const hashes = await Promise.all(ids.map(id => this.request(id, { op: 'hash' })));
      return hashes.every(({ applied, hash }) => applied === hashes[0]?.applied && hash === hashes[0]?.hash);
    });
  }

  async close(): Promise<void> {
    await Promise.all([...this.#running.values()].map(node => node.close()));
    rmSync(this.#data, { recursive: true, force: true });
  }
}

/** An address that refuses connections. */
export const UNREACHABLE_ADDRESS = formatAddress({ host: '127.0.0.1', port: 1 });
