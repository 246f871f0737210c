import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { syncDirectory, writeFileAtomically } from '../../server/disk/file-system.ts';
import { Ledger } from '../../server/memory/ledger.ts';
import type { NodeView } from '../../server/replica/view.ts';
import { STAGES, type Stage } from '../../server/stages/stages.ts';
import { formatAddress } from '../../src/wire/address.ts';
import { SimDisk } from '../disk/sim-disk.ts';
import { type HostedNode, type HostedNodeOptions, startHostedNode } from '../system/node.ts';
import { MS } from '../world/event-loop.ts';
import { SimHeap } from '../world/sim-heap.ts';
import type { Run } from './run.ts';

export const PRODUCTION_STAGE = STAGES.at(-1) as Stage;

export const NODE_FAULTS = [
  'node kill',
  'power loss',
  'node restart',
  'node pause',
  'partition',
  'proxy outage',
  'slow link',
  'dropped packets',
] as const;
/** These are only injected as lasting faults. A deaf node receives nothing, and nothing of a mute one arrives. */
type LastingFault = 'hung disk' | 'full disk' | 'deaf' | 'mute';
export type NodeFault = (typeof NODE_FAULTS)[number] | LastingFault;

/** The limit of a path with a wrong MTU. Heartbeats and votes are smaller. */
export const MAX_PACKET_BYTES = 1_400;
/** A large write of the workloads then takes longer than an election timeout. */
const SLOW_LINK_BITS_PER_SECOND = 1_000_000;
const DATA_DIRECTORY = '/data';
const MIB = 1_048_576;

/** A machine with a disk and a node of the production server. */
export class Machine {
  options: HostedNodeOptions;
  /** Set if the cluster and its applications know this machine by name. */
  hostName: string | undefined;
  readonly #run: Run;
  readonly #disk: SimDisk;
  readonly #heapBytes: number | undefined;
  #node: HostedNode | undefined;
  /** Whether a fault lasts. A machine has one at a time. */
  isFaulty = false;

  constructor(run: Run, options: HostedNodeOptions) {
    const { timeline } = run.simulation;
    this.#run = run;
    this.options = options;
    this.#heapBytes = run.rng.pick([undefined, 128 * MIB]);
    this.#disk = new SimDisk({ rng: run.rng.fork(), after: timeline.after.bind(timeline), onDurable() {} });
  }

  get address(): string {
    const { host, port } = this.options.listen;
    return formatAddress({ host: this.hostName ?? host, port });
  }

  get term(): number | undefined {
    return this.view?.term;
  }

  /** Undefined before the node's first start. */
  get view(): NodeView | undefined {
    return this.#node?.inspector?.view();
  }

  get hashCount(): number | undefined {
    return this.#node?.host.hashCount;
  }

  get isLeader(): boolean {
    return !this.isFaulty && this.view?.role === 'leader';
  }

  async start(): Promise<void> {
    const run = this.#run;
    this.#node = await startHostedNode(run.simulation, PRODUCTION_STAGE, {
      ...this.options,
      disk: this.#disk,
      leaderPriority: run.priorities?.[this.options.id],
      ledger: new Ledger(new SimHeap(this.#heapBytes)),
      preemption: run.tuning.preemption,
      clockRate: run.randomClockRate(),
      onThrow: error => run.fail(this.options.id, error),
    });
  }

  async stop(): Promise<void> {
    await this.#node?.close();
  }

  /** Adds this much to every fsync. */
  slowDownDisk(delayMs: number): void {
    this.#disk.throttleUs = delayMs * MS;
  }

  /** Replaces the data of the stopped node with a copy of a real directory. */
  replaceData(source: string): void {
    this.#disk.wipe();
    const files = this.#disk.filesFor(run => run());
    const copy = (from: string, to: string): void => {
      files.makeDirectory(to);
      syncDirectory(files, dirname(to));
      for (const entry of readdirSync(from, { withFileTypes: true })) {
        const [path, target] = [join(from, entry.name), join(to, entry.name)];
        if (entry.isDirectory()) copy(path, target);
        else if (entry.isFile()) writeFileAtomically(files, target, [readFileSync(path)]);
      }
    };
    copy(source, DATA_DIRECTORY);
  }

  /** Resolves when the fault has been repaired, after `wait`. A fault of the network is between it and `others`. */
  async suffer(fault: NodeFault, wait: () => Promise<void>, others: string[]): Promise<void> {
    const [run, node, { id }] = [this.#run, this.#node, this.options];
    if (node === undefined || this.isFaulty) return;
    const { network } = run.simulation;
    this.isFaulty = true;
    run.isHealthy = false;
    run.count(fault, id);
    const throttle = (bitsPerSecond: number): void => {
      for (const other of others) network.throttle(id, other, bitsPerSecond);
    };
    const limitPackets = (maxBytes: number): void => {
      for (const other of others) network.dropLargePackets(id, other, maxBytes);
    };
    // In both directions, so that the peers take the running node for crashed.
    const refuse = (): void => {
      for (const other of others) {
        network.refuse(id, other);
        network.refuse(other, id);
      }
    };
    if (fault === 'slow link') throttle(SLOW_LINK_BITS_PER_SECOND);
    else if (fault === 'dropped packets') limitPackets(MAX_PACKET_BYTES);
    else if (fault === 'partition') network.partition([[id], others]);
    else if (fault === 'proxy outage') refuse();
    else if (fault === 'node pause') node.host.pause();
    else if (fault === 'hung disk') this.#disk.stalls = () => true;
    else if (fault === 'full disk') this.#disk.freeBytes = 0;
    else if (fault === 'deaf') for (const other of others) network.cut(other, id);
    else if (fault === 'mute') for (const other of others) network.cut(id, other);
    else if (fault === 'node restart') await node.close();
    else if (fault === 'node kill') node.kill();
    else {
      for (const socket of network.socketsOf(id)) socket.silence();
      node.kill();
      this.#disk.losePower();
    }
    await wait();
    if (fault === 'slow link') throttle(Number.POSITIVE_INFINITY);
    else if (fault === 'dropped packets') limitPackets(Number.POSITIVE_INFINITY);
    else if (['partition', 'proxy outage', 'deaf', 'mute'].includes(fault)) network.heal();
    else if (fault === 'node pause') node.host.resume();
    else if (fault === 'hung disk') this.#disk.unstall();
    else if (fault === 'full disk') this.#disk.freeBytes = Number.POSITIVE_INFINITY;
    else await this.start();
    this.isFaulty = false;
    run.trace(`${id} is repaired`);
  }
}

/**
 * The three first members, and a spare machine that waits to be added. Small limits make a short run take snapshots, and
 * discard history that a watch needs.
 */
export function createMachines(run: Run): Machine[] {
  const { rng } = run;
  const host = '127.0.0.1';
  const ports = [7001, 7002, 7003];
  const nodes = ports.map((port, index) => ({ id: `n${index + 1}`, address: `${host}:${port}` }));
  const limits = { entries: rng.pick([150, 100_000]), tail: 10 };
  const history = { revisions: rng.pick([20, 10_000]), characters: 10_000_000 };
  return [...ports, 7004].map((port, index) => {
    const addresses = { listen: { host, port }, etcd: { host, port: port + 1_000 } };
    return new Machine(run, {
      id: `n${index + 1}`,
      data: DATA_DIRECTORY,
      ...(ports.includes(port) && { nodes }),
      limits,
      history,
      ...addresses,
    });
  });
}
