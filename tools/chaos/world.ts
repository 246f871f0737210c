import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Cluster, type ClusterOptions } from '../../lab/cluster/cluster.ts';
import { describeExit } from '../../lab/cluster/commands.ts';
import { type NodeProcess, requestOnce, StartFailure } from '../../lab/cluster/node-process.ts';
import { poll } from '../../lab/cluster/poll.ts';
import type { Reply } from '../shared/line-client.ts';
import { Disks } from './disks.ts';
import { type DirectedLink, type FaultPlan, LEADER, type Target } from './faults/plan.ts';
import { MembershipDriver } from './members.ts';
import { NEXT_PROGRAM } from './next-program.ts';
import { GARBLED, type LineRequest, parseReply } from './node-connection.ts';
import type { Verdicts } from './verdicts.ts';

const EXIT_TIMEOUT_MS = 15_000;
const SETTLE_TIMEOUT_MS = 30_000;

export interface WorldOptions extends Pick<ClusterOptions, 'hasSwitchboard'> {
  readonly stage: number;
  readonly nodes: number;
  /** The number of additional nodes, which start without a cluster and can be added to it. */
  readonly spares?: number;
  /** The directory for all files of this run. */
  readonly directory: string;
  readonly verdicts: Verdicts;
  /** The size in mebibytes of the disk that can be filled. Without it, there is none. */
  readonly smallDisk?: number;
  /** The heap of each node in mebibytes. The default is that of Node.js. */
  readonly heap?: number;
  /** Flags of `serve` for every node. */
  readonly flags?: readonly string[];
  /** The executable that the nodes run; by default this package's `raftline`. */
  readonly program?: string;
  /** Whether each node records the events for an audit of durability. */
  readonly isTraced?: boolean;
}

/** How the last process of a node ended, and what it printed. */
function describeNodeExit({ id, exit, stderr }: NodeProcess): string {
  return `${id} ${exit === undefined ? 'still runs' : describeExit(exit)}: ${stderr.join('\n')}`;
}

/** A cluster, its disks and its network, with everything that faults do to them. */
export class World {
  readonly cluster: Cluster;
  readonly verdicts: Verdicts;
  readonly disks: Disks;
  /** The initial voters. The membership is reset to them after each episode. */
  readonly founders: readonly string[];
  readonly #directory: string;
  readonly #members = new MembershipDriver(this);
  #isMembershipChanged: boolean;
  /** Nodes that a fault is using. No other fault may affect them. */
  readonly #reserved = new Set<string>();
  readonly #allowedToExit: Set<string>;
  #hasStartedUpgrade = false;
  /** For each link, the number of active faults that cut it. */
  readonly #cutCountByLink = new Map<string, number>();

  private constructor(cluster: Cluster, options: WorldOptions, disks: Disks, allowedToExit: Set<string>) {
    this.cluster = cluster;
    this.verdicts = options.verdicts;
    this.disks = disks;
    this.#directory = options.directory;
    this.founders = cluster.ids.slice(0, options.nodes);
    this.#isMembershipChanged = cluster.ids.length > options.nodes;
    this.#allowedToExit = allowedToExit;
  }

  static async start(options: WorldOptions): Promise<World> {
    const { stage, nodes, spares = 0, directory, verdicts, heap, flags = [], program } = options;
    const disks = await Disks.open(directory, options.smallDisk);
    const allowedToExit = new Set<string>();
    const onEnd = (node: NodeProcess) => {
      if (!allowedToExit.has(node.id))
        verdicts.check('no node exits by itself', false, describeNodeExit(node));
    };
    const cluster = await Cluster.start({
      stage,
      nodes: nodes + spares,
      waiting: spares,
      data: directory,
      flags,
      hasSwitchboard: options.hasSwitchboard === true,
      ...(program !== undefined && { program }),
      onEnd,
      onLine: ({ id }, line) =>
        appendFileSync(join(directory, `${id}.log`), `${new Date().toISOString()} ${line}\n`),
      nodeFlags: id => [
        disks.flagOf(id, options.isTraced === true),
        ...(heap === undefined ? [] : [`--max-old-space-size=${heap}`]),
      ],
    });
    return new World(cluster, options, disks, allowedToExit);
  }

