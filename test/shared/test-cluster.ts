import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, type ClientOptions, connect } from '../../client/client.ts';
import { FIRST_STAGE_WITH_DATA } from '../../server/stages/stages.ts';
import { MAX_FEATURE_LEVEL } from '../../server/state/command-levels.ts';
import type { SimHost } from '../../sim/system/host.ts';
import { DEFAULT_TIMING } from '../../src/raft/core.ts';
import { formatAddress } from '../../src/wire/address.ts';
import { freeAddresses } from '../../tools/shared/free-ports.ts';
import { LineClient, type Reply } from '../../tools/shared/line-client.ts';

import { addVoters, eventually, PINNED_TIMING } from './cluster.ts';
import { InProcessProgram, type RunResult } from './program.ts';

import { makeScratchDirectory } from './scratch.ts';
import { isSimulated, simulation } from './simulated.ts';
import { TestNode, type TestNodeOptions } from './test-node.ts';

/** For the options `etcd`, `http` and `grpcListen`. */
export const ANY_PORT = { host: '127.0.0.1', port: 0 };

/** An address that refuses connections. */
export const UNREACHABLE_ADDRESS = formatAddress({ host: '127.0.0.1', port: 1 });

export interface TestClusterOptions extends Omit<TestNodeOptions, 'nodes'> {
  /** The number of nodes, three by default. Their ids are n1, n2, … */
  readonly nodes?: number;
}

/**
 * A cluster in this process, with its clients. In a `simulated` suite, each node and client is a simulated process that
 * can be killed, paused and cut off. Elsewhere the nodes use real ports, for TLS and grpc-js, and there are no faults.
 * Their leader is then pinned, unless `timing` is set: it is replaced only if it stops or hands over.
 */
export class TestCluster {
  /** The environment of `run`, besides the addresses of the nodes. */
  env: Record<string, string> = {};
  /** Opens a connection to a node. Replace it to use TLS, for example. */
  connect: (address: string) => Promise<LineClient> = LineClient.connect;
  #temporaryDirectory: string | undefined;
  #dataDirectory: string | undefined;
  readonly #programs: InProcessProgram[] = [];
  /** The timing of the nodes after `bootstrapPinned`. */
  #pinnedTiming: { electionTicks: number } | undefined;
  readonly #nodes = new Map<string, TestNode>();
  readonly #clients = new Map<Client, SimHost | undefined>();

  /** A cluster that lives as long as the current suite. After each test, it is repaired and its clients are closed. */
  static forSuite(options: TestClusterOptions = {}): TestCluster {
    const cluster = new TestCluster();
    before(() => cluster.bootstrap(options));
    afterEach(() => cluster.reset());
    after(() => cluster.close());
    return cluster;
  }

  /** A new cluster for each test of the current suite. Without options it has no nodes, and the test starts them. */
  static forEachTest(options?: TestClusterOptions): TestCluster {
    const cluster = new TestCluster();
    if (options !== undefined) beforeEach(() => cluster.bootstrap(options));
    afterEach(() => cluster.close());
    return cluster;
  }

  /** Starts uninitialised nodes, and bootstraps a cluster from them with `init`. */
  static async of(...ids: string[]): Promise<TestCluster> {
    const cluster = new TestCluster();
    for (const id of ids) await cluster.start(id);
    await cluster.initialise(...ids);
    return cluster;
  }

  /** Starts the nodes as `serve --nodes` does, and resolves with the id of the leader once they accept every write. */
  async bootstrap({ nodes: size = 3, ...options }: TestClusterOptions = {}): Promise<string> {
    const nodes = (await freeAddresses(size)).map((address, index) => ({ id: `n${index + 1}`, address }));
    for (const { id, address } of nodes) this.node(id).address = address;
    await Promise.all(nodes.map(({ id }) => this.start(id, { nodes, ...options })));
    if ((options.stage ?? FIRST_STAGE_WITH_DATA) >= FIRST_STAGE_WITH_DATA)
      await this.#waitUntilReady(this.ids);
    return this.leader();
  }

  /**
   * For real time: starts a cluster whose leader is n1, however long any node has to wait for a CPU. Unlike the default
   * `PinnedLeader`, it holds no election during a leadership transfer either.
   */
  async bootstrapPinned(
    size: number,
    optionsOf: (id: string) => TestNodeOptions = () => ({}),
  ): Promise<void> {
    const ids = Array.from({ length: size }, (_, index) => `n${index + 1}`);
    const timing = { ...PINNED_TIMING };
    for (const id of ids) await this.start(id, { timing, ...optionsOf(id) });
    this.#pinnedTiming = timing;
    await this.initialise('n1');
    await addVoters(
      ids.map(id => this.node(id)),
      (_address, request) => this.request('n1', request),
    );
    await this.#waitUntilReady(ids);
  }

