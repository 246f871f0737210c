import { accessSync, constants, existsSync } from 'node:fs';
import { describeSystemError } from '../../src/files/system-errors.ts';
import type { Clock } from '../../src/ports/clock.ts';
import { BrokenInvariantError } from '../../src/raft/invariant-error.ts';
import type { Position } from '../../src/raft/log.ts';
import { emitEvent } from '../ports/events.ts';
import type { Heap } from '../ports/memory.ts';
import type { RecoveredState } from '../ports/storage.ts';
import { Store } from '../state/store.ts';
import { DataDirectory, type DirectoryLock, lockDirectory, RESTORE_STAGING_DIR } from './data-directory.ts';
import { DeletionDetector } from './deletion-detector.ts';
import {
  DataDirectoryError,
  DELETED_FILES_REASON,
  errorCodeOf,
  isNoSpace,
  throwCorruption,
} from './disk-errors.ts';
import {
  AppendFile,
  DIRECTORY_OPEN_FLAGS,
  type FileSystem,
  ifExists,
  REAL_FILE_SYSTEM,
  SpareDescriptor,
  withFile,
} from './file-system.ts';
import { newInstanceId } from './instance-id.ts';
import { Journal, VoteFile } from './journal.ts';
import { encodeResetRecord } from './record.ts';
import { readStartupState, type StartupState } from './recovery.ts';
import { resyncDirectory, resyncFile } from './resync.ts';
import { DEFAULT_SEGMENT_BYTES, listSegments, SegmentedLog, segmentPath } from './segmented-log.ts';
import { SnapshotFiles } from './snapshot-files.ts';

export interface JournalOptions {
  /** Creates the id of a new data directory; `newInstanceId` by default. */
  readonly newInstance?: () => string;
  /** The size in bytes at which a log segment is rotated. */
  readonly segmentBytes?: number;
  /** The size in bytes at which the vote file is rewritten. */
  readonly voteFileBytes?: number;
  /** A snapshot's oldest revisions are dropped on loading if the store would exceed this size; unlimited by default. */
  readonly maxStoreBytes?: number;
  /** If it is given, a snapshot that does not fit in it causes a warning or a `HeapTooSmallError`. */
  readonly heap?: Heap;
  /** The memory for decoded log entries at startup; unlimited by default. */
  readonly maxDecodedBytes?: number;
  readonly files?: FileSystem;
  readonly clock: Clock;
  /** Called with a failure after which the node must stop. By default it logs the error and exits. */
  readonly fatal?: (error: Error) => void;
  /** Called with a message about corruption that was repaired. By default it prints the message. */
  readonly warn?: (message: string) => void;
}

/** A data directory that this process has locked, and the state recovered from it. */
export interface OpenedJournal {
  readonly storage: Journal;
  /** The initial state for the Raft core. Mutable so that the node can release the entries once the core has them. */
  recovered: RecoveredState;
  /** The state in the newest snapshot; empty without a snapshot. */
  readonly state: Store;
  /** The directory itself, for the rest of `node.json` and its later changes. */
  readonly directory: DataDirectory;
  /** The cluster that the directory belongs to; null until the node is part of a cluster. */
  readonly cluster: string | null;
  /** The data-directory id. */
  readonly instance: string;
  /** Missing on a simulated disk. */
  readonly deletionDetector?: DeletionDetector;
}

/** The node's id and the cluster id derived from its `--nodes`. Existing data must match both. */
interface NodeIdentity {
  readonly node: string;
  readonly cluster?: string;
}

/**
 * Opens a node's data directory, creating it if necessary. Everything is read and checked before anything is changed.
 * Throws a `DataDirectoryError` if the node must not run on the directory.
 */
export async function openJournal(
  path: string,
  identity: NodeIdentity,
  options: JournalOptions,
): Promise<OpenedJournal> {
  makeDirectory(options.files ?? REAL_FILE_SYSTEM, path);
  let lock: DirectoryLock | undefined;
  try {
    lock = await lockDirectory(path, options.warn ?? emitWarning);
    const { release } = lock;
    assertWritable(path);
    const journal = openLocked(path, identity, { ...options, release });
    const deletionDetector = new DeletionDetector(journal.directory);
    journal.storage.isDirectoryDeleted = () => deletionDetector.isDeleted;
    return { ...journal, deletionDetector };
  } catch (error) {
    lock?.release();
    throw withHint(path, error);
  }
}

/**
 * Checks that this process may create files in the directory. Otherwise the node would fail only at its next log
 * compaction, and since all nodes compact at about the same index, the whole cluster could stop at once.
 */
function assertWritable(path: string): void {
  const { log, snapshots } = new DataDirectory(REAL_FILE_SYSTEM, path);
  for (const directory of [path, log, snapshots]) {
    if (existsSync(directory)) accessSync(directory, constants.W_OK | constants.X_OK);
  }
}