  get ids(): readonly string[] {
    return this.cluster.ids;
  }

  node(id: string): NodeProcess {
    return this.cluster.node(id);
  }

  check(name: string, holds: boolean, message: string): boolean {
    return this.verdicts.check(name, holds, message);
  }

  /** Reserves nodes for a fault. Returns the targets that are running and not reserved by another fault. */
  reserve(targets: readonly Target[]): string[] {
    const ids = targets.map(target => (target === LEADER ? this.#lastKnownLeader : target));
    const free = [...new Set(ids)].filter(id => !this.#reserved.has(id) && this.node(id).state === 'running');
    for (const id of free) this.#reserved.add(id);
    return free;
  }

  release(id: string): void {
    this.#reserved.delete(id);
  }

  /** The last known leader. */
  #lastKnownLeader = 'n1';

  /** Finds the leader, and remembers it for the faults that target it. */
  async findLeader(): Promise<string | undefined> {
    const leader = (await this.cluster.findLeader())?.node;
    this.#lastKnownLeader = leader ?? this.#lastKnownLeader;
    return leader;
  }

  /** Sends a request to a node; undefined if the node does not respond. */
  async request(id: string, request: LineRequest, timeoutMs = 7_000): Promise<Reply | undefined> {
    if (this.node(id).state !== 'running') return undefined;
    const line = await requestOnce(this.node(id).address, JSON.stringify(request), timeoutMs).catch(
      () => undefined,
    );
    if (line === undefined) return undefined;
    const reply = parseReply(line);
    const message = `${id} answered ${request.op} with ${line}`;
    this.check('every reply is valid JSON', reply.error?.code !== GARBLED, message);
    return reply;
  }

  async waitForOtherLeader(id: string, timeoutMs: number): Promise<void> {
    await poll(async () => {
      const leader = await this.findLeader();
      return leader !== undefined && leader !== id;
    }, timeoutMs);
  }

  /** Restarts nodes, and releases them for other faults. */
  async restartNodes(ids: readonly string[]): Promise<void> {
    await Promise.all(
      ids.map(async id => {
        try {
          await this.node(id).start();
          this.check('every start succeeds', true, '');
        } catch (error) {
          this.check('every start succeeds', false, (error as Error).message);
        }
        this.#allowedToExit.delete(id);
        this.release(id);
      }),
    );
  }

  /** Restarts a node with the next version, unless another fault has reserved it. */
  async upgrade(target: Target): Promise<void> {
    this.#hasStartedUpgrade = true;
    const [id] = this.reserve([target]);
    if (id === undefined) return;
    if (this.node(id).program === NEXT_PROGRAM) {
      this.release(id);
      return;
    }
    await this.stopCleanly(id);
    this.node(id).program = NEXT_PROGRAM;
    await this.restartNodes([id]);
  }

  async stopCleanly(id: string): Promise<void> {
    const node = this.node(id);
    await node.stop();
    this.check('a node exits with status 0 on SIGTERM', node.exit?.status === 0, describeNodeExit(node));
  }

  /** Cuts the power of a node. A random part of what was not synced is lost, or all of it. */
  async cutPower(id: string, seed: number, isAllLost = false): Promise<void> {
    this.allowExit(id);
    await this.disks.setFaults(id, { powerCut: seed % 2 ** 32, isAllLost });
    const hasExited = await poll(() => this.node(id).pid === undefined, EXIT_TIMEOUT_MS);
    if (!hasExited) await this.node(id).kill();
  }

  /** Allows this node to exit until it is started again. */
  allowExit(id: string): void {
    this.#allowedToExit.add(id);
  }

  async checkStopsWithError(id: string): Promise<void> {
    const node = this.node(id);
    const hasExited = await poll(() => node.pid === undefined, EXIT_TIMEOUT_MS);
    const isExpected = node.exit?.status === 1 && node.stderr.join('\n').includes('EIO');
    this.check('a node whose fsync fails stops, and says why', isExpected, describeNodeExit(node));
    if (!hasExited) await node.kill();
  }

  /** Checks that a node fails to start, with an error that matches `pattern`. */
  async checkStartFails(id: string, pattern: RegExp, cause: string): Promise<void> {
    const name = 'a corrupt file is rejected, with its path and position';
    const node = this.node(id);
    try {
      await node.start();
      this.check(name, false, `${id} has started with ${cause}`);
      await node.kill();
    } catch (error) {
      const isExpected =
        error instanceof StartFailure && error.exit?.status === 1 && pattern.test(error.message);
      this.check(name, isExpected, `${id}, ${cause}: ${(error as Error).message}`);
    }
  }

  /** Checks that a node reports its corrupt snapshot. It starts from another snapshot, or does not start. */
  async checkReportsCorruptSnapshot(id: string, path: string): Promise<void> {
    const name = 'a corrupt snapshot is reported with its path';
    try {
      await this.node(id).start();
      const stderr = this.node(id).stderr.join('\n');
      this.check(name, stderr.includes(path), `${id} did not report ${path}: ${stderr}`);
    } catch (error) {
      const isExpected =
        error instanceof StartFailure && error.exit?.status === 1 && error.message.includes(path);
      this.check(name, isExpected, `${id}: ${(error as Error).message}`);
    }
  }

  /** The timestamped lines that a node has logged during the whole run. */
  logOf(id: string): string[] {
    const path = join(this.#directory, `${id}.log`);
    return existsSync(path) ? readFileSync(path, 'utf8').split('\n') : [];
  }

  hasLogged(id: string, message: string): boolean {
    return this.node(id).stderr.some(line => line.includes(message));
  }

  /** Makes these nodes the voters, unless the fault is over first. */
  async changeMembers(voters: readonly string[], shouldStop: () => boolean): Promise<void> {
    this.#isMembershipChanged = true;
    await this.#members.setVoters(voters, shouldStop);
  }

  /** Removes a node from the cluster. Returns false if it is not certain that the node is removed. */
  removeMember(id: string): Promise<boolean> {
    this.#isMembershipChanged = true;
    return this.#members.remove(id);
  }

  /** Makes the founders the voters again, and all others learners. */
  async settleMembers(): Promise<void> {
    // When all members run the next version, a node with the old version can no longer join. So all nodes are upgraded.
    if (this.#hasStartedUpgrade) for (const id of this.ids) await this.upgrade(id);
    if (!this.#isMembershipChanged) return;
    const isSettled = await this.#members.settle(this.founders, SETTLE_TIMEOUT_MS);
    const message = `${this.founders.join(', ')} are not the voters after ${SETTLE_TIMEOUT_MS} ms`;
    this.check('members can be changed when there is no fault', isSettled, message);
    this.#isMembershipChanged = !isSettled;
  }

  /** The links that a fault affects, after applying the plan's `swapLeaderWith`. */
  linksOf({ links = [], swapLeaderWith }: FaultPlan): readonly DirectedLink[] {
    if (swapLeaderWith === undefined) return links;
    const leader = this.#lastKnownLeader;
    const afterSwap = (id: string) => (id === swapLeaderWith ? leader : id === leader ? swapLeaderWith : id);
    return links.map(([from, to]): DirectedLink => [afterSwap(from), afterSwap(to)]);
  }

  cut(links: readonly DirectedLink[]): void {
    for (const [from, to] of links) {
      const name = `${from} ${to}`;
      this.#cutCountByLink.set(name, (this.#cutCountByLink.get(name) ?? 0) + 1);
      this.cluster.cut(from, to);
    }
  }

  mend(links: readonly DirectedLink[]): void {
    for (const [from, to] of links) {
      const name = `${from} ${to}`;
      const remaining = (this.#cutCountByLink.get(name) ?? 0) - 1;
      this.#cutCountByLink.set(name, remaining);
      if (remaining === 0) this.cluster.mend(from, to);
    }
  }

  async stop(hasPassed: boolean): Promise<void> {
    await this.cluster.stop();
    await this.disks.close(!hasPassed);
  }
}
