import { Rng } from '../../sim/core/rng.ts';
import { SimDisk } from '../../sim/disk/sim-disk.ts';
import { freeAddresses } from '../../tools/shared/free-ports.ts';
import { simulation } from './simulated.ts';
import { TestCluster } from './test-cluster.ts';
import type { TestNodeOptions } from './test-node.ts';

/** More entries than a leader sends without an acknowledgement. A node with a hung disk keeps up until then. */
const WRITES_TO_FALL_BEHIND = 200;

/** A simulated cluster whose leader is n1, and whose other nodes can be made to fall behind while they respond. */
export class FaultyCluster {
  readonly cluster = new TestCluster();
  readonly #disks = new Map<string, SimDisk>();

  static forEachTest(): FaultyCluster {
    const nodes = new FaultyCluster();
    afterEach(() => {
      nodes.repair();
      return nodes.cluster.close();
    });
    return nodes;
  }

  async bootstrap(size = 3, options: TestNodeOptions = {}): Promise<void> {
    const { cluster } = this;
    const { timeline } = simulation();
    for (const [index, address] of (await freeAddresses(size)).entries()) {
      const id = `n${index + 1}`;
      const disk = new SimDisk({ rng: new Rng(index), after: timeline.after.bind(timeline), onDurable() {} });
      this.#disks.set(id, disk);
      cluster.node(id).address = address;
      await cluster.start(id, { disk, data: '/data', ...options });
    }
    if ((await cluster.initialise(...cluster.ids)) !== 'n1') await cluster.elect('n1');
  }

  disk(id: string): SimDisk {
    return this.#disks.get(id) as SimDisk;
  }

  fillDisk(id: string): Promise<void> {
    this.disk(id).freeBytes = 0;
    return this.#write();
  }

  hangDisk(id: string): Promise<void> {
    this.disk(id).stalls = () => true;
    return this.#write();
  }

  async cutOff(id: string): Promise<void> {
    this.cluster.partition([[id]]);
  }

  repair(): void {
    this.cluster.heal();
    for (const disk of this.#disks.values()) {
      Object.assign(disk, { freeBytes: Number.POSITIVE_INFINITY, throttleUs: 0 });
      disk.unstall();
    }
  }

  async #write(): Promise<void> {
    const leader = await this.cluster.connect(this.cluster.address('n1'));
    for (let count = 0; count < WRITES_TO_FALL_BEHIND; count += 1)
      await leader.request({ op: 'set', key: '/other', value: String(count) });
    await leader.close();
  }
}
