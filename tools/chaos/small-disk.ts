import { spawn } from 'node:child_process';
import { mkdir, open, rm } from 'node:fs/promises';
import { constants } from 'node:os';
import { join } from 'node:path';
import { runProgram, succeeds } from './programs.ts';

/** This variable is set in a process that has its own mount namespace, and so may mount disks. */
const MOUNT_NAMESPACE_ENV = 'RAFTLINE_CHAOS_MOUNTS';

const isRoot = process.getuid?.() === 0;
const UNSHARE_FLAGS = isRoot ? ['--mount'] : ['--user', '--map-root-user', '--mount'];

export const CAN_MOUNT = process.env[MOUNT_NAMESPACE_ENV] === '1';

/**
 * Runs this program again in its own mount namespace, where it can mount small disks. Resolves with the exit status. Returns
 * undefined if that is impossible, or if this process is the one in the namespace.
 */
export async function runWithMounts(): Promise<number | undefined> {
  if (CAN_MOUNT) return undefined;
  if (!(await succeeds('unshare', [...UNSHARE_FLAGS, 'mount', '-t', 'tmpfs', 'none', '/mnt'])))
    return undefined;
  const args = [...UNSHARE_FLAGS, process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  // Ctrl-C in a terminal reaches the child, too. Other signals must be passed on.
  const forwardSignal = (signal: NodeJS.Signals) => {
    if (signal !== 'SIGINT') child.kill(signal);
  };
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, forwardSignal);
  const child = spawn('unshare', args, {
    stdio: 'inherit',
    env: { ...process.env, [MOUNT_NAMESPACE_ENV]: '1' },
  });
  return new Promise(resolve => {
    child.on('exit', (status, signal) =>
      resolve(status ?? 128 + (constants.signals[signal ?? 'SIGKILL'] ?? 0)),
    );
  });
}

/** A small disk in memory that can be filled to its last byte. */
export class SmallDisk {
  readonly #path: string;

  private constructor(path: string) {
    this.#path = path;
  }

  static async mount(path: string, mebibytes: number): Promise<SmallDisk> {
    await mkdir(path, { recursive: true });
    await runProgram('mount', ['-t', 'tmpfs', '-o', `size=${mebibytes}m`, 'none', path]);
    return new SmallDisk(path);
  }

  async fill(): Promise<void> {
    await using file = await open(this.#fillerPath, 'w');
    // Write ever smaller chunks until not even one byte fits.
    for (let size = 1_048_576; size >= 1; size = Math.floor(size / 16)) {
      const chunk = Buffer.alloc(size);
      try {
        for (;;) await file.write(chunk);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
      }
    }
  }

  empty(): Promise<void> {
    return rm(this.#fillerPath, { force: true });
  }

  async unmount(): Promise<void> {
    await runProgram('umount', ['--lazy', this.#path]);
  }

  get #fillerPath(): string {
    return join(this.#path, 'filler');
  }
}
