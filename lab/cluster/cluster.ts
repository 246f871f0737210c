import { join } from 'node:path';
import { connect } from '../../client/client.ts';
import { ClientError } from '../../client/errors.ts';
import type { ReportRequest } from '../../src/ports/parent-messages.ts';
import { closestNodeId } from '../../src/text/suggestions.ts';
import {
  formatAddress,
  isNodeId,
  NODE_ID_RULE,
  type NodeAddress,
  parseAddress,
} from '../../src/wire/address.ts';
import { OPS } from '../../src/wire/ops.ts';
import type { Status } from '../../src/wire/status.ts';
import { STAGES, type Stage } from '../../stages/stages.ts';
import type { LabCluster } from './commands.ts';
import { LoadGenerator } from './load.ts';
import { NodeProcess, type ProcessOptions, requestOnce, StartFailure } from './node-process.ts';
import { poll, until } from './poll.ts';
import { arePortsFree, etcdPortFor, portBlocks, randomFirstPort } from './ports.ts';
import { Switchboard } from './switchboard.ts';

/** How many port blocks are tried before giving up. */
const MAX_PORT_BLOCKS = 100;

const POLL_TIMEOUT_MS = 500;
const ELECTION_TIMEOUT_MS = 60_000;
const JOIN_TIMEOUT_MS = 60_000;
/** How often a node reports its state while a page is open, at real speed and in slow motion. */
const REPORT_INTERVAL_MS = 200;
const SLOW_MOTION_REPORT_INTERVAL_MS = 20;
const REMOVE_TIMEOUT_MS = 10_000;

export interface ClusterOptions extends Pick<ProcessOptions, 'program' | 'onEnd' | 'onLine'> {
  /** The number of the stage; by default the last one. */
  readonly stage?: number;
  /** The number of nodes; by default `defaultClusterSize` of the stage. Their ids are n1, n2, … */
  readonly nodes?: number;
  /** The number of nodes, counted from the last, that start outside the cluster and wait to be added. */
  readonly waiting?: number;
  /** The parent of the nodes' data directories, at the stages that persist data. */
  readonly data?: string;
  /** The first port to try; by default any free ports. */
  readonly firstPort?: number;
  /** Whether each node opens an etcd port, if its stage supports one. With `firstPort`, those are etcd's usual ports. */
  readonly hasEtcd?: boolean;
  /** Whether nodes dial each other without the switchboard, which is faster, but allows no network faults. */
  readonly isDirect?: boolean;
  readonly flags?: readonly string[];
  /** Further flags for one node, such as those that name its certificate. */
  readonly flagsOf?: (id: string) => readonly string[];
  /** Flags for Node.js in the process of a node. */
  readonly nodeFlags?: (id: string) => readonly string[];
  /** Receives the nodes' reports while `isWatched` is set. Also required for slow motion. */
  readonly onReport?: NonNullable<ProcessOptions['onReport']>;
}

/**
 * A cluster of real node processes on this machine, with injectable network faults. When the process that started
 * the cluster exits, for whatever reason, the nodes exit too.
 *
 *     const cluster = await Cluster.start({ stage: 2, nodes: 3 });
 *     await cluster.node('n2').kill();
 *     cluster.partition([['n1'], ['n3']]);
 *     await cluster.stop();
 */
export class Cluster implements LabCluster {
  readonly stage: Stage;
  readonly #nodes: Map<string, NodeProcess>;
  readonly #switchboard: Switchboard;
  readonly #options: ClusterOptions;
  /** The ids of removed nodes, which are never reused. */
  readonly #removed = new Set<string>();
  readonly #load = new LoadGenerator(() => this.nodes);
  #pace = 1;
  #isWatched = false;

  private constructor(nodes: readonly NodeProcess[], switchboard: Switchboard, options: ClusterOptions) {
    this.stage = findStage(options.stage);
    this.#nodes = new Map(nodes.map(node => [node.id, node]));
    this.#switchboard = switchboard;
    this.#options = options;
  }