/** Adds advice to an error of the operating system. Other errors are returned unchanged. */
function withHint(path: string, error: unknown): unknown {
  if (errorCodeOf(error) === undefined) return error;
  const message = `${path} cannot be opened: ${(error as Error).message}; ${hintFor(errorCodeOf(error))}, then start this node again`;
  return new DataDirectoryError('unusable', message, path);
}

function hintFor(code: string | undefined): string {
  if (code === 'EACCES' || code === 'EPERM')
    return 'change the owner of the directory and its contents to the user that runs this node';
  return code === 'EBUSY' ? 'close the program that has it open' : 'check the disk';
}

/** Opens a data directory that is locked already. `release` is called once every file in it is closed. */
export function openLocked(
  path: string,
  { node, cluster }: NodeIdentity,
  options: JournalOptions & { readonly release?: () => void },
): OpenedJournal {
  const files = options.files ?? REAL_FILE_SYSTEM;
  makeDirectory(files, path);
  return new JournalOpener(files, path, options).open(node, cluster ?? null, options.release ?? (() => {}));
}

/** Opens a data directory: reads it, cleans up after any crash, and creates the journal. */
class JournalOpener {
  readonly #files: FileSystem;
  readonly #directory: DataDirectory;
  readonly #options: JournalOptions;
  readonly #warn: (message: string) => void;

  constructor(files: FileSystem, path: string, options: JournalOptions) {
    this.#files = files;
    this.#directory = new DataDirectory(files, path);
    this.#options = options;
    this.#warn = options.warn ?? emitWarning;
  }

