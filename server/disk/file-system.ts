import * as fs from 'node:fs';
import { dirname, join } from 'node:path';
import { isOutOfDescriptors } from '../../src/files/system-errors.ts';
// biome-ignore lint/style/noRestrictedImports: the real file system paces its work in real time
import { systemClock } from '../../src/ports/system-clock.ts';
import { errorCodeOf, isNoSpace } from './disk-errors.ts';

export type DoneCallback = (error: Error | null) => void;

/** The system calls that a node makes on its files. Tests replace them to inject delays, short writes and errors. */
export interface FileSystem {
  open(path: string, flags: string, mode?: number): number;
  close(fd: number): void;
  read(fd: number, buffer: Buffer, offset: number, length: number, position: number): number;
  /**
   * Returns the number of bytes written. When the disk gets full, one call writes fewer bytes, and only the next one
   * fails with ENOSPC.
   */
  write(fd: number, buffer: Buffer, offset: number, length: number, position: number): number;
  truncate(fd: number, length: number): void;
  fdatasync(fd: number, done: DoneCallback): void;
  fsync(fd: number, done: DoneCallback): void;
  /** A synchronous fsync. It blocks the event loop, so use it only rarely, such as when opening or closing. */
  fsyncNow(fd: number): void;
  /** Renames a file, replacing any existing target. On Windows, blocks while another program has either open. */
  rename(from: string, to: string): void;
  /** Renames a file. Returns false, so the caller can retry later, if another program has it open on Windows. */
  tryRename(from: string, to: string): boolean;
  /** Removes a file. Returns false, so the caller can retry later, if another program has it open on Windows. */
  remove(path: string): boolean;
  list(path: string): string[];
  /** Creates a directory and any missing parents, and makes the new directory entries durable. */
  makeDirectory(path: string): void;
}

/** The flags to open a directory for fsync. Windows requires write access, which other systems reject. */
export const DIRECTORY_OPEN_FLAGS = process.platform === 'win32' ? 'r+' : 'r';

/** The real file system, implemented with `node:fs`. */
export const REAL_FILE_SYSTEM: FileSystem = {
  open: fs.openSync,
  close: fs.closeSync,
  read: fs.readSync,
  write: fs.writeSync,
  truncate: fs.ftruncateSync,
  fdatasync: fs.fdatasync,
  fsync: fs.fsync,
  fsyncNow: fs.fsyncSync,
  rename: fs.renameSync,
  tryRename: (from, to) => {
    fs.renameSync(from, to);
    return true;
  },
  remove,
  list: path => fs.readdirSync(path),
  makeDirectory: path => makeDirectory(path, 0o700, parent => syncDirectory(REAL_FILE_SYSTEM, parent)),
  ...(process.platform === 'win32' &&
    withSharingRetries({ open: fs.openSync, rename: fs.renameSync, remove: fs.unlinkSync })),
};

/** Windows sharing violations: another program has the file open. EPERM can also mean a missing permission. */
export const FILE_IN_USE_CODES: readonly string[] = ['EBUSY', 'EPERM', 'EACCES'];
/** How long to retry after a sharing violation. The Go tools wait for 2 s, and PostgreSQL for up to 30 s. */
const SHARING_RETRY_TIMEOUT_MS = 10_000;

interface ContendedCalls extends Pick<FileSystem, 'open' | 'rename'> {
  readonly remove: (path: string) => unknown;
}

/**
 * Retries calls on Windows, where virus scanners, the indexer and backup programs briefly open new files. Such a file
 * cannot be renamed, replaced or removed, and a removed file keeps its name until its last handle is closed.
 */
export function withSharingRetries(
  calls: ContendedCalls,
): Pick<FileSystem, keyof ContendedCalls | 'tryRename'> {
  const { open, rename, remove } = calls;
  return {
    // Creating a file fails with EPERM while a deleted file of that name is still open. Other opens retry only EBUSY.
    open: (path, flags, mode) =>
      retryBlocking(() => open(path, flags, mode), flags.startsWith('w') ? FILE_IN_USE_CODES : ['EBUSY']),
    rename: (from, to) => retryBlocking(() => rename(from, to), FILE_IN_USE_CODES),
    tryRename: (from, to) => tryUnlessInUse(() => rename(from, to)),
    remove: path => tryUnlessInUse(() => remove(path)),
  };
}

/** Returns false if another program has the file open. */
function tryUnlessInUse(call: () => unknown): boolean {
  try {
    call();
    return true;
  } catch (error) {
    if (FILE_IN_USE_CODES.includes(errorCodeOf(error) ?? '')) return false;
    throw error;
  }
}

