import { Etcd3, type IOptions } from 'etcd3';
import type { NodeOptions } from '../../../../src/node/options.ts';
import { LineClient, type Reply } from '../../../../tools/shared/line-client.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

/** An `TestCluster` of one node with an etcd port, and its clients. */
export class EtcdNode {
  readonly #cluster: TestCluster;
  readonly #clients: Etcd3[] = [];
  readonly lines: LineClient;

  /** Starts the node, and resolves when it accepts every write. */
  static async start(options: Partial<NodeOptions> = {}): Promise<EtcdNode> {
    const cluster = new TestCluster();
    await cluster.start('n1', { etcd: { host: '127.0.0.1', port: 0 }, ...options });
    await cluster.initialise('n1');
    return new EtcdNode(cluster, await LineClient.connect(cluster.address('n1')));
  }

  private constructor(cluster: TestCluster, lines: LineClient) {
    this.#cluster = cluster;
    this.lines = lines;
  }

  /** The address of the etcd port, such as `127.0.0.1:2379`. */
  get address(): string {
    return this.#cluster.etcdAddress('n1');
  }

  /** A client of the package `etcd3`. It is closed with the node. */
  client(options: Omit<IOptions, 'hosts'> = {}): Etcd3 {
    const client = new Etcd3({ hosts: this.address, ...options });
    this.#clients.push(client);
    return client;
  }

  /** Sends a request line, and resolves with its reply. */
  async request(request: object): Promise<Reply> {
    this.lines.send(request);
    return JSON.parse(await this.lines.readLine()) as Reply;
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.close();
    await this.lines.close();
    await this.#cluster.close();
  }
}
