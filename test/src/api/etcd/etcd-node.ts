import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Etcd3, type IOptions } from 'etcd3';
import type { NodeOptions, RunningNode } from '../../../../src/node/options.ts';
import { MAX_FEATURE_LEVEL } from '../../../../src/state/command-levels.ts';
import { STAGES } from '../../../../stages/stages.ts';
import { freePort } from '../../../../tools/shared/free-ports.ts';
import { LineClient, type Reply } from '../../../../tools/shared/line-client.ts';
import { eventually } from '../../../shared/cluster.ts';
import { startNode } from '../../../shared/nodes.ts';

/** A cluster of one node in this process, with a port for the clients of etcd. */
export class EtcdNode {
  readonly #data: string;
  readonly #node: RunningNode;
  readonly #clients: Etcd3[] = [];
  readonly lines: LineClient;

  /** Starts the node, and resolves when it accepts every write. Its feature level rises just after its election. */
  static async start(options: Partial<NodeOptions> = {}): Promise<EtcdNode> {
    const data = mkdtempSync(join(tmpdir(), 'raftline-etcd-'));
    const port = await freePort();
    const nodes = [{ id: 'n1', address: `127.0.0.1:${port}` }];
    const listen = { host: '127.0.0.1', port };
    const etcd = { host: '127.0.0.1', port: 0 };
    const node = await startNode(STAGES.at(-1)?.number ?? 0, { data, nodes, listen, etcd, ...options });
    const lines = await LineClient.connect(node.address);
    const started = new EtcdNode(data, node, lines);
    const hasRisen = async () => (await started.ask({ op: 'status' })).level === MAX_FEATURE_LEVEL;
    await eventually('it takes every change', hasRisen);
    return started;
  }

  private constructor(data: string, node: RunningNode, lines: LineClient) {
    this.#data = data;
    this.#node = node;
    this.lines = lines;
  }

  /** Where the clients of etcd connect, as `127.0.0.1:2379`. */
  get address(): string {
    return this.#node.etcdAddress ?? '';
  }

  /** A client of the package `etcd3`. It is closed with the node. */
  client(options: Omit<IOptions, 'hosts'> = {}): Etcd3 {
    const client = new Etcd3({ hosts: this.address, ...options });
    this.#clients.push(client);
    return client;
  }

  /** Sends a request line, and resolves with its reply. */
  async ask(request: object): Promise<Reply> {
    this.lines.send(request);
    return JSON.parse(await this.lines.readLine()) as Reply;
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.close();
    await this.lines.close();
    await this.#node.close();
    rmSync(this.#data, { recursive: true, force: true });
  }
}