/** Retries a call while it fails with one of these codes, blocking the event loop. */
export function retryBlocking<T>(
  call: () => T,
  codes: readonly string[],
  timeoutMs = SHARING_RETRY_TIMEOUT_MS,
): T {
  for (let waitedMs = 0, delayMs = 1; ; waitedMs += delayMs, delayMs = Math.min(2 * delayMs, 100)) {
    try {
      return call();
    } catch (error) {
      if (waitedMs >= timeoutMs || !codes.includes(errorCodeOf(error) ?? '')) throw error;
    }
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, delayMs);
  }
}

/** The pause between closing two unlinked files, so that freeing their blocks does not starve log syncs. */
const UNLINKED_CLOSE_INTERVAL_MS = 10;
const unlinkedFds: number[] = [];

/**
 * Unlinks a file while holding it open, and closes it later on the thread pool. The blocks are freed on the last close,
 * which can take a millisecond per megabyte.
 */
function remove(path: string): boolean {
  let fd: number | undefined;
  try {
    fd = fs.openSync(path, 'r');
  } catch {
    // If the file cannot be opened, the unlink below frees its blocks synchronously.
  }
  try {
    fs.unlinkSync(path);
    return true;
  } finally {
    if (fd !== undefined && unlinkedFds.push(fd) === 1) closeNextUnlinked();
  }
}

/** Runs a system call. Undefined if its file does not exist. */
export function ifExists<T>(call: () => T): T | undefined {
  try {
    return call();
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
}

/** Opens a file for the duration of `use`. */
export function withFile<T>(files: FileSystem, path: string, flags: string, use: (fd: number) => T): T {
  const fd = files.open(path, flags, FILE_MODE);
  try {
    return use(fd);
  } finally {
    files.close(fd);
  }
}

/** Replaces a file atomically and durably, blocking until that is done. */
export function writeFileAtomically(
  files: FileSystem,
  path: string,
  chunks: Iterable<string | Buffer>,
): void {
  const temporary = `${path}.tmp`;
  withFile(files, temporary, 'w', fd => {
    const file = new AppendFile(files, temporary, fd, 0);
    for (const chunk of chunks) {
      if (file.append(chunk)) continue;
      throw Object.assign(new Error(`${path}: the disk is full`), { code: 'ENOSPC', syscall: 'write', path });
    }
    files.fsyncNow(fd);
  });
  files.rename(temporary, path);
  syncDirectory(files, dirname(path));
}

/** Removes a file, if it is still there. Returns false if another program has it open, as `remove` does. */
export function removeIfExists(files: FileSystem, path: string): boolean {
  return ifExists(() => files.remove(path)) ?? true;
}

/** Closes unlinked files one at a time, leaving the rest of the thread pool for syncs. */
function closeNextUnlinked(): void {
  const [fd] = unlinkedFds;
  if (fd === undefined) return;
  const next = () => {
    unlinkedFds.shift();
    closeNextUnlinked();
  };
  fs.close(fd, () => systemClock.after(UNLINKED_CLOSE_INTERVAL_MS, next));
}

/**
 * Fsyncs a directory to make its entries durable, which syncing the files does not do. A directory without read
 * permission cannot be opened for this, and is skipped.
 */
export function syncDirectory(files: FileSystem, path: string): void {
  let fd: number;
  try {
    fd = files.open(path, DIRECTORY_OPEN_FLAGS);
  } catch (error) {
    if (errorCodeOf(error) === 'EACCES' || errorCodeOf(error) === 'EPERM') return; // EPERM is the code on Windows
    throw error;
  }
  try {
    files.fsyncNow(fd);
  } finally {
    files.close(fd);
  }
}

/**
 * Like `mkdir -p`. Avoids Node's `recursive` option, which hangs where creation is impossible, as in /proc. Calls
 * `onCreated` with the parent of each new directory.
 */
export function makeDirectory(
  path: string,
  mode = 0o700,
  onCreated: (parent: string) => void = () => {},
  isLastAttempt = false,
): void {
  try {
    fs.mkdirSync(path, mode);
    onCreated(dirname(path));
  } catch (error) {
    if (errorCodeOf(error) === 'EEXIST' && fs.statSync(path).isDirectory()) return;
    const parentPath = dirname(path);
    if (errorCodeOf(error) !== 'ENOENT' || parentPath === path || isLastAttempt) throw error;
    // Another node may have created the parent concurrently.
    if (!fs.existsSync(parentPath)) makeDirectory(parentPath, mode, onCreated);
    makeDirectory(path, mode, onCreated, true);
  }
}

/** The user and the group that a file belongs to. */
export type Owner = Readonly<Pick<fs.Stats, 'uid' | 'gid'>>;

/**
 * Like `chown -R`. Needed when root runs a command on a node's directory, since only the owner can read the files (see
 * `FILE_MODE`). Does nothing unless this process runs as root.
 */
export function chownRecursive({ uid, gid }: Owner, path: string): void {
  if (process.getuid?.() !== 0) return;
  try {
    fs.lchownSync(path, uid, gid);
  } catch (error) {
    if (errorCodeOf(error) !== 'EPERM') throw error; // in a container, root may lack this capability, too
  }
  if (!fs.lstatSync(path).isDirectory()) return;
  for (const name of fs.readdirSync(path)) chownRecursive({ uid, gid }, join(path, name));
}

/** Only the node's own user may read its files. */
export const FILE_MODE = 0o600;

/** The largest scratch buffer that is kept for reuse. Larger batches are rare. */
const MAX_SCRATCH_BYTES = 4_194_304;

/** Encodes output into one scratch buffer that all files share, to avoid an allocation per batch. */
class Encoder {
  #buffer = Buffer.alloc(0);

  /** The bytes are valid until the next call. */
  encode(chunks: readonly (string | Uint8Array)[]): Buffer {
    const sizes = chunks.map(chunk => (typeof chunk === 'string' ? Buffer.byteLength(chunk) : chunk.length));
    const length = sizes.reduce((sum, size) => sum + size, 0);
    const buffer = this.#buffer.length < length ? Buffer.allocUnsafeSlow(length) : this.#buffer;
    if (length <= MAX_SCRATCH_BYTES) this.#buffer = buffer;
    let offset = 0;
    for (const [index, chunk] of chunks.entries()) {
      const size = sizes[index] ?? 0;
      if (typeof chunk !== 'string') buffer.set(chunk, offset);
      else buffer.write(chunk, offset, size === chunk.length ? 'latin1' : 'utf8'); // one byte per character means ASCII
      offset += size;
    }
    return buffer.subarray(0, length);
  }
}

const encoder = new Encoder();

/** An append-only file of lines that tracks how many of its bytes are durable. */
export class AppendFile {
  readonly path: string;
  readonly fd: number;
  readonly #files: FileSystem;
  #size: number;
  #durableBytes: number;

  /** `size`: the offset at which the last whole line ends. Everything before it must be durable. */
  constructor(files: FileSystem, path: string, fd: number, size: number) {
    this.#files = files;
    this.path = path;
    this.fd = fd;
    this.#size = size;
    this.#durableBytes = size;
  }

  get size(): number {
    return this.#size;
  }

  get durableBytes(): number {
    return this.#durableBytes;
  }

  /** Appends lines. If the disk is full, returns false and leaves the file unchanged. */
  append(lines: string | Buffer | readonly (string | Uint8Array)[]): boolean {
    const bytes = Buffer.isBuffer(lines)
      ? lines
      : encoder.encode(typeof lines === 'string' ? [lines] : lines);
    let written = 0;
    try {
      while (written < bytes.length) {
        const bytesLeft = bytes.length - written;
        written += this.#files.write(this.fd, bytes, written, bytesLeft, this.#size + written);
      }
    } catch (error) {
      if (!isNoSpace(error)) throw error;
      if (written > 0) this.#files.truncate(this.fd, this.#size);
      return false;
    }
    this.#size += bytes.length;
    return true;
  }

  /** Makes all bytes written before this call durable. Bytes written during the sync need another sync. */
  sync(done: DoneCallback): void {
    const size = this.#size;
    this.#files.fdatasync(this.fd, error => {
      if (!error) this.#durableBytes = size;
      done(error);
    });
  }
}

