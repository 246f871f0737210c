import type { DoneCallback, FileSystem } from '../../server/disk/file-system.ts';
import type { Rng } from '../core/rng.ts';
import { SimDirectory } from './sim-directory.ts';
import { SimFile } from './sim-file.ts';
import { withWindowsRules } from './windows-rules.ts';

export interface DiskWorld {
  readonly rng: Rng;
  readonly after: (delayUs: number, run: () => void) => void;
  readonly onDurable: () => void;
}

interface OpenFile {
  readonly path: string;
  readonly item: SimFile | SimDirectory;
}

/** Converts the backslashes that the production code uses on Windows to slashes. */
function toPosixPath(path: string): string {
  return path.replaceAll('\\', '/');
}

export function systemError(code: string, call: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${code}: ${call}`), { code, syscall: call });
}

/** The disk of a simulated machine. When a process exits, its writes stay. Only a power loss destroys unsynced data. */
export class SimDisk {
  readonly root = new SimDirectory();
  /** The approximate duration of a sync. */
  syncLatencyUs = 400;
  /** Added to every sync, as on a throttled volume. It belongs to the machine, so no repair removes it. */
  throttleUs = 0;
  /** If this returns true for a path, syncs of that path block until `unstall` is called. */
  stalls: (path: string) => boolean = () => false;
  /** The next sync fails. Its data stays readable, but no later sync makes it durable unless it is written again. */
  failsNextSync = false;
  freeBytes = Number.POSITIVE_INFINITY;
  readonly #world: DiskWorld;
  #stalled: { readonly path: string; readonly start: () => void }[] = [];
  /** Counts power losses. A sync that started before a power loss never completes. */
  #generation = 0;

  constructor(world: DiskWorld) {
    this.#world = world;
  }

  /** Call this only after all processes on this disk have exited. */
  losePower(): void {
    this.#generation += 1;
    this.#stalled = [];
    this.root.losePower(this.#world.rng);
    this.#world.onDurable();
  }

  wipe(): void {
    this.#generation += 1;
    this.#stalled = [];
    this.root.wipe();
  }

  /** Ends the stall, for all files or for some. The waiting syncs complete a little later. */
  unstall(shouldResume: (path: string) => boolean = () => true): void {
    const { stalls } = this;
    this.stalls = path => !shouldResume(path) && stalls(path);
    const stalled = this.#stalled;
    this.#stalled = stalled.filter(({ path }) => !shouldResume(path));
    for (const { path, start } of stalled) if (shouldResume(path)) start();
  }

  /** The file system of one process. `runIoCallback` passes the completion of a sync to its event loop. */
  filesFor(runIoCallback: (run: () => void) => void): FileSystem {
    const open = new Map<number, OpenFile>();
    let lastFd = 2;
    const openFileAt = (fd: number): OpenFile => {
      const found = open.get(fd);
      if (found === undefined) throw systemError('EBADF', `descriptor ${fd}`);
      return found;
    };
    const fileAt = (fd: number): SimFile => {
      const { item, path } = openFileAt(fd);
      if (item instanceof SimDirectory) throw systemError('EISDIR', path);
      return item;
    };
    const rename = (from: string, to: string): void => {
      const [directory, name] = this.#splitPath(toPosixPath(from));
      const item = directory.names.get(name);
      if (item === undefined) throw systemError('ENOENT', from);
      directory.change([name, undefined], [this.#splitPath(toPosixPath(to))[1], item]);
    };
    const sync = (fd: number, done: DoneCallback) =>
      this.#sync(openFileAt(fd), error => runIoCallback(() => done(error)));
    return withWindowsRules({
      open: (rawPath, flags) => {
        const path = toPosixPath(rawPath);
        lastFd += 1;
        open.set(lastFd, { path, item: this.#open(path, flags) });
        return lastFd;
      },
      close: fd => {
        openFileAt(fd);
        open.delete(fd);
      },
      read: (fd, buffer, offset, length, position) => fileAt(fd).read(buffer, offset, length, position),
      write: (fd, buffer, offset, length, position) => {
        const overwritten = Math.max(0, Math.min(length, fileAt(fd).size - position));
        const size = Math.min(length, overwritten + this.freeBytes);
        if (size === 0 && length > 0) throw systemError('ENOSPC', openFileAt(fd).path);
        this.freeBytes -= size - overwritten;
        fileAt(fd).write(buffer, offset, size, position);
        return size;
      },
      truncate: (fd, length) => {
        const file = fileAt(fd);
        this.freeBytes += Math.max(0, file.size - length);
        file.truncate(length);
      },
      fdatasync: sync,
      fsync: sync,
      fsyncNow: fd => {
        const succeeds = !this.failsNextSync;
        this.failsNextSync = false;
        const { item } = openFileAt(fd);
        if (item instanceof SimFile) item.endSync(item.beginSync(), succeeds);
        else if (succeeds) item.sync();
        else item.failSync();
        if (!succeeds) throw systemError('EIO', 'fsync');
        this.#world.onDurable();
      },
      rename,
      tryRename: (from, to) => {
        rename(from, to);
        return true;
      },
      remove: path => {
        const [directory, name] = this.#splitPath(toPosixPath(path));
        if (!directory.names.has(name)) throw systemError('ENOENT', path);
        directory.change([name, undefined]);
        return true;
      },
      list: path => [...this.#directory(toPosixPath(path)).names.keys()],
      makeDirectory: path => this.#makeDirectory(toPosixPath(path)),
    });
  }

  #sync({ item, path }: OpenFile, done: DoneCallback): void {
    const generation = this.#generation;
    const succeeds = !this.failsNextSync;
    this.failsNextSync = false;
    const syncing = item instanceof SimFile ? item.beginSync() : undefined;
    const end = () => {
      if (generation !== this.#generation) return;
      if (item instanceof SimDirectory) {
        if (succeeds) item.sync();
        else item.failSync();
      } else if (syncing !== undefined) item.endSync(syncing, succeeds);
      if (succeeds) this.#world.onDurable();
      done(succeeds ? null : systemError('EIO', 'fsync'));
    };
    const start = () =>
      this.#world.after(
        this.throttleUs + this.syncLatencyUs / 4 + this.#world.rng.exponential(this.syncLatencyUs),
        end,
      );
    if (this.stalls(path)) this.#stalled.push({ path, start });
    else start();
  }

  #open(path: string, flags: string): SimFile | SimDirectory {
    if (path === '/') return this.root;
    const [directory, name] = this.#splitPath(path);
    const found = directory.names.get(name);
    if (found !== undefined) {
      if (flags.includes('x')) throw systemError('EEXIST', path);
      if (flags.startsWith('w') && found instanceof SimFile) found.truncate(0);
      return found;
    }
    if (flags.startsWith('r')) throw systemError('ENOENT', path);
    if (this.freeBytes === 0) throw systemError('ENOSPC', path);
    const file = new SimFile();
    directory.change([name, file]);
    return file;
  }

  /** Splits a path into its parent directory and its base name. */
  #splitPath(path: string): [SimDirectory, string] {
    const slashIndex = path.lastIndexOf('/');
    return [this.#directory(path.slice(0, slashIndex)), path.slice(slashIndex + 1)];
  }

  #directory(path: string): SimDirectory {
    const found = this.find(path);
    if (found instanceof SimDirectory) return found;
    throw systemError(found === undefined ? 'ENOENT' : 'ENOTDIR', path);
  }

  find(path: string): SimFile | SimDirectory | undefined {
    let item: SimFile | SimDirectory | undefined = this.root;
    for (const name of path.split('/')) {
      if (name === '') continue;
      item = item instanceof SimDirectory ? item.names.get(name) : undefined;
    }
    return item;
  }

  #makeDirectory(path: string): void {
    let directory = this.root;
    for (const name of path.split('/')) {
      if (name === '') continue;
      let next = directory.names.get(name);
      if (next === undefined) {
        next = new SimDirectory();
        directory.change([name, next]);
      }
      if (!(next instanceof SimDirectory)) throw systemError('ENOTDIR', path);
      directory = next;
    }
  }
}