  /** Bootstraps a cluster from uninitialised nodes, and resolves with the id of its leader. */
  async initialise(...ids: string[]): Promise<string> {
    const nodes = Object.fromEntries(ids.map(id => [id, this.address(id)]));
    const reply = await this.request(ids[0] ?? '', { op: 'init', nodes, timeout: 60_000 });
    if (!reply.ok) throw new Error(JSON.stringify(reply));
    await this.#waitUntilReady(ids);
    return this.leader(...ids);
  }

  /** A new leader writes the origin and the feature level to the log. Only then does the cluster accept every write. */
  #waitUntilReady(ids: readonly string[]): Promise<void> {
    return eventually('all nodes have the origin and the feature level of the cluster', async () => {
      const statuses = await Promise.all(ids.map(id => this.status(id)));
      return statuses.every(({ origin, level }) => origin !== undefined && level === MAX_FEATURE_LEVEL);
    });
  }

  /** A directory for the files of a test. It is removed with the cluster. */
  get temporaryDirectory(): string {
    this.#temporaryDirectory ??= mkdtempSync(join(tmpdir(), 'raftline-test-'));
    return this.#temporaryDirectory;
  }

  /** The path of a file in the temporary directory. */
  path(name: string): string {
    return join(this.temporaryDirectory, name);
  }

  /** Writes a file in the temporary directory, and returns its path. */
  write(name: string, content: string | Buffer): string {
    writeFileSync(this.path(name), content);
    return this.path(name);
  }

  /** The node with this id. A new one is not started yet. */
  node(id: string): TestNode {
    this.#dataDirectory ??= makeScratchDirectory();
    const node = this.#nodes.get(id) ?? new TestNode(id, this.#dataDirectory, this.#hasLeader);
    this.#nodes.set(id, node);
    return node;
  }

  readonly #hasLeader = (): boolean =>
    [...this.#nodes.values()].some(({ running }) => running?.inspector?.view()?.role === 'leader');

  /** Starts a node with these options, or starts it again. */
  start(id: string, options: TestNodeOptions = {}): Promise<void> {
    return this.node(id).start(options);
  }

  stop(id: string): Promise<void> {
    return this.node(id).stop();
  }

  /** The nodes that have been started, including those that have stopped since. */
  get ids(): readonly string[] {
    return [...this.#nodes.values()].filter(({ address }) => address !== '').map(({ id }) => id);
  }

  get nodes(): readonly TestNode[] {
    return this.ids.map(id => this.node(id));
  }

  get runningIds(): readonly string[] {
    return this.ids.filter(id => this.node(id).state === 'running');
  }

  get addresses(): readonly string[] {
    return this.ids.map(id => this.address(id));
  }

  address(id: string): string {
    const { address } = this.node(id);
    if (address === '') throw new Error(`${id} was never started`);
    return address;
  }

  httpAddress(id: string): string {
    return this.node(id).running?.httpAddress ?? '';
  }

  etcdAddress(id: string): string {
    return this.node(id).running?.etcdAddress ?? '';
  }

  /** A client of the given nodes, which it tries in this order. In a simulation, it has a process of its own. */
  client(ids: readonly string[] = this.ids, options: ClientOptions = {}): Client {
    const addresses = ids.map(id => this.address(id));
    const create = () => connect(addresses, { shuffle: false, ...options });
    const host = isSimulated() ? simulation().createHost(`c${this.#clients.size + 1}`) : undefined;
    const client = host?.adopt(create) ?? create();
    this.#clients.set(client, host);
    return client;
  }

  /** The simulated process of a client, to pause or kill it. Network faults take its `name` like a node's id. */
  hostOf(client: Client): SimHost {
    const host = this.#clients.get(client);
    if (host === undefined) throw new Error('this is not a simulated client of this cluster');
    return host;
  }

  /** Runs a command of the CLI in this process, against all nodes. */
  run(...args: string[]): Promise<RunResult> {
    return this.launch(...args).finish();
  }

  /** Like `run`, for a command that reads input or keeps running. `reset` and `close` kill it, in a simulation. */
  launch(...args: string[]): InProcessProgram {
    const program = new InProcessProgram(args, { RAFTLINE_ADDRESS: this.addresses.join(','), ...this.env });
    if (isSimulated()) this.#programs.push(program);
    return program;
  }

  /** Sends one request to a node over a new connection. */
  async request(id: string, request: object): Promise<Reply> {
    const client = await this.connect(this.address(id));
    try {
      return await client.request(request);
    } finally {
      await client.close();
    }
  }

  status(id: string): Promise<Reply> {
    return this.request(id, { op: 'status' });
  }

  set(id: string, key: string, value: string): Promise<Reply> {
    return this.request(id, { op: 'set', key, value });
  }

  /**
   * Waits until one of these nodes, by default the running ones, leads in the highest term among them and has committed
   * its whole log. Resolves with its id.
   */
  async leader(...ids: string[]): Promise<string> {
    let leader: Reply | undefined;
    await eventually('a leader is elected', async () => {
      const statuses = await Promise.all((ids.length > 0 ? ids : this.runningIds).map(id => this.status(id)));
      const term = Math.max(...statuses.map(status => status.term ?? 0));
      leader = statuses.find(status => status.role === 'leader' && (status.term ?? 0) === term);
      return leader !== undefined && leader.commit === leader.log?.last;
    });
    return leader?.node;
  }

  /** The ids of the nodes, leader first. */
  async idsFromLeader(): Promise<string[]> {
    const leader = await this.leader();
    return [leader, ...this.ids.filter(id => id !== leader)];
  }

  /** Makes this node the leader. */
  async elect(id: string): Promise<void> {
    const leader = await this.leader();
    const reply = await this.request(leader, { op: 'transfer-leader', to: id });
    if (!reply.ok) throw new Error(JSON.stringify(reply));
    await this.leader(id);
  }

  async addLearner(id: string, via?: string): Promise<Reply> {
    const node = { id, address: this.address(id) };
    return this.request(via ?? (await this.leader()), { op: 'add-learner', node });
  }

  async setVoters(members: readonly string[], via?: string): Promise<Reply> {
    return this.request(via ?? (await this.leader()), { op: 'change-membership', members, timeout: 15_000 });
  }

  async remove(node: string, via?: string): Promise<Reply> {
    return this.request(via ?? (await this.leader()), { op: 'remove-node', node });
  }

  /** Waits until these nodes have caught up with the first, and have the same state. */
  async waitForEqualState(...ids: string[]): Promise<void> {
    await eventually(`${ids.join(', ')} agree`, async () => {
      const hashes = await Promise.all(ids.map(id => this.request(id, { op: 'hash' })));
      return hashes.every(({ applied, hash }) => applied === hashes[0]?.applied && hash === hashes[0]?.hash);
    });
  }

  /**
   * Lets nodes reach only their own group. Unlisted nodes form one more group, and unlisted clients reach every node.
   * Earlier cuts are healed. `simulation().network` has the other faults.
   */
  partition(groups: readonly (readonly string[])[]): void {
    this.heal();
    simulation().network.partition([...groups, this.ids.filter(id => !groups.flat().includes(id))]);
  }

  heal(): void {
    simulation().network.heal();
  }

  /** Resets the connections between two nodes. What a partition has held back on them is lost. */
  resetConnections(id: string, other: string): void {
    const { network } = simulation();
    for (const socket of [...network.socketsOf(id, other), ...network.socketsOf(other, id)])
      socket.resetAndDestroy();
  }

  /** Delays all messages between a node and the other nodes; 0 ends the delay. */
  delay(id: string, milliseconds: number): void {
    for (const other of this.ids) {
      simulation().network.delay(id, other, milliseconds);
      simulation().network.delay(other, id, milliseconds);
    }
  }

  /** Limits the bandwidth between every two nodes. */
  throttle(bitsPerSecond: number): void {
    for (const id of this.ids)
      for (const other of this.ids) simulation().network.throttle(id, other, bitsPerSecond);
  }

  /** Repairs all faults, and closes all clients. */
  async reset(): Promise<void> {
    this.#repairNetwork();
    for (const id of this.ids) {
      const node = this.node(id);
      if (node.state === 'paused') node.resume();
      else if (node.state === 'stopped') await node.start();
    }
    await this.waitForEqualState(await this.leader(), ...this.ids);
    await this.#closeClients();
  }

  #repairNetwork(): void {
    if (!isSimulated()) return;
    this.heal();
    for (const id of this.ids) this.delay(id, 0);
    this.throttle(Number.POSITIVE_INFINITY);
    for (const id of this.ids)
      for (const other of this.ids)
        simulation().network.dropLargePackets(id, other, Number.POSITIVE_INFINITY);
  }

  async #closeClients(): Promise<void> {
    await Promise.all(this.#programs.splice(0).map(program => program.end()));
    const living = [...this.#clients].filter(([, host]) => host?.loop.isStopped !== true);
    this.#clients.clear();
    for (const [, host] of living) host?.resume();
    await Promise.all(living.map(([client]) => client.close()));
  }

  /** A pinned leader that hands over to a node that is stopping too would wait for that node for minutes. */
  async #stopFollowers(timing: { electionTicks: number }): Promise<void> {
    this.#pinnedTiming = undefined;
    await Promise.all(this.ids.filter(id => id !== 'n1').map(id => this.stop(id)));
    if (this.node('n1').state === 'running') await this.request('n1', { op: 'ping' }); // it has seen them leave
    timing.electionTicks = DEFAULT_TIMING.electionTicks; // behind a proxy, it may not have yet
  }

  /** Stops everything, and removes the data. The cluster can then be used again from the start. */
  async close(): Promise<void> {
    this.#repairNetwork();
    await this.#closeClients();
    if (this.#pinnedTiming !== undefined) await this.#stopFollowers(this.#pinnedTiming);
    await Promise.all([...this.#nodes.values()].map(node => node.stop()));
    this.#nodes.clear();
    this.env = {};
    for (const directory of [this.#temporaryDirectory, this.#dataDirectory])
      if (directory !== undefined) rmSync(directory, { recursive: true, force: true });
    this.#dataDirectory = undefined;
    this.#temporaryDirectory = undefined;
  }
}