  open(node: string, cluster: string | null, release: () => void): OpenedJournal {
    const directory = this.#directory;
    const storedIdentity = directory.readIdentity();
    const instance =
      storedIdentity?.instance ?? this.#options.newInstance?.() ?? newInstanceId(this.#options.clock.date());
    if (storedIdentity === undefined) {
      this.#assertNoOrphanedData();
      directory.create(segmentPath(directory.log, 1));
      // The node belongs to a cluster only when it has started or joined one.
      directory.writeIdentity({ node, cluster: null, instance });
    } else if (storedIdentity.recovering !== undefined) {
      const message = `a recovery was interrupted in ${directory.path}: run raftline recover again`;
      throw new DataDirectoryError('unusable', message, directory.path);
    } else {
      directory.checkIdentity(storedIdentity, node, cluster);
      this.#resyncAppendedFiles();
    }
    const startupState = readStartupState(this.#files, directory, this.#options);
    const { replay, snapshot, vote } = startupState;
    if (storedIdentity !== undefined && storedIdentity.instance === undefined)
      directory.writeIdentity({ ...storedIdentity, instance });
    const storage = this.#createJournal(startupState, release);
    const { base, entries, commit } = replay;
    const { head, state = new Store() } = snapshot ?? {};
    return {
      storage,
      recovered: {
        vote: vote.last,
        base,
        entries,
        commit,
        ...(storedIdentity?.removed === true && { wasMember: true }),
        ...(head && { snapshot: positionOf(head), configuration: head.configuration }),
      },
      state,
      directory,
      cluster: storedIdentity?.cluster ?? null,
      instance,
    };
  }

  /**
   * The earlier process may have been killed before a sync, or stopped by a failed one. Only the vote file and the last
   * segment can have unsynced content: a segment is synced before the next is created, and every other file before it
   * gets its name.
   */
  #resyncAppendedFiles(): void {
    const { vote, log } = this.#directory;
    resyncFile(this.#files, vote);
    const lastSegment = listSegments(this.#files, log).at(-1);
    if (lastSegment !== undefined) resyncFile(this.#files, lastSegment.path);
  }

  /**
   * Throws when there is data but no `node.json`. A new directory, or one whose creation was interrupted, has no
   * data. Also throws after an interrupted restore: the operator expects the keys of the backup, not an empty store.
   */
  #assertNoOrphanedData(): void {
    const { path: directory, node, vote, log } = this.#directory;
    if (this.#files.list(directory).includes(RESTORE_STAGING_DIR)) {
      const message = `a restore was interrupted in ${directory}: run raftline restore again, or empty the directory to start without the backup`;
      throw new DataDirectoryError('unusable', message, directory);
    }
    const segments = listSegments(this.#files, log);
    for (const path of [vote, ...segments.map(segment => segment.path)]) {
      if (!this.#isEmpty(path)) throwCorruption(node, 0, `it is missing, but ${path} exists`);
    }
  }

  /** Whether a file is empty or does not exist. */
  #isEmpty(path: string): boolean {
    const readByte = (fd: number) => this.#files.read(fd, Buffer.alloc(1), 0, 1, 0);
    return ifExists(() => withFile(this.#files, path, 'r', readByte)) !== 1;
  }

  #createJournal(startupState: StartupState, release: () => void): Journal {
    const files = this.#files;
    const directory = this.#directory;
    const { replay, vote } = startupState;
    const segment = replay.segments.at(-1);
    if (segment === undefined) throw new BrokenInvariantError('the log has no segments');
    const spare = new SpareDescriptor(files, directory.path);
    this.#cleanUpSnapshots(startupState);
    // The node is about to rely on the names of its files, and the latest ones may not be durable.
    for (const path of [directory.path, directory.snapshots, directory.log]) resyncDirectory(files, path);
    const current = this.#openForWriting(segment.path, segment.bytes, replay.isTorn);
    if (replay.isObsolete) this.#resetLog(current, replay.base);
    const directoryFd = files.open(directory.log, DIRECTORY_OPEN_FLAGS);
    const voteAppendFile = this.#openForWriting(directory.vote, vote.end, vote.isTorn);
    const dataDirectoryFd = files.open(directory.path, DIRECTORY_OPEN_FLAGS);
    const log = new SegmentedLog({
      files,
      spare,
      directory: directory.log,
      directoryFd,
      segments: replay.segments,
      current,
      index: replay.index,
      base: replay.base,
      last: replay.last,
      segmentBytes: this.#options.segmentBytes ?? DEFAULT_SEGMENT_BYTES,
    });
    const { clock } = this.#options;
    const fatal = (error: Error) => (this.#options.fatal ?? exitWithError)(this.#toFatalError(error));
    const { snapshot, previous } = startupState;
    return new Journal({
      log,
      snapshots: new SnapshotFiles({
        files,
        spare,
        clock,
        directory: directory.snapshots,
        latest: snapshot && { ...positionOf(snapshot.head), bytes: snapshot.bytes, hash: snapshot.hash },
        previous,
        maxStoreBytes: this.#options.maxStoreBytes,
        fatal,
        warn: this.#warn,
      }),
      voteFile: new VoteFile(files, spare, voteAppendFile, dataDirectoryFd, this.#options.voteFileBytes),
      clock,
      lastTerm: replay.lastTerm,
      voteTerm: vote.last.term,
      commit: replay.commit,
      fatal,
      release: () => {
        spare.release();
        release();
      },
    });
  }

  /** Opens a file to append after its last whole record, and cuts off a torn record. */
  #openForWriting(path: string, end: number, isTorn: boolean): AppendFile {
    const fd = this.#files.open(path, 'r+');
    if (isTorn) {
      this.#files.truncate(fd, end);
      this.#files.fsyncNow(fd);
      this.#warn(
        `${path}: a write was interrupted at byte ${end}; the torn record was never acknowledged and is dropped`,
      );
    }
    return new AppendFile(this.#files, path, fd, end);
  }

  /** Removes unfinished snapshots. Renames corrupt ones, so that they are never loaded but can still be examined. */
  #cleanUpSnapshots({ faults, unfinished }: StartupState): void {
    const files = this.#files;
    files.makeDirectory(this.#directory.snapshots); // an earlier version did not create it
    for (const file of unfinished) files.remove(file); // if this fails, the next start tries again
    for (const fault of faults) {
      const quarantinePath = `${fault.path}.damaged`;
      files.rename(fault.path, quarantinePath);
      this.#warn(
        `${fault.path} is corrupt at byte ${fault.offset}: ${fault.reason}; it is not needed, and was renamed to ${quarantinePath}`,
      );
    }
  }

  /**
   * Resets the log to the snapshot, completing an installation that a crash interrupted. Warns, since a manually
   * truncated log looks the same.
   */
  #resetLog(current: AppendFile, base: Position): void {
    this.#warn(
      `${current.path}: the log lacks entry ${base.index} of term ${base.term}, the last in the snapshot, and restarts after it; either the node crashed while it installed the snapshot, or the log was truncated`,
    );
    if (!current.append(`${encodeResetRecord(base)}\n`)) {
      const message = `${current.path}: the disk is full; free some space, then start this node again`;
      throw new DataDirectoryError('full', message, current.path);
    }
    this.#files.fsyncNow(current.fd);
  }

  #toFatalError(error: Error): Error {
    const hint =
      errorCodeOf(error) === 'ENOENT'
        ? `this node is stopping, because ${DELETED_FILES_REASON}`
        : 'this node is stopping, because the state of its disk is unknown: check the disk, then start it again';
    return new Error(`${this.#directory.path}: ${error.message}; ${hint}`, { cause: error });
  }
}

function positionOf({ index, term }: Position): Position {
  return { index, term };
}

function makeDirectory(files: FileSystem, path: string): void {
  try {
    files.makeDirectory(path);
  } catch (error) {
    const message = `${path} cannot be used as a data directory: ${describeSystemError(error as Error, path)}`;
    throw new DataDirectoryError(isNoSpace(error) ? 'full' : 'unusable', message, path);
  }
}

function emitWarning(message: string): void {
  emitEvent({ event: 'disk', level: 'warn', message });
}

function exitWithError(error: Error): void {
  emitEvent({ event: 'fatal', level: 'error', message: error.message });
  process.exit(1);
}