  /** Starts the nodes, and resolves when all of them listen. If any node fails to start, the others are stopped. */
  static async start(options: ClusterOptions = {}): Promise<Cluster> {
    const stage = findStage(options.stage);
    const size = options.nodes ?? defaultClusterSize(stage);
    if (!Number.isSafeInteger(size) || size < 1)
      throw new Error(`invalid cluster size ${size}: expected at least 1`);
    if (!stage.hasPeers && size > 1) {
      throw new Error(`stage ${stage.number} (${stage.title}) runs one node, not ${size}`);
    }
    const portCount = options.hasEtcd && options.firstPort === undefined ? 2 * size : size;
    for await (const layout of reserveLayouts(size, options.firstPort, portCount)) {
      const cluster = await Cluster.#startOn(layout, options);
      if (cluster !== undefined) return cluster;
    }
    throw new Error(`cannot find ${size} consecutive free ports from ${options.firstPort}`);
  }

  /** Starts the nodes on these ports; undefined when one of the ports is in use. */
  static async #startOn(layout: Layout, options: ClusterOptions): Promise<Cluster | undefined> {
    const stage = findStage(options.stage);
    const { nodes: members, sparePorts, switchboard } = layout;
    const founders = members.slice(0, members.length - (options.waiting ?? 0));
    const memberList = founders.map(({ id, address }) => `${id}=${address}`).join(',');
    const nodes = await Promise.all(
      members.map(async (member, index) => {
        const nodesFlag = founders.includes(member) ? ['--nodes', memberList] : [];
        const clusterFlags = [...nodesFlag, ...(await etcdFlags(member, stage, options, sparePorts[index]))];
        return createNodeProcess(member, clusterFlags, switchboard, stage, options);
      }),
    );
    const cluster = new Cluster(nodes, switchboard, options);
    const outcomes = await Promise.allSettled(nodes.map(node => node.start()));
    const failures = outcomes.flatMap(outcome => (outcome.status === 'rejected' ? [outcome.reason] : []));
    if (failures.length === 0) return cluster;
    await cluster.stop();
    const fatalError = failures.find(failure => !isPortUnavailableError(failure));
    if (fatalError === undefined) return undefined;
    throw fatalError;
  }

  /** The status of the node that claims to lead the latest term. */
  async findLeader(): Promise<Status | undefined> {
    const running = this.nodes.filter(({ state }) => state === 'running');
    const statuses = await Promise.all(running.map(node => fetchReply<Status>(node, 'status')));
    const leaders = statuses.filter(status => status?.role === 'leader' || status?.role === 'single');
    return leaders.sort((a, b) => Number(b?.term) - Number(a?.term))[0];
  }

  /**
   * Resolves with the leader once it is connected to all other nodes, or with undefined after `timeout` milliseconds.
   * Until then a write may be rejected, and the early stages do not retry writes.
   */
  waitForLeader(timeout = 10_000): Promise<NodeProcess | undefined> {
    return poll(async () => {
      const status = await this.findLeader();
      const isConnected = status?.role === 'single' || status?.members.every(({ active }) => active);
      return isConnected ? this.nodes.find(({ id }) => id === status?.node) : undefined;
    }, timeout);
  }

  /** Like `waitForLeader`, but rejects if there is none. */
  leader(): Promise<NodeProcess> {
    return until('a leader is connected to all nodes', () => this.waitForLeader(0), ELECTION_TIMEOUT_MS);
  }

  get nodes(): readonly NodeProcess[] {
    return [...this.#nodes.values()];
  }

  get ids(): readonly string[] {
    return [...this.#nodes.keys()];
  }

  get addresses(): readonly string[] {
    return this.nodes.map(node => node.address);
  }

  node(id: string): NodeProcess {
    const node = this.#nodes.get(id);
    if (node !== undefined) return node;
    if (this.#removed.has(id))
      throw new Error(`${id} was removed from the cluster: use add to create a new node`);
    const suggestion = closestNodeId(id, this.#nodes.keys());
    const hint =
      suggestion === undefined ? `the nodes are ${this.ids.join(', ')}` : `did you mean ${suggestion}?`;
    throw new Error(`unknown node ${JSON.stringify(id)}: ${hint}`);
  }

  /**
   * Partitions the network, so that nodes reach only their own group. Unlisted nodes form one more group.
   * Earlier cuts are healed. Clients still reach every node.
   */
  partition(groups: readonly (readonly string[])[]): void {
    const seen = new Set<string>();
    for (const id of groups.flat()) {
      this.node(id);
      if (seen.has(id)) throw new Error(`${id} cannot be on two sides at once`);
      seen.add(id);
    }
    this.#switchboard.partition(groups);
  }

  /** Stops all bytes from one node to another. The other direction still works. */
  cut(from: string, to: string): void {
    this.#switchboard.cut(this.node(from).id, this.node(to).id);
  }

  mend(from: string, to: string): void {
    this.#switchboard.mend(this.node(from).id, this.node(to).id);
  }

  reset(a: string, b: string): void {
    this.#switchboard.reset(this.node(a).id, this.node(b).id);
  }

  /** Heals all cuts, and delivers the buffered bytes. Delays remain in effect. */
  heal(): void {
    this.#switchboard.heal();
  }

  /** Delays all messages to and from a node by this many milliseconds; 0 ends the delay. */
  delay(id: string, milliseconds: number): void {
    this.#switchboard.delay(this.node(id).id, milliseconds);
  }

  /** Delays all messages from one node to another by this many milliseconds; 0 ends the delay. */
  delayLink(from: string, to: string, milliseconds: number): void {
    this.#switchboard.delayLink(this.node(from).id, this.node(to).id, milliseconds);
  }

  get pace(): number {
    return this.#pace;
  }

  /** Slow motion: scales the nodes' timers and the link delays by the same factor. */
  set pace(pace: number) {
    if (this.#options.onReport === undefined)
      throw new Error('the nodes of this cluster cannot be slowed down');
    this.#pace = pace;
    this.#switchboard.pace = pace;
    this.#configureReporting();
  }

  get load(): number {
    return this.#load.rate;
  }

  set load(rate: number) {
    this.#load.rate = rate;
  }

  /** Turns the nodes' state reports on or off. */
  set isWatched(isWatched: boolean) {
    this.#isWatched = isWatched;
    this.#configureReporting();
  }

  #configureReporting(): void {
    for (const node of this.nodes) node.configureReporting(this.#reportSettings);
  }

  get #reportSettings(): ReportRequest {
    const isSlow = this.#pace < 1;
    const intervalMs = this.#isWatched ? (isSlow ? SLOW_MOTION_REPORT_INTERVAL_MS : REPORT_INTERVAL_MS) : 0;
    return { raftline: 'look', every: intervalMs, isDetailed: isSlow, pace: this.#pace };
  }

  /** The current one-way delay between two nodes, in milliseconds. */
  delayOf(from: string, to: string): number {
    const { delay, slowMotionDelay } = this.#switchboard.link(from, to);
    return delay + slowMotionDelay;
  }

  get cuts(): readonly (readonly [from: string, to: string])[] {
    return this.#switchboard.cuts;
  }

  get delays(): readonly (readonly [id: string, milliseconds: number])[] {
    return this.#switchboard.delays;
  }

  /** Adds a node, first as a learner and then as a voter, and resolves when it is a voter. */
  async add(id = this.#nextId()): Promise<NodeProcess> {
    this.#requireStage('add-learner');
    if (!isNodeId(id)) throw new Error(`${JSON.stringify(id)} is not a node id: use ${NODE_ID_RULE}`);
    if (this.#nodes.has(id)) throw new Error(`${id} already exists: choose another id, or omit it`);
    if (this.#removed.has(id))
      throw new Error(`${id} was removed, and its id cannot be used again: choose another id, or omit it`);
    const joinAddresses = this.nodes.filter(({ state }) => state === 'running').map(({ address }) => address);
    if (joinAddresses.length === 0)
      throw new Error('no running node can add a member: restart or resume one');
    const address = formatAddress({ host: '127.0.0.1', port: await this.#freePort() });
    await this.#switchboard.register(id, address);
    const member = { id, address };
    const etcd = await etcdFlags(member, this.stage, this.#options);
    const clusterFlags = ['--join', joinAddresses.join(','), ...etcd];
    const node = createNodeProcess(member, clusterFlags, this.#switchboard, this.stage, this.#options);
    this.#nodes.set(id, node);
    node.configureReporting(this.#reportSettings);
    await node.start();
    const isVoter = async () => {
      if (node.state !== 'running') throw new StartFailure(id, node.exit, node.stderr);
      return (await fetchMembers(node))?.some(member => member.id === id && member.role === 'voter');
    };
    if (await poll(isVoter, JOIN_TIMEOUT_MS)) return node;
    throw new Error(`${id} is running, but is not a voter after ${JOIN_TIMEOUT_MS / 1_000} s: see status`);
  }

  /** Removes a node from the cluster, and stops its process. */
  async remove(id: string): Promise<void> {
    this.#requireStage('remove-node');
    const node = this.node(id);
    const others = this.nodes.filter(other => other !== node && other.state === 'running');
    if (others.length === 0) throw new Error(`no other running node can remove ${id}`);
    await removeMember(id, others);
    await node.stop();
    this.#nodes.delete(id);
    this.#removed.add(id);
    this.#switchboard.unregister(id);
  }

  #nextId(): string {
    const numbers = [...this.ids, ...this.#removed].map(id => Number(/^n(\d+)$/.exec(id)?.[1] ?? 0));
    return `n${Math.max(...numbers) + 1}`;
  }

  #requireStage(op: 'add-learner' | 'remove-node'): void {
    const { stage } = OPS[op];
    if (this.stage.number >= stage) return;
    throw new Error(
      `membership changes require stage ${stage}; this cluster runs stage ${this.stage.number}`,
    );
  }

  /** A free port, next to those of the other nodes if possible. */
  async #freePort(): Promise<number> {
    const ports = this.nodes.map(({ address }) => parseAddress(address).port);
    for (let port = Math.max(...ports) + 1; port % 10 !== 0; port += 1)
      if (await arePortsFree([port])) return port;
    for (const block of portBlocks(randomFirstPort(), 1)) {
      const [port = 0] = block.ports;
      if (await arePortsFree([port])) return port;
    }
    throw new Error('no port is free');
  }

  /** Stops every node and the network proxy. */
  async stop(): Promise<void> {
    this.load = 0;
    await Promise.all(this.nodes.map(node => node.stop()));
    await this.#switchboard.close();
  }

  /** Kills every node at once, when there is no time for `stop`. */
  killAll(): void {
    for (const { pid } of this.nodes) if (pid !== undefined) process.kill(pid, 'SIGKILL');
  }
}

/** The addresses of the nodes n1, n2, …, and the network between them, which reserves their ports until it is closed. */
export interface Layout {
  readonly nodes: readonly NodeAddress[];
  readonly sparePorts: readonly number[];
  readonly switchboard: Switchboard;
}

/** Reserves one block of `portCount` free ports after another, for as long as the caller asks for more. */
export async function* reserveLayouts(
  size: number,
  firstPort = randomFirstPort(),
  portCount = size,
): AsyncGenerator<Layout> {
  for (const { ports, claim } of [...portBlocks(firstPort, portCount)].slice(0, MAX_PORT_BLOCKS)) {
    const switchboard = new Switchboard();
    try {
      await switchboard.open(claim);
    } catch (error) {
      if (isPortUnavailableError(error)) continue;
      throw error;
    }
    const nodes = ports
      .slice(0, size)
      .map((port, index) => ({ id: `n${index + 1}`, address: `127.0.0.1:${port}` }));
    for (const { id, address } of nodes) await switchboard.register(id, address);
    if (await arePortsFree(ports)) yield { nodes, sparePorts: ports.slice(size), switchboard };
    else await switchboard.close();
  }
}

export function findStage(number: number | undefined): Stage {
  const stage = number === undefined ? STAGES.at(-1) : STAGES.find(candidate => candidate.number === number);
  if (stage !== undefined) return stage;
  throw new Error(`unknown stage ${number}: the stages are ${STAGES.map(other => other.number).join(', ')}`);
}

export function defaultClusterSize({ hasPeers }: Stage): number {
  return hasPeers ? 5 : 1;
}

async function etcdFlags(
  { address }: NodeAddress,
  stage: Stage,
  options: ClusterOptions,
  reservedPort?: number,
): Promise<string[]> {
  if (!options.hasEtcd || stage.number < OPS.grant.stage) return [];
  const port = reservedPort ?? (await etcdPortFor(parseAddress(address).port));
  return ['--etcd', formatAddress({ host: '127.0.0.1', port })];
}

function createNodeProcess(
  { id, address }: NodeAddress,
  clusterFlags: readonly string[],
  switchboard: Switchboard,
  stage: Stage,
  { data, flags = [], flagsOf, nodeFlags, isDirect, ...others }: ClusterOptions,
): NodeProcess {
  const allFlags = ['--stage', String(stage.number)];
  if (stage.hasPeers) allFlags.push(...clusterFlags);
  if (stage.hasPeers && !isDirect) allFlags.push('--peer-proxy', switchboard.proxyOf(id));
  if (data !== undefined) allFlags.push('--data', join(data, id));
  allFlags.push(...flags, ...(flagsOf?.(id) ?? []));
  return new NodeProcess({ id, address }, { ...others, flags: allFlags, nodeFlags: nodeFlags?.(id) ?? [] });
}

/** Undefined if the node does not respond. */
function fetchReply<Reply>({ address }: NodeProcess, op: string): Promise<Reply | undefined> {
  return requestOnce(address, JSON.stringify({ op }), POLL_TIMEOUT_MS)
    .then(JSON.parse)
    .catch(() => undefined);
}

/** The members as a node reports them; undefined if the node does not respond. */
async function fetchMembers(node: NodeProcess): Promise<Status['members'] | undefined> {
  return (await fetchReply<Pick<Status, 'members'>>(node, 'members'))?.members;
}

/**
 * Asks the other nodes to remove a node. A lost reply leaves the outcome unknown: a leader that removes itself may exit
 * before it replies. The remaining nodes are then checked, and the request is retried if necessary.
 */
async function removeMember(id: string, others: readonly NodeProcess[]): Promise<void> {
  const isRemoved = async () =>
    (await Promise.all(others.map(fetchMembers))).some(members => members?.every(member => member.id !== id));
  // The client retries if the leader has just died.
  await using client = connect(others.map(({ address }) => address));
  for (const deadline = performance.now() + REMOVE_TIMEOUT_MS; ; ) {
    try {
      await client.request('remove-node', { node: id }, { timeout: REMOVE_TIMEOUT_MS });
      return;
    } catch (error) {
      const isOutcomeUnknown = error instanceof ClientError && !error.definite;
      if (isOutcomeUnknown && (await poll(isRemoved, 10 * POLL_TIMEOUT_MS))) return;
      if (!isOutcomeUnknown || performance.now() > deadline) throw error;
    }
  }
}

/**
 * Whether an error, from this process or from a node's exit status, means that a port is unavailable. Windows reserves
 * port ranges for virtual machines, and rejects them with EACCES.
 */
function isPortUnavailableError(error: unknown): boolean {
  if (error instanceof StartFailure) return error.exit?.status === 3;
  return ['EADDRINUSE', 'EACCES'].includes((error as NodeJS.ErrnoException).code ?? '');
}
