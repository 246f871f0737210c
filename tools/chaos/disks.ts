import { once } from 'node:events';
import { cpSync, renameSync, rmSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import split2 from 'split2';
import { type DiskFaults, diskFlag } from './disk-faults.ts';
import { CAN_MOUNT, SmallDisk } from './small-disk.ts';

const CONFIRM_TIMEOUT_MS = 5_000;

/** The disks of all nodes of a run. Faults are commands to `disk-preload.ts` in the process of each node. */
export class Disks {
  readonly #directory: string;
  readonly #controlServer = createServer(socket => this.#accept(socket));
  readonly #controlSockets = new Map<string, Socket>();
  readonly #smallDisks = new Map<string, SmallDisk>();

  private constructor(directory: string) {
    this.#directory = directory;
  }

  /** With `smallDiskMib`, the first node gets a disk of its own with this size, if one can be mounted. */
  static async open(directory: string, smallDiskMib?: number): Promise<Disks> {
    const disks = new Disks(directory);
    await once(disks.#controlServer.listen(disks.pathOf('control')), 'listening');
    if (CAN_MOUNT && smallDiskMib !== undefined)
      disks.#smallDisks.set('n1', await SmallDisk.mount(disks.pathOf('n1'), smallDiskMib));
    return disks;
  }

  /** Each process sends its node id as the first line. */
  #accept(socket: Socket): void {
    socket.on('error', () => {});
    socket.pipe(split2()).once('data', (id: string) => this.#controlSockets.set(id, socket));
  }

  /** The data directory of a node. */
  pathOf(id: string): string {
    return join(this.#directory, id);
  }

  /** The Node.js flag that makes the disk of a node controllable. */
  flagOf(id: string, isTraced: boolean): string {
    const trace = isTraced ? { trace: this.traceOf(id) } : {};
    return diskFlag({ data: this.pathOf(id), control: this.pathOf('control'), node: id, ...trace });
  }

  /** The file to which a node writes the events for an audit. */
  traceOf(id: string): string {
    return join(this.#directory, `${id}.trace`);
  }

  /** Resolves when the process confirms the command, or if it is not running. */
  async setFaults(id: string, faults: DiskFaults): Promise<void> {
    const socket = this.#controlSockets.get(id);
    if (socket === undefined || socket.destroyed) return;
    await new Promise<void>(resolve => {
      const done = () => {
        clearTimeout(timer);
        socket.off('data', done).off('close', done);
        resolve();
      };
      const timer = setTimeout(done, CONFIRM_TIMEOUT_MS);
      socket
        .on('data', done)
        .on('close', done)
        .write(`${JSON.stringify(faults)}\n`);
    });
  }

  /** Fills the disk of a node. Resolves with a function that frees the space again. */
  async fill(id: string): Promise<() => Promise<void>> {
    const disk = this.#smallDisks.get(id);
    if (disk === undefined) {
      await this.setFaults(id, { full: true });
      return () => this.setFaults(id, {});
    }
    await disk.fill();
    return () => disk.empty();
  }

  /** Unmounts the small disk. It is in memory, so `keepData` copies its data first. */
  async close(keepData: boolean): Promise<void> {
    for (const socket of this.#controlSockets.values()) socket.destroy();
    await once(this.#controlServer.close(), 'close');
    for (const [id, disk] of this.#smallDisks) {
      const path = this.pathOf(id);
      const copy = `${path}.copy`;
      if (keepData) cpSync(path, copy, { recursive: true, preserveTimestamps: true });
      await disk.unmount();
      if (!keepData) continue;
      rmSync(path, { recursive: true });
      renameSync(copy, path);
    }
  }
}
