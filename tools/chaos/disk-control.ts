import { createServer, type Server, type Socket } from 'node:net';
import split2 from 'split2';
import type { DiskFaults } from './disk-faults.ts';

const CONFIRM_TIMEOUT_MS = 5_000;

/** Injects disk faults by sending commands to `disk-preload.ts` in the process of each node. */
export class DiskControl {
  readonly path: string;
  readonly #server: Server;
  readonly #disks = new Map<string, Socket>();
  readonly #pendingConfirmations = new Map<Socket, () => void>();

  constructor(path: string) {
    this.path = path;
    this.#server = createServer(socket => this.#accept(socket));
  }

  open(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#server.once('error', reject).listen(this.path, () => resolve());
    });
  }

  /** Resolves when the process confirms the command, or if it is not running. */
  setFaults(node: string, faults: DiskFaults): Promise<void> {
    const socket = this.#disks.get(node);
    if (socket === undefined) return Promise.resolve();
    return new Promise(resolve => {
      const timer = setTimeout(resolve, CONFIRM_TIMEOUT_MS);
      this.#pendingConfirmations.set(socket, () => {
        clearTimeout(timer);
        resolve();
      });
      socket.write(`${JSON.stringify(faults)}\n`);
    });
  }

  async close(): Promise<void> {
    const closed = new Promise(resolve => this.#server.close(resolve));
    for (const socket of this.#disks.values()) socket.destroy();
    await closed;
  }

  #accept(socket: Socket): void {
    let node: string | undefined;
    socket.on('error', () => {});
    socket.pipe(split2()).on('data', (line: string) => {
      if (node === undefined) {
        node = line;
        this.#disks.set(node, socket);
      } else this.#onConfirmed(socket);
    });
    socket.on('close', () => {
      if (node !== undefined && this.#disks.get(node) === socket) this.#disks.delete(node);
      this.#onConfirmed(socket);
    });
  }

  #onConfirmed(socket: Socket): void {
    const done = this.#pendingConfirmations.get(socket);
    this.#pendingConfirmations.delete(socket);
    done?.();
  }
}
