import { randomBytes } from 'node:crypto';
import {
  chmodSync,
  closeSync,
  constants,
  fchmodSync,
  fchownSync,
  fsyncSync,
  ftruncateSync,
  openSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  type Stats,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { DataDirectoryError, errorCodeOf } from '../../server/disk/disk-errors.ts';
import {
  FILE_IN_USE_CODES,
  FILE_MODE,
  REAL_FILE_SYSTEM,
  retryBlocking,
  syncDirectory,
} from '../../server/disk/file-system.ts';
import { describeSystemError, isSystemError } from '../../src/files/system-errors.ts';
import { UsageError } from '../program/command-spec.ts';
import { printError, quoteIfNeeded } from '../program/output.ts';

const CLEANUP_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** Errors that mean that this user cannot create files in a directory. */
const NOT_WRITABLE_CODES = ['EACCES', 'EPERM', 'EROFS'];

/** Errors that mean that this user cannot give a file an owner or a group. EINVAL is for an id outside a user namespace. */
const CHOWN_DENIED_CODES = ['EPERM', 'EINVAL'];
/** Up to two extensions, as in `main.tf.json`, short enough to fit in any temporary name. */
const EXTENSION = /(?:\.[^.]{1,24}){1,2}$/;

interface CommitOptions {
  /** Whether the file must survive a power loss. This needs an fsync, which takes some time. Default: true. */
  readonly isDurable?: boolean;
  /** Another target, in the same directory. */
  readonly path?: string | undefined;
}

export interface AtomicFileOptions {
  /**
   * Whether to overwrite in place a file that cannot be replaced, such as a single-file container mount or a file in a
   * read-only directory. Readers may then see partial content, and a full disk loses the old content.
   */
  readonly mayOverwrite?: boolean;
  /**
   * Whether the temporary file has the target's extension, for a program that checks it. Its leading dot hides it from a
   * pattern such as `*.conf`. A subdirectory would too, but would break the file's relative includes.
   */
  readonly keepsExtension?: boolean;
  /** For `stageIfChanged`: whether a new file gets mode 600. An existing file keeps its mode. */
  readonly isPrivate?: boolean | undefined;
  /** For `stageIfChanged`: the mode of a new or an existing file, whatever the umask. */
  readonly exactMode?: number | undefined;
}

/**
 * A file that is written under a unique temporary name in the same directory, and renamed when it is complete. It is
 * removed if a signal terminates the process.
 */
export class AtomicFile {
  /** The target, with symbolic links resolved. */
  readonly path: string;
  readonly #mayOverwrite: boolean;
  readonly tempPath: string;
  /**
   * Whether the temporary file is in the target's directory, rather than a private file in the system's temp directory.
   */
  readonly isInTargetDirectory: boolean;
  readonly #fd: number;
  readonly #onSignal = (signal: NodeJS.Signals) => {
    this.discard();
    process.kill(process.pid, signal);
  };
  /** The former owner and group, if they can no longer read the file as such. */
  #lostReaders: readonly string[] = [];
  #exactMode: number | undefined;
  #size = 0;
  #isOpen = true;

  /** `mode` is the file's permission bits, as for `open`. */
  constructor(path: string, mode: number, { mayOverwrite = false, keepsExtension }: AtomicFileOptions = {}) {
    this.path = resolveSymlinks(path);
    this.#mayOverwrite = mayOverwrite;
    const [extension = ''] = (keepsExtension && EXTENSION.exec(basename(path))) || [];
    const name = `.raftline-${randomBytes(8).toString('hex')}.tmp${extension}`;
    let tempPath = `${dirname(this.path)}/${name}`;
    let fd: number;
    try {
      fd = openSync(tempPath, 'wx', mode);
      this.isInTargetDirectory = true;
    } catch (error) {
      // When creating a file, ENOENT means that its directory is missing, so report the directory.
      const errorWithPath = Object.assign(error as Error, {
        path: errorCodeOf(error) === 'ENOENT' ? dirname(path) : path,
      });
      const isNotWritable = NOT_WRITABLE_CODES.includes(errorCodeOf(error) ?? '');
      if (!mayOverwrite || !isNotWritable || !isWritable(this.path)) throw errorWithPath;
      tempPath = join(tmpdir(), name);
      fd = openSync(tempPath, 'wx', FILE_MODE);
      this.isInTargetDirectory = false;
    }
    this.tempPath = tempPath;
    this.#fd = fd;
    for (const signal of CLEANUP_SIGNALS) process.on(signal, this.#onSignal);
  }

  write(bytes: Buffer): void {
    for (let offset = 0; offset < bytes.length;) {
      const written = writeSync(this.#fd, bytes, offset, bytes.length - offset, this.#size);
      offset += written;
      this.#size += written;
    }
  }

  /** Truncates the file. */
  restart(): void {
    ftruncateSync(this.#fd);
    this.#size = 0;
  }

  /** Gives the file this mode, also if it is overwritten in place. */
  setExactMode(mode: number): void {
    this.#exactMode = mode;
    if (this.isInTargetDirectory) fchmodSync(this.#fd, mode);
  }

  /** Copies the mode of another file and, as far as this user is allowed to, its owner and group. */
  copyOwnerAndMode({ mode, uid, gid }: Pick<Stats, 'mode' | 'uid' | 'gid'>): void {
    // Only root can give a file away, but any member of a group can give it that group.
    const hasGroup = this.#tryChown(-1, gid);
    const hasOwner = this.#tryChown(uid, -1);
    fchmodSync(this.#fd, mode & 0o7777);
    if (mode & constants.S_IROTH) return;
    this.#lostReaders = [
      ...(!hasOwner && uid !== 0 && mode & constants.S_IRUSR ? [`owner (uid ${uid})`] : []),
      ...(!hasGroup && mode & constants.S_IRGRP ? [`group (gid ${gid})`] : []),
    ];
  }

  #tryChown(uid: number, gid: number): boolean {
    try {
      fchownSync(this.#fd, uid, gid);
      return true;
    } catch (error) {
      if (!CHOWN_DENIED_CODES.includes(errorCodeOf(error) ?? '')) throw error;
      return false;
    }
  }

  /** Renames the file into place. */
  commit({ isDurable = true, path = this.path }: CommitOptions = {}): void {
    // A signal handler has already discarded the file.
    if (!this.#isOpen) return;
    try {
      if (isDurable) fsyncSync(this.#fd);
      if (!this.#tryRename(path)) this.#overwrite(path);
    } finally {
      this.discard(); // removes nothing after a rename
    }
    try {
      if (isDurable) syncDirectory(REAL_FILE_SYSTEM, dirname(path));
    } catch (error) {
      if (process.platform !== 'win32') throw error; // Windows network drives may not support it
    }
  }

  #overwrite(path: string): void {
    if (this.#exactMode !== undefined) ensureMode(path, this.#exactMode);
    // Avoid `copyFile`: it also sets the mode, which fails if this user may write the file but does not own it.
    writeFileSync(path, readFileSync(this.tempPath), { flush: true });
  }

  /** Renames the temporary file, or returns false if the target must be overwritten in place. */
  #tryRename(path: string): boolean {
    if (!this.isInTargetDirectory) return false;
    try {
      replaceFile(this.tempPath, path);
      if (this.#lostReaders.length > 0)
        printError(
          `warning: ${quoteIfNeeded(path)} could not keep its ${this.#lostReaders.join(' and ')}, so an application may be unable to read it; restore that with chown, and run raftline as root, or as that user and in that group`,
        );
      return true;
    } catch (error) {
      if (!this.#mayOverwrite || errorCodeOf(error) !== 'EBUSY') throw error;
      return false;
    }
  }

  discard(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    for (const signal of CLEANUP_SIGNALS) process.off(signal, this.#onSignal);
    closeSync(this.#fd);
    rmSync(this.tempPath, { force: true });
  }
}

/** Only the owner may set a mode, even the one that a file has. */
function ensureMode(path: string, mode: number): void {
  if ((statSync(path).mode & 0o7777) !== mode) chmodSync(path, mode);
}

/** Whether a file exists and this user may write it. */
function isWritable(path: string): boolean {
  try {
    closeSync(openSync(path, 'r+'));
    return true;
  } catch {
    return false;
  }
}

/** How long to retry replacing a file that another process has open on Windows. */
const IN_USE_TIMEOUT_MS = 2_000;

export function replaceFile(
  tempPath: string,
  path: string,
  { rename, platform } = { rename: renameSync, platform: process.platform },
): void {
  const isWindows = platform === 'win32';
  try {
    retryBlocking(() => rename(tempPath, path), isWindows ? FILE_IN_USE_CODES : [], IN_USE_TIMEOUT_MS);
  } catch (error) {
    const code = errorCodeOf(error) ?? '';
    if (isWindows && FILE_IN_USE_CODES.includes(code))
      throw new UsageError(
        `${quoteIfNeeded(path)} cannot be replaced: another program has it open, or it is read-only`,
      );
    throw error;
  }
}

/** Resolves symbolic links, even dangling ones, so that a write replaces the target and not the link. */
function resolveSymlinks(path: string): string {
  let link: string;
  try {
    link = readlinkSync(path);
  } catch {
    return path; // not a link; the error code for that varies on Windows network drives
  }
  statSync(path, { throwIfNoEntry: false }); // throws ELOOP for a cycle of links
  // Do not normalise the path: after a symlinked directory, `..` means the parent of the link's target.
  return resolveSymlinks(isAbsolute(link) ? link : `${dirname(path)}/${link}`);
}

export function hasContent(path: string, content: string | Buffer): boolean {
  const size = statSync(path, { throwIfNoEntry: false })?.size;
  return size === Buffer.byteLength(content) && readFileSync(path).equals(Buffer.from(content));
}

/**
 * Stages the new content of a file, or returns undefined if it is unchanged. The file keeps its owner and group, and
 * without `exactMode` its mode.
 */
export function stageIfChanged(
  path: string,
  content: string | Buffer,
  options: AtomicFileOptions = {},
): AtomicFile | undefined {
  const { exactMode } = options;
  if (hasContent(path, content)) {
    if (exactMode !== undefined) ensureMode(path, exactMode);
    return undefined;
  }
  const existing = statSync(path, { throwIfNoEntry: false });
  // Until it has its final mode, the new content is private.
  const isPrivate = existing !== undefined || exactMode !== undefined || options.isPrivate;
  const atomicFile = new AtomicFile(path, isPrivate ? FILE_MODE : 0o666, options);
  try {
    atomicFile.write(Buffer.from(content));
    if (existing !== undefined && atomicFile.isInTargetDirectory)
      atomicFile.copyOwnerAndMode({ ...existing, mode: exactMode ?? existing.mode });
    if (exactMode !== undefined) atomicFile.setExactMode(exactMode);
    return atomicFile;
  } catch (error) {
    atomicFile.discard();
    throw error;
  }
}

/** Runs `work` on a file that the user named, and reports a missing or invalid file as a usage error. */
export async function withFileErrors<T>(
  commandName: string,
  file: string,
  work: () => Promise<T>,
): Promise<T> {
  try {
    return await work();
  } catch (error) {
    if (error instanceof DataDirectoryError) throw new UsageError(`${commandName}: ${error.message}`);
    if (isSystemError(error)) throw new UsageError(`${commandName}: ${describeSystemError(error, file)}`);
    throw error;
  }
}
