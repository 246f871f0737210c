import { cpSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { DiskControl } from './disk-control.ts';
import { type DiskFaults, diskFlag } from './disk-faults.ts';
import { CAN_MOUNT, SmallDisk } from './small-disk.ts';

/** The disks of all nodes of a run, and their faults. */
export class Disks {
  readonly #directory: string;
  readonly #control: DiskControl;
  readonly #smallDisks = new Map<string, SmallDisk>();

  private constructor(directory: string, control: DiskControl) {
    this.#directory = directory;
    this.#control = control;
  }

  /** `small`: a node that gets a disk of its own with this size, if one can be mounted. */
  static async open(
    directory: string,
    small?: { readonly id: string; readonly mebibytes: number },
  ): Promise<Disks> {
    const control = new DiskControl(join(directory, 'control'));
    await control.open();
    const disks = new Disks(directory, control);
    if (CAN_MOUNT && small !== undefined) {
      disks.#smallDisks.set(small.id, new SmallDisk(join(directory, small.id), small.mebibytes));
    }
    return disks;
  }

  /** The data directory of a node. */
  pathOf(id: string): string {
    return join(this.#directory, id);
  }

  /** The Node.js flag that makes the disk of a node controllable. */
  flagOf(id: string, isTraced: boolean): string {
    const trace = isTraced ? { trace: this.traceOf(id) } : {};
    return diskFlag({ data: this.pathOf(id), control: this.#control.path, node: id, ...trace });
  }

  /** The file to which a node writes the events for an audit. */
  traceOf(id: string): string {
    return join(this.#directory, `${id}.trace`);
  }

  setFaults(id: string, faults: DiskFaults): Promise<void> {
    return this.#control.setFaults(id, faults);
  }

  /** Fills the disk of a node. Resolves with a function that frees the space again. */
  async fill(id: string): Promise<() => Promise<void> | void> {
    const disk = this.#smallDisks.get(id);
    if (disk === undefined) {
      await this.setFaults(id, { full: true });
      return () => this.setFaults(id, {});
    }
    disk.fill();
    return () => disk.empty();
  }

  /** Unmounts the small disk. It is in memory, so `keepData` copies its data first. */
  async close(keepData: boolean): Promise<void> {
    await this.#control.close();
    for (const [id, disk] of this.#smallDisks) {
      const path = this.pathOf(id);
      const copy = `${path}.copy`;
      if (keepData) cpSync(path, copy, { recursive: true, preserveTimestamps: true });
      disk.unmount();
      if (!keepData) continue;
      rmSync(path, { recursive: true });
      renameSync(copy, path);
    }
  }
}
