import { appendFileSync, existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { Cluster } from '../../lab/cluster/cluster.ts';
import { describeExit } from '../../lab/cluster/commands.ts';
import { ask, type NodeProcess, StartFailure } from '../../lab/cluster/node-process.ts';
import { DIST, makeVariant, NEXT_VERSION } from '../../sim/variants.ts';
import type { Reply } from '../shared/line-client.ts';
import { pause } from './caller.ts';
import { Disks } from './disks.ts';
import { LEADER, type Plan, type Target, type Way } from './faults/fault.ts';
import { Members } from './members.ts';
import type { Verdicts } from './verdicts.ts';
import { GARBLED, type Line, replyIn } from './wire.ts';

/** Milliseconds between two checks of a condition. */
const LOOK = 25;
/** Milliseconds that a node has to stop when it must. */
const END_PATIENCE = 15_000;
/** Milliseconds within which the founders must be the voters again. */
const SETTLE_PATIENCE = 30_000;

export interface WorldOptions {
  readonly stage: number;
  readonly nodes: number;
  /** The number of additional nodes, which start without a cluster and can be added to it. */
  readonly spares?: number;
  /** The folder for all files of this run. */
  readonly folder: string;
  readonly verdicts: Verdicts;
  /** The size in mebibytes of the disk that can be filled. Without it, there is none. */
  readonly smallDisk?: number;
  /** The heap of each node in mebibytes. The default is that of Node.js. */
  readonly heap?: number;
  /** Flags of `serve` for every node. */
  readonly flags?: readonly string[];
  /** The program that the nodes run; by default that of this package. */
  readonly program?: string;
  /** Whether each node records the events for an audit of durability. */
  readonly isTraced?: boolean;
}

let next: string | undefined;

/** Creates the program of the next version. It is removed when this process ends. */
function nextProgram(): string {
  if (next !== undefined) return next;
  const root = join(DIST, 'next', `${process.pid}`);
  process.once('exit', () => rmSync(root, { recursive: true, force: true }));
  next = join(
    makeVariant(root, ['bin', 'src', 'stages', 'client', 'cli', 'lab'], NEXT_VERSION),
    'bin/raftline.js',
  );
  return next;
}

/** A cluster, its disks and its network, with everything that faults do to them. */
export class World {
  readonly cluster: Cluster;
  readonly verdicts: Verdicts;
  readonly disks: Disks;
  /** The first members. They are the voters again after each episode. */
  readonly founders: readonly string[];
  readonly #folder: string;
  readonly #members = new Members(this);
  /** Whether a fault has changed the members. */
  #isChanged: boolean;
  /** Nodes that a fault is using. No other fault may affect them. */
  readonly #taken = new Set<string>();
  readonly #mayEnd: Set<string>;
  /** The next version of the program, once nodes are upgraded to it. */
  #next: string | undefined;
  /** The number of faults that cut each link. */
  readonly #cuts = new Map<string, number>();

  private constructor(cluster: Cluster, options: WorldOptions, disks: Disks, mayEnd: Set<string>) {
    this.cluster = cluster;
    this.verdicts = options.verdicts;
    this.disks = disks;
    this.#folder = options.folder;
    this.founders = cluster.ids.slice(0, options.nodes);
    this.#isChanged = cluster.ids.length > options.nodes;
    this.#mayEnd = mayEnd;
  }

  static async start(options: WorldOptions): Promise<World> {
    const {
      stage,
      nodes,
      spares = 0,
      folder,
      verdicts,
      smallDisk,
      heap,
      flags = [],
      program,
      isTraced = false,
    } = options;
    const disks = await Disks.open(
      folder,
      smallDisk === undefined ? undefined : { id: 'n1', mebibytes: smallDisk },
    );
    const mayEnd = new Set<string>();
    const onEnd = (node: NodeProcess) => {
      if (mayEnd.has(node.id)) return;
      const how = node.exit === undefined ? '' : describeExit(node.exit);
      verdicts.check('no node exits by itself', false, `${node.id} ${how}: ${node.stderr.join('\n')}`);
    };
    const cluster = await Cluster.start({
      stage,
      nodes: nodes + spares,
      waiting: spares,
      data: folder,
      flags,
      ...(program !== undefined && { program }),
      onEnd,
      onLine: ({ id }, line) =>
        appendFileSync(join(folder, `${id}.log`), `${new Date().toISOString()} ${line}\n`),
      nodeFlags: id => [
        disks.flagOf(id, isTraced),
        ...(heap === undefined ? [] : [`--max-old-space-size=${heap}`]),
      ],
    });
    return new World(cluster, options, disks, mayEnd);
  }

  get ids(): readonly string[] {
    return this.cluster.ids;
  }

  node(id: string): NodeProcess {
    return this.cluster.node(id);
  }

  check(name: string, holds: boolean, words: string): boolean {
    return this.verdicts.check(name, holds, words);
  }

  /** Reserves these nodes for a fault. Returns those that run and that no other fault has reserved. */
  take(targets: readonly Target[]): string[] {
    const ids = targets.map(target => (target === LEADER ? this.#leader : target));
    const free = [...new Set(ids)].filter(id => !this.#taken.has(id) && this.node(id).state === 'running');
    for (const id of free) this.#taken.add(id);
    return free;
  }

  release(id: string): void {
    this.#taken.delete(id);
  }

  /** The last known leader. */
  #leader = 'n1';

  /** Finds the leader. If two nodes say that they lead, the one with the higher term does. */
  async look(): Promise<string | undefined> {
    const statuses = await Promise.all(this.ids.map(id => this.ask(id, { op: 'status' }, 400)));
    const leaders = statuses.filter(status => status?.role === 'leader');
    const [leader] = leaders.sort((a, b) => Number(b?.term) - Number(a?.term));
    if (leader !== undefined) this.#leader = String(leader.node);
    return leader === undefined ? undefined : String(leader.node);
  }

  /** Sends a request to a node; undefined if the node does not answer. */
  async ask(id: string, request: Line, patience = 7_000): Promise<Reply | undefined> {
    if (this.node(id).state !== 'running') return undefined;
    const line = await ask(this.node(id).address, JSON.stringify(request), patience).catch(() => undefined);
    if (line === undefined) return undefined;
    const reply = replyIn(line);
    const words = `${id} answered ${request.op} with ${line}`;
    this.check('a line from a node is JSON', reply.error?.code !== GARBLED, words);
    return reply;
  }

  async until(holds: () => boolean | Promise<boolean>, patience: number): Promise<boolean> {
    for (const end = performance.now() + patience; performance.now() < end; await pause(LOOK)) {
      if (await holds()) return true;
    }
    return holds();
  }

  /** Waits until another node leads, or `patience` milliseconds have passed. */
  async untilAnotherLeads(id: string, patience: number): Promise<void> {
    await this.until(async () => {
      const leader = await this.look();
      return leader !== undefined && leader !== id;
    }, patience);
  }

  /** Restarts nodes, and releases them for other faults. */
  async revive(ids: readonly string[]): Promise<void> {
    await Promise.all(
      ids.map(async id => {
        try {
          await this.node(id).start();
          this.check('every start succeeds', true, '');
        } catch (error) {
          this.check('every start succeeds', false, (error as Error).message);
        }
        this.#mayEnd.delete(id);
        this.release(id);
      }),
    );
  }

  /** Starts a node again with the next version of the program, if no other fault has it. */
  async upgrade(target: Target): Promise<void> {
    this.#next ??= nextProgram();
    const [id] = this.take([target]);
    if (id === undefined) return;
    if (this.node(id).program === this.#next) {
      this.release(id);
      return;
    }
    await this.stopCleanly(id);
    this.node(id).program = this.#next;
    await this.revive([id]);
  }

  async stopCleanly(id: string): Promise<void> {
    const node = this.node(id);
    await node.stop();
    const words = `${id} ${node.exit === undefined ? 'still runs' : describeExit(node.exit)}: ${node.stderr.join('\n')}`;
    this.check('SIGTERM ends a node with status 0', node.exit?.status === 0, words);
  }

  /** Cuts the power of a node. A random part of what was not synced is lost, or all of it. */
  async cutPower(id: string, seed: number, isAllLost = false): Promise<void> {
    this.mayEnd(id);
    await this.disks.order(id, { powerCut: seed % 2 ** 32, isAllLost });
    const isGone = await this.until(() => this.node(id).pid === undefined, END_PATIENCE);
    if (!isGone) await this.node(id).kill();
  }

  /** Allows this node to exit until it is started again. */
  mayEnd(id: string): void {
    this.#mayEnd.add(id);
  }

  /** Checks that a node whose disk has failed stops with an error. */
  async hasStopped(id: string): Promise<void> {
    const node = this.node(id);
    const hasEnded = await this.until(() => node.pid === undefined, END_PATIENCE);
    const name = 'a node whose fsync fails stops, and says why';
    if (!hasEnded) {
      this.check(name, false, `${id} still runs`);
      await node.kill();
      return;
    }
    const said = node.stderr.join('\n');
    const isRight = node.exit?.status === 1 && said.includes('EIO');
    this.check(name, isRight, `${id} ${node.exit === undefined ? '' : describeExit(node.exit)}: ${said}`);
  }

  /** Checks that a node refuses to start, and that its error matches `words`. */
  async refusesToStart(id: string, words: RegExp, because: string): Promise<void> {
    const name = 'a damaged file is refused, with its path and position';
    const node = this.node(id);
    try {
      await node.start();
      this.check(name, false, `${id} has started with ${because}`);
      await node.kill();
    } catch (error) {
      const isRight = error instanceof StartFailure && error.exit?.status === 1 && words.test(error.message);
      this.check(name, isRight, `${id}, ${because}: ${(error as Error).message}`);
    }
  }

  /** Checks that a node reports its damaged snapshot. It starts from another snapshot, or does not start. */
  async startsOrRefuses(id: string, path: string): Promise<void> {
    const name = 'a damaged snapshot is reported with its path';
    try {
      await this.node(id).start();
      const said = this.node(id).stderr.join('\n');
      this.check(name, said.includes(path), `${id} did not report ${path}: ${said}`);
    } catch (error) {
      const isRight =
        error instanceof StartFailure && error.exit?.status === 1 && error.message.includes(path);
      this.check(name, isRight, `${id}: ${(error as Error).message}`);
    }
  }

  /** The lines that a node has logged during the whole run, each after its time. */
  logOf(id: string): string[] {
    const path = join(this.#folder, `${id}.log`);
    return existsSync(path) ? readFileSync(path, 'utf8').split('\n') : [];
  }

  hasSaid(id: string, words: string): boolean {
    return this.node(id).stderr.some(line => line.includes(words));
  }

  /** Makes these nodes the voters, unless the fault is over first. */
  async changeMembers(voters: readonly string[], isOver: () => boolean): Promise<void> {
    this.#isChanged = true;
    await this.#members.vote(voters, isOver);
  }

  /** Removes a node from the cluster. Returns false if it is not certain that the node is removed. */
  removeMember(id: string): Promise<boolean> {
    this.#isChanged = true;
    return this.#members.remove(id);
  }

  /** Makes the founders the voters again, and all others learners. */
  async settleMembers(): Promise<void> {
    // When all members run the next version, a node with the old version can no longer join. So all nodes are upgraded.
    if (this.#next !== undefined) for (const id of this.ids) await this.upgrade(id);
    if (!this.#isChanged) return;
    const isSettled = await this.#members.settle(this.founders, SETTLE_PATIENCE);
    const words = `${this.founders.join(', ')} are not the voters after ${SETTLE_PATIENCE} ms`;
    this.check('members can be changed when there is no fault', isSettled, words);
    this.#isChanged = !isSettled;
  }

  /** The links of a plan. If the plan says so, the leader and another node change places. */
  linksOf({ links = [], swapLeaderWith }: Plan): readonly Way[] {
    if (swapLeaderWith === undefined) return links;
    const leader = this.#leader;
    const swapped = (id: string) => (id === swapLeaderWith ? leader : id === leader ? swapLeaderWith : id);
    return links.map(([from, to]): Way => [swapped(from), swapped(to)]);
  }

  cut(links: readonly Way[]): void {
    for (const [from, to] of links) {
      const name = `${from} ${to}`;
      this.#cuts.set(name, (this.#cuts.get(name) ?? 0) + 1);
      this.cluster.cut(from, to);
    }
  }

  mend(links: readonly Way[]): void {
    for (const [from, to] of links) {
      const name = `${from} ${to}`;
      const left = (this.#cuts.get(name) ?? 0) - 1;
      this.#cuts.set(name, left);
      if (left === 0) this.cluster.mend(from, to);
    }
  }

  reset(a: string, b: string): void {
    this.cluster.reset(a, b);
  }

  delayLink(from: string, to: string, milliseconds: number): void {
    this.cluster.delayLink(from, to, milliseconds);
  }

  /** Stops everything. */
  async stop(isSound: boolean): Promise<void> {
    await this.cluster.stop();
    await this.disks.close(!isSound);
  }
}
