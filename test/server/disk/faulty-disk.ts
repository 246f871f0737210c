import { copyFileSync, cpSync, existsSync, fstatSync, rmSync, truncateSync } from 'node:fs';
import { basename, join, relative } from 'node:path';
import { type DoneCallback, type FileSystem, REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';

/** A sync that has begun. */
interface PendingSync {
  readonly fd: number;
  readonly path: string;
  readonly size: number;
  readonly done: DoneCallback;
}

export function systemError(code: string, call: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${code}: injected by the test, ${call}`), { code, syscall: call });
}

/**
 * A fault-injecting wrapper of the real disk. It tracks what a power loss would leave of each file: everything written
 * before the last completed sync started, and any part of what was written since.
 *
 * Unlike `SimDisk`, it leaves real files for a test to read and damage, records each call, and can fail any one of them.
 */
export class FaultyDisk implements FileSystem {
  /** The calls so far, as `CALL FILE`. */
  readonly calls: string[] = [];
  /** If true, syncs stay pending until the test calls `finishSync`. */
  holdsSyncs = false;
  /** Bytes that may still be written. */
  freeBytes = Number.POSITIVE_INFINITY;
  /** Error codes by `CALL FILE`. The next such call fails with its code. */
  readonly failures = new Map<string, string>();
  /** The number of calls after which all further ones fail. */
  callsLeft = Number.POSITIVE_INFINITY;
  /** The number of open files at which `open` fails. */
  maxOpenFiles = Number.POSITIVE_INFINITY;
  readonly #paths = new Map<number, string>();
  /** The number of bytes of each file that would survive a power loss. */
  readonly #durable = new Map<string, number>();
  /** Directory entries that a power loss may undo. A rename maps to a copy of the file that it replaced. */
  readonly #unsynced = new Map<string, string | undefined>();
  readonly #syncing: PendingSync[] = [];

  get descriptors(): number {
    return this.#paths.size;
  }

  /** Syncs that wait for `finishSync`. */
  get pendingSyncs(): number {
    return this.#syncing.length;
  }

  open(path: string, flags: string, mode?: number): number {
    this.#recordCall('open', path);
    if (this.#paths.size >= this.maxOpenFiles) throw systemError('EMFILE', 'open');
    const isNew = !existsSync(path);
    const fd = REAL_FILE_SYSTEM.open(path, flags, mode);
    this.#paths.set(fd, path);
    if (isNew) this.#unsynced.set(path, undefined);
    return fd;
  }

  close(fd: number): void {
    REAL_FILE_SYSTEM.close(fd);
    this.#paths.delete(fd);
  }

  read(fd: number, buffer: Buffer, offset: number, length: number, position: number): number {
    return REAL_FILE_SYSTEM.read(fd, buffer, offset, length, position);
  }

  write(fd: number, buffer: Buffer, offset: number, length: number, position: number): number {
    this.#recordCall('write', this.#path(fd));
    const size = Math.min(length, this.freeBytes);
    if (size === 0 && length > 0) throw systemError('ENOSPC', 'write');
    this.freeBytes -= size;
    return REAL_FILE_SYSTEM.write(fd, buffer, offset, size, position);
  }

  truncate(fd: number, length: number): void {
    this.#recordCall('truncate', this.#path(fd));
    const path = this.#path(fd);
    this.#durable.set(path, Math.min(this.#durable.get(path) ?? 0, length));
    REAL_FILE_SYSTEM.truncate(fd, length);
  }

  fdatasync(fd: number, done: DoneCallback): void {
    this.#startSync('fdatasync', fd, done);
  }

  fsync(fd: number, done: DoneCallback): void {
    this.#startSync('fsync', fd, done);
  }

  fsyncNow(fd: number): void {
    this.#recordCall('fsyncNow', this.#path(fd));
    this.#markDurable(this.#path(fd), fstatSync(fd).size);
  }

  rename(from: string, to: string): void {
    this.#recordCall('rename', to);
    const before = `${to}.before`;
    if (existsSync(to)) copyFileSync(to, before);
    this.#unsynced.set(to, existsSync(to) ? before : undefined);
    this.#unsynced.delete(from);
    this.#durable.set(to, this.#durable.get(from) ?? 0);
    for (const [fd, path] of this.#paths) if (path === from) this.#paths.set(fd, to);
    REAL_FILE_SYSTEM.rename(from, to);
  }

  tryRename(from: string, to: string): boolean {
    this.rename(from, to);
    return true;
  }

  remove(path: string): boolean {
    this.#recordCall('remove', path);
    return REAL_FILE_SYSTEM.remove(path);
  }

  list(path: string): string[] {
    return REAL_FILE_SYSTEM.list(path).filter(name => !name.endsWith('.before'));
  }

  makeDirectory(path: string): void {
    REAL_FILE_SYSTEM.makeDirectory(path);
  }

  /** Finishes a pending sync, by default the first. */
  finishSync(index = 0): void {
    const [sync] = this.#syncing.splice(index, 1);
    if (sync === undefined) return;
    this.#markDurable(sync.path, sync.size);
    sync.done(null);
  }

  /** Copies a data directory as a power loss could leave it. `choose` picks a number from 0 to n. */
  crash(from: string, to: string, choose: (n: number) => number): void {
    cpSync(from, to, { recursive: true, filter: path => !path.endsWith('.before') });
    for (const [path, before] of this.#unsynced) {
      const copy = join(to, relative(from, path));
      if (!existsSync(copy) || choose(1) === 0) continue;
      if (before === undefined) rmSync(copy);
      else copyFileSync(before, copy);
    }
    for (const [fd, path] of this.#paths) {
      const copy = join(to, relative(from, path));
      const stat = fstatSync(fd);
      if (!stat.isFile() || !existsSync(copy) || this.#unsynced.get(path) !== undefined) continue;
      const durable = this.#durable.get(path) ?? 0;
      truncateSync(copy, durable + choose(stat.size - durable));
    }
  }

  /** Closes the files of an abandoned node. Its syncs never complete, since the node would close the files again. */
  abandon(): void {
    this.#syncing.length = 0;
    for (const fd of this.#paths.keys()) REAL_FILE_SYSTEM.close(fd);
    this.#paths.clear();
  }

  #startSync(call: string, fd: number, done: DoneCallback): void {
    const path = this.#path(fd);
    const code = this.#failureOf(call, path);
    if (code !== undefined) {
      setImmediate(() => done(systemError(code, call)));
      return;
    }
    this.#syncing.push({ fd, path, size: fstatSync(fd).size, done });
    if (!this.holdsSyncs) setImmediate(() => this.finishSync());
  }

  #markDurable(path: string, size: number): void {
    this.#durable.set(path, Math.max(size, this.#durable.get(path) ?? 0));
    for (const name of this.#unsynced.keys()) {
      if (join(name, '..') === path) this.#unsynced.delete(name);
    }
  }

  #recordCall(call: string, path: string): void {
    const code = this.#failureOf(call, path);
    if (code !== undefined) throw systemError(code, call);
  }

  #failureOf(call: string, path: string): string | undefined {
    this.callsLeft -= 1;
    if (this.callsLeft < 0) throw new Error('simulated power loss');
    const name = `${call} ${basename(path)}`;
    this.calls.push(name);
    const code = this.failures.get(name);
    this.failures.delete(name);
    return code;
  }

  #path(fd: number): string {
    const path = this.#paths.get(fd);
    if (path === undefined) throw new Error(`descriptor ${fd} is not open`);
    return path;
  }
}
