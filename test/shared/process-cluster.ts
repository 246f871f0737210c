import { type Client, type ClientOptions, connect } from '../../client/client.ts';
import type { Cluster } from '../../lab/cluster/cluster.ts';
import type { TransportName } from '../../server/node/options.ts';
import { LineClient, type Reply } from '../../tools/shared/line-client.ts';
import {
  connectedLeader,
  healCluster,
  type StartClusterOptions,
  startCluster,
  waitUntilReady,
} from './cluster.ts';

export interface ProcessClusterOptions
  extends Pick<StartClusterOptions, 'nodes' | 'flags' | 'hasEtcd' | 'hasFailover' | 'hasSwitchboard'> {
  /** The transport of both peers and clients; `lines` by default. */
  readonly transport?: TransportName;
}

/**
 * A cluster of node processes, three by default, that lives as long as a suite. It closes the clients that it creates.
 * Prefer `TestCluster`. This one is for what needs the real program: signals, flags, fsync, the heap and other programs.
 */
export class ProcessCluster {
  #cluster: Cluster | undefined;
  readonly #options: ProcessClusterOptions;
  readonly #clients: Client[] = [];

  private constructor(options: ProcessClusterOptions) {
    this.#options = options;
  }

  /** Starts the nodes before the tests of the current suite, resets the cluster after each test, and stops it at the end. */
  static forSuite(options: ProcessClusterOptions = {}): ProcessCluster {
    const fixture = ProcessCluster.withoutReset(options);
    afterEach(() => fixture.reset());
    return fixture;
  }

  /** Like `forSuite`, but the suite repairs its own faults. */
  static withoutReset(options: ProcessClusterOptions): ProcessCluster {
    const fixture = new ProcessCluster(options);
    before(() => fixture.#start());
    after(() => fixture.#cluster?.stop());
    return fixture;
  }

  get cluster(): Cluster {
    if (this.#cluster === undefined) throw new Error('the cluster has not been started');
    return this.#cluster;
  }

  /** A client of the given nodes, which it tries in this order. */
  client(ids: readonly string[] = this.cluster.ids, options: ClientOptions = {}): Client {
    const scheme = this.#options.transport === 'grpc' ? 'grpc://' : '';
    const client = connect(
      ids.map(id => `${scheme}${this.cluster.node(id).address}`),
      { shuffle: false, ...options },
    );
    this.#clients.push(client);
    return client;
  }

  /** Sends one request to a node over a new connection. */
  request(id: string, request: object): Promise<Reply> {
    return LineClient.request(this.cluster.node(id).address, request);
  }

  /** The etcd port of a node, with `hasEtcd`. */
  etcdAddress(id: string): string {
    return this.cluster.node(id).etcdAddress ?? '';
  }

  /** Waits until a leader is connected to all running nodes, and returns its id. */
  leader(): Promise<string> {
    return connectedLeader(this.cluster);
  }

  /** The ids of the nodes, leader first. */
  async idsFromLeader(): Promise<string[]> {
    const leader = await this.leader();
    return [leader, ...this.cluster.ids.filter(id => id !== leader)];
  }

  /** Heals all faults, and closes all clients. */
  async reset(): Promise<void> {
    await healCluster(this.cluster);
    await Promise.all(this.#clients.splice(0).map(client => client.close()));
  }

  async #start(): Promise<void> {
    const { transport = 'lines', nodes = 3, flags = [], ...others } = this.#options;
    this.#cluster = await startCluster({
      ...others,
      nodes,
      flags: ['--transport', transport, ...flags],
    });
    await waitUntilReady(this.#cluster);
  }
}