/**
 * Opens files even when connections have used up all file descriptors. One descriptor is held in reserve, and closed to
 * make room for the file. No connection can take the freed descriptor, since both calls are synchronous.
 */
export class SpareDescriptor {
  readonly #files: FileSystem;
  /** A path that can always be opened, for the descriptor in reserve. */
  readonly #path: string;
  #fd: number | undefined;

  constructor(files: FileSystem, path: string) {
    this.#files = files;
    this.#path = path;
    this.#fd = files.open(path, 'r');
  }

  open(path: string, flags: string, mode?: number): number {
    try {
      const fd = this.#files.open(path, flags, mode);
      this.#refill();
      return fd;
    } catch (error) {
      if (!isOutOfDescriptors(error) || this.#fd === undefined) throw error;
      this.#files.close(this.#fd);
      this.#fd = undefined;
      return this.#files.open(path, flags, mode);
    }
  }

  /** Creates an empty file; undefined if the disk is full. */
  create(path: string, flags: string): number | undefined {
    try {
      return this.open(path, flags, FILE_MODE);
    } catch (error) {
      if (isNoSpace(error)) return undefined;
      throw error;
    }
  }

  /** Closes a file that `open` or `create` has opened, and refills the reserve if it is empty. */
  close(fd: number): void {
    this.#files.close(fd);
    this.#refill();
  }

  /** Closes the descriptor in reserve. */
  release(): void {
    if (this.#fd !== undefined) this.#files.close(this.#fd);
    this.#fd = undefined;
  }

  #refill(): void {
    if (this.#fd !== undefined) return;
    try {
      this.#fd = this.#files.open(this.#path, 'r');
    } catch (error) {
      if (!isOutOfDescriptors(error)) throw error;
    }
  }
}
