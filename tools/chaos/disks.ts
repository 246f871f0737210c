import { cpSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { DiskControl } from './disk-control.ts';
import { type DiskOrders, diskFlag } from './disk-orders.ts';
import { CAN_MOUNT, SmallDisk } from './small-disk.ts';

/** The disks of all nodes of a run, and their faults. */
export class Disks {
  readonly #folder: string;
  readonly #control: DiskControl;
  readonly #small = new Map<string, SmallDisk>();

  private constructor(folder: string, control: DiskControl) {
    this.#folder = folder;
    this.#control = control;
  }

  /** `small`: a node that gets a disk of its own with this size, if one can be mounted. */
  static async open(
    folder: string,
    small?: { readonly id: string; readonly mebibytes: number },
  ): Promise<Disks> {
    const control = new DiskControl(join(folder, 'control'));
    await control.open();
    const disks = new Disks(folder, control);
    if (CAN_MOUNT && small !== undefined) {
      disks.#small.set(small.id, new SmallDisk(join(folder, small.id), small.mebibytes));
    }
    return disks;
  }

  /** The data directory of a node. */
  pathOf(id: string): string {
    return join(this.#folder, id);
  }

  /** The flag of Node.js that makes the disk of a node controllable. */
  flagOf(id: string, isTraced: boolean): string {
    const trace = isTraced ? { trace: this.traceOf(id) } : {};
    return diskFlag({ data: this.pathOf(id), control: this.#control.path, node: id, ...trace });
  }

  /** The file to which a node writes the events for an audit. */
  traceOf(id: string): string {
    return join(this.#folder, `${id}.trace`);
  }

  order(id: string, orders: DiskOrders): Promise<void> {
    return this.#control.order(id, orders);
  }

  /** Fills the disk of a node. Resolves with a function that frees the space again. */
  async fill(id: string): Promise<() => Promise<void> | void> {
    const disk = this.#small.get(id);
    if (disk === undefined) {
      await this.order(id, { full: true });
      return () => this.order(id, {});
    }
    disk.fill();
    return () => disk.empty();
  }

  /** Unmounts the small disk. It is in memory, so `isKept` copies its data first. */
  async close(isKept: boolean): Promise<void> {
    await this.#control.close();
    for (const [id, disk] of this.#small) {
      const path = this.pathOf(id);
      const copy = `${path}.copy`;
      if (isKept) cpSync(path, copy, { recursive: true, preserveTimestamps: true });
      disk.unmount();
      if (!isKept) continue;
      rmSync(path, { recursive: true });
      renameSync(copy, path);
    }
  }
}
