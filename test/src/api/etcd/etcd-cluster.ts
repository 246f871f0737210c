import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Etcd3, type IOptions } from 'etcd3';
import type { Cluster } from '../../../../lab/cluster/cluster.ts';
import { MAX_FEATURE_LEVEL } from '../../../../src/state/command-levels.ts';
import { freePorts } from '../../../../tools/shared/free-ports.ts';
import { LineClient, type Reply } from '../../../../tools/shared/line-client.ts';
import { connectedLeader, eventually, startCluster } from '../../../shared/cluster.ts';

/** A cluster of node processes, each with a port for the clients of etcd. They can be killed and started again. */
export class EtcdCluster {
  readonly nodes: Cluster;
  readonly #data: string;
  readonly #ports: readonly number[];
  readonly #clients: Etcd3[] = [];

  /** Starts three nodes, and resolves when one of them leads, and all take every change. */
  static async start(): Promise<EtcdCluster> {
    const ports = await freePorts(3);
    const portOf = (id: string) => ports[Number(id.slice(1)) - 1];
    const flagsOf = (id: string) => ['--etcd', `127.0.0.1:${portOf(id)}`];
    const data = mkdtempSync(join(tmpdir(), 'raftline-etcd-'));
    const cluster = new EtcdCluster(await startCluster({ nodes: 3, data, flagsOf }), data, ports);
    await cluster.leader();
    await eventually('all take every change', async () => {
      const statuses = await Promise.all(cluster.nodes.ids.map(id => cluster.ask(id, { op: 'status' })));
      return statuses.every(({ level }) => level === MAX_FEATURE_LEVEL);
    });
    return cluster;
  }

  private constructor(nodes: Cluster, data: string, ports: readonly number[]) {
    this.nodes = nodes;
    this.#data = data;
    this.#ports = ports;
  }

  /** Waits until a node leads all others, and returns its id. */
  leader(): Promise<string> {
    return connectedLeader(this.nodes);
  }

  /** Where the clients of etcd reach a node. */
  address(id: string): string {
    return `127.0.0.1:${this.#ports[Number(id.slice(1)) - 1]}`;
  }

  /** A client of the package `etcd3` for one node. It is closed with the cluster. */
  client(id: string, options: Omit<IOptions, 'hosts'> = {}): Etcd3 {
    const client = new Etcd3({ hosts: this.address(id), ...options });
    this.#clients.push(client);
    return client;
  }

  /** Sends a request line to a node over a new connection. */
  ask(id: string, request: object): Promise<Reply> {
    return LineClient.request(this.nodes.node(id).address, request);
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.close();
    await this.nodes.stop();
    rmSync(this.#data, { recursive: true, force: true });
  }
}
