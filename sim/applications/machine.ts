import { STAGES, type Stage } from '../../stages/stages.ts';
import { SimDisk } from '../disk/sim-disk.ts';
import { type HostedNode, type HostedNodeOptions, startHostedNode } from '../system/node.ts';
import type { Run } from './run.ts';

const PRODUCTION_STAGE = STAGES.at(-1) as Stage;

export const NODE_FAULTS = [
  'node kill',
  'power loss',
  'node restart',
  'node pause',
  'partition',
  'proxy outage',
  'slow link',
] as const;
/** A large write of the workloads then takes longer than an election timeout. */
const SLOW_LINK_BITS_PER_SECOND = 1_000_000;

/** A machine with a disk and a node of the production server. */
export class Machine {
  readonly options: HostedNodeOptions;
  readonly #run: Run;
  readonly #disk: SimDisk;
  #node: HostedNode | undefined;
  /** Whether a fault lasts. A machine has one at a time. */
  isFaulty = false;

  constructor(run: Run, options: HostedNodeOptions) {
    const { timeline } = run.simulation;
    this.#run = run;
    this.options = options;
    this.#disk = new SimDisk({ rng: run.rng.fork(), after: timeline.after.bind(timeline), onDurable() {} });
  }

  get isLeader(): boolean {
    return !this.isFaulty && this.#node?.inspector?.view()?.role === 'leader';
  }

  async start(): Promise<void> {
    const run = this.#run;
    this.#node = await startHostedNode(run.simulation, PRODUCTION_STAGE, {
      ...this.options,
      disk: this.#disk,
      clockRate: run.randomClockRate(),
      onThrow: error => run.fail(this.options.id, error),
    });
  }

  async stop(): Promise<void> {
    await this.#node?.close();
  }

  /** Resolves when the fault has been repaired. A fault of the network is between it and `others`. */
  async suffer(fault: (typeof NODE_FAULTS)[number], durationMs: number, others: string[]): Promise<void> {
    const [run, node, { id }] = [this.#run, this.#node, this.options];
    if (node === undefined || this.isFaulty) return;
    const { network } = run.simulation;
    this.isFaulty = true;
    run.isHealthy = false;
    run.count(fault, id);
    const throttle = (bitsPerSecond: number): void => {
      for (const other of others) network.throttle(id, other, bitsPerSecond);
    };
    // In both directions, so that the peers take the running node for crashed.
    const refuse = (): void => {
      for (const other of others) {
        network.refuse(id, other);
        network.refuse(other, id);
      }
    };
    if (fault === 'slow link') throttle(SLOW_LINK_BITS_PER_SECOND);
    else if (fault === 'partition') network.partition([[id], others]);
    else if (fault === 'proxy outage') refuse();
    else if (fault === 'node pause') node.host.pause();
    else if (fault === 'node restart') await node.close();
    else if (fault === 'node kill') node.kill();
    else {
      for (const socket of network.socketsOf(id)) socket.silence();
      node.kill();
      this.#disk.losePower();
    }
    await run.sleep(durationMs);
    if (fault === 'slow link') throttle(Number.POSITIVE_INFINITY);
    else if (fault === 'partition' || fault === 'proxy outage') network.heal();
    else if (fault === 'node pause') node.host.resume();
    else await this.start();
    this.isFaulty = false;
    run.trace(`${id} is repaired`);
  }
}

/** Small limits make a short run take snapshots, and discard history that a watch needs. */
export function createMachines(run: Run): Machine[] {
  const { rng } = run;
  const host = '127.0.0.1';
  const ports = [7001, 7002, 7003];
  const nodes = ports.map((port, index) => ({ id: `n${index + 1}`, address: `${host}:${port}` }));
  const limits = { entries: rng.pick([150, 100_000]), tail: 10 };
  const history = { revisions: rng.pick([20, 10_000]), characters: 10_000_000 };
  return ports.map((port, index) => {
    const addresses = { listen: { host, port }, etcd: { host, port: port + 1_000 } };
    return new Machine(run, { id: `n${index + 1}`, data: '/data', nodes, limits, history, ...addresses });
  });
}
