import { join } from 'node:path';
import type { Clock, TimeSlice } from '../../src/ports/clock.ts';
import type { Position } from '../../src/raft/log.ts';
import type {
  SnapshotChunk,
  SnapshotHeader,
  SnapshotInfo,
  SnapshotPacing,
  SnapshotStorage,
  SnapshotStream,
} from '../ports/storage.ts';
import { ImageSizer } from '../state/image.ts';
import type { Store } from '../state/store.ts';
import type { Work } from '../state/work.ts';
import {
  AppendFile,
  DIRECTORY_OPEN_FLAGS,
  type FileSystem,
  ifExists,
  removeIfExists,
  type SpareDescriptor,
} from './file-system.ts';
import { RecordReader } from './record.ts';
import { loadInSteps, SnapshotReader, SnapshotSource } from './snapshot-format.ts';

/** The delay before retrying to rename a file that another program has open. */
const RENAME_RETRY_MS = 100;

interface SnapshotFilesOptions {
  /** A snapshot's oldest revisions are dropped on loading if the store would exceed this size; unlimited by default. */
  readonly maxStoreBytes?: number | undefined;
  readonly files: FileSystem;
  readonly spare: SpareDescriptor;
  readonly clock: Clock;
  readonly directory: string;
  /** The newest snapshot, and the previous one as a fallback. */
  readonly latest: SnapshotInfo | undefined;
  readonly previous: Position | undefined;
  readonly fatal: (error: Error) => void;
  readonly warn: (message: string) => void;
}

/**
 * The snapshot files of a node: writes them, receives them from a leader, sends them in chunks, and removes old ones.
 * `snapshot-format.ts` has their format.
 *
 * The two newest snapshots are kept, with the log since the older one, so a node can start even if the newest is
 * corrupt. A snapshot is written to a temporary file, which is renamed once it is fully durable.
 */
export class SnapshotFiles implements SnapshotStorage<Store> {
  readonly #options: SnapshotFilesOptions;
  /** Size and hash of each snapshot that this process has written, received or read whole. */
  readonly #infoByPath = new Map<string, SnapshotInfo>();
  #latest: SnapshotInfo | undefined;
  #previous: Position | undefined;
  #logRetentionIndex: number;
  #writer: SnapshotWriter | undefined;
  #incoming: IncomingSnapshot | undefined;
  #isClosed = false;
  /** The number of running writes and syncs. `#onIdle` is called when none is left. */
  #pendingOperations = 0;
  #onIdle: (() => void) | undefined;

  constructor(options: SnapshotFilesOptions) {
    this.#options = options;
    this.#latest = options.latest;
    this.#previous = options.previous;
    this.#logRetentionIndex = options.previous?.index ?? 0;
    if (options.latest !== undefined) this.#infoByPath.set(this.#path(options.latest), options.latest);
  }

  get latest(): SnapshotInfo | undefined {
    return this.#latest;
  }

  get logRetentionIndex(): number {
    return this.#logRetentionIndex;
  }

  #path(position: Position): string {
    return snapshotPath(this.#options.directory, position);
  }

  openStream(header: SnapshotHeader, records: Iterator<unknown>): SnapshotStream {
    return new SnapshotSource(header, records);
  }

  write(
    header: SnapshotHeader,
    records: Iterator<unknown>,
    done: (result: SnapshotInfo | undefined) => void,
    pacing: SnapshotPacing = UNPACED,
  ): void {
    const { files, clock, warn } = this.#options;
    const file = this.#createFile(`${this.#path(header)}.tmp`);
    const noSpaceMessage = `no space on disk for a snapshot of entry ${header.index}; the log keeps growing`;
    if (file === undefined) {
      warn(noSpaceMessage);
      clock.soon(() => done(undefined));
      return;
    }
    const source = new SnapshotSource(header, records);
    this.#pendingOperations += 1;
    this.#writer = new SnapshotWriter(file, source, { clock, pacing }, (error, result) => {
      this.#writer = undefined;
      this.#options.spare.close(file.fd);
      this.#onOperationDone();
      if (error !== null) this.#options.fatal(error);
      else if (result === 'complete' && source.hash !== undefined && !this.#isClosed) {
        const snapshotInfo = { index: header.index, term: header.term, bytes: file.size, hash: source.hash };
        this.#rename(file.path, snapshotInfo, () => done(snapshotInfo));
      } else {
        removeIfExists(files, file.path);
        if (result === 'disk-full') warn(noSpaceMessage);
        done(undefined);
      }
    });
  }

  cancelWrite(): void {
    this.#writer?.cancel();
  }

  /** Creates a file; undefined when the disk is full. */
  #createFile(path: string): AppendFile | undefined {
    const fd = this.#options.spare.create(path, 'w');
    return fd === undefined ? undefined : new AppendFile(this.#options.files, path, fd, 0);
  }

  /** Renames a durable file to its final name. `done` is called when the name is durable, and not before. */
  #rename(temporary: string, snapshotInfo: SnapshotInfo, done: () => void): void {
    const { files, spare, directory, clock, fatal } = this.#options;
    this.#pendingOperations += 1;
    try {
      if (!files.tryRename(temporary, this.#path(snapshotInfo))) {
        // A virus scanner may hold a large file for a long time, so retry on a timer instead of blocking.
        clock.after(RENAME_RETRY_MS, () => {
          if (!this.#isClosed) this.#rename(temporary, snapshotInfo, done);
          this.#onOperationDone();
        });
        return;
      }
      const fd = spare.open(directory, DIRECTORY_OPEN_FLAGS);
      files.fsync(fd, error => {
        spare.close(fd);
        this.#onOperationDone();
        if (error !== null) {
          fatal(error);
          return;
        }
        this.#infoByPath.set(this.#path(snapshotInfo), snapshotInfo);
        if (!this.#isClosed) done();
      });
    } catch (error) {
      this.#onOperationDone();
      fatal(error as Error);
    }
  }

  promote(snapshotInfo: SnapshotInfo, isLocal: boolean): void {
    const isSameIndex = snapshotInfo.index === this.#latest?.index;
    if (!isLocal) this.#previous = undefined;
    else if (!isSameIndex) this.#previous = this.#latest;
    this.#logRetentionIndex = isLocal ? (this.#previous?.index ?? 0) : snapshotInfo.index;
    this.#latest = snapshotInfo;
  }

  prune(needed: readonly Position[]): void {
    const { files, directory } = this.#options;
    const keptPaths = [this.#latest, this.#previous, ...needed].map(
      position => position && this.#path(position),
    );
    for (const { path, index } of listSnapshots(files, directory).snapshots) {
      if (keptPaths.includes(path) || index > (this.#latest?.index ?? 0)) continue;
      if (files.remove(path)) this.#infoByPath.delete(path);
    }
  }

  readChunk(position: Position, offset: number, maxBytes: number): SnapshotChunk | undefined {
    const { files, spare } = this.#options;
    const path = this.#path(position);
    const info = this.#infoByPath.get(path);
    if (info === undefined) return undefined;
    const lines: string[] = [];
    const fd = spare.open(path, 'r');
    try {
      const reader = new RecordReader(files, fd, offset, maxBytes + 65_536);
      let isValid = offset <= info.bytes;
      let size = 0;
      while (isValid && size < maxBytes && offset + size < info.bytes) {
        isValid = reader.next() && reader.isValid;
        if (!isValid) break;
        lines.push(reader.line);
        size += reader.size + 1;
      }
      if (isValid) return { lines, end: offset + size, bytes: info.bytes, hash: info.hash };
    } finally {
      spare.close(fd);
    }
    this.#options.warn(
      `${path} is corrupt after byte ${offset}: it will not be sent to other nodes, and a new snapshot will replace it`,
    );
    this.#infoByPath.delete(path);
    return undefined;
  }

  receive(position: Position, hash: string): IncomingSnapshot | undefined {
    this.discard();
    const path = `${this.#path(position)}.incoming.tmp`;
    const file = this.#createFile(path);
    if (file === undefined) return undefined;
    this.#incoming = new IncomingSnapshot(file, position, hash, done => this.#syncReceivedChunks(file, done));
    return this.#incoming;
  }

  /** Syncs the chunks received so far, so that the final sync is short. */
  #syncReceivedChunks(file: AppendFile, done: () => void): void {
    this.#pendingOperations += 1;
    file.sync(error => {
      this.#onOperationDone();
      // Ignore the error if the snapshot was discarded meanwhile, which closed its file.
      if (error !== null && this.#incoming?.file === file) this.#options.fatal(error);
      else done();
    });
  }

  save(incoming: IncomingSnapshot, done: (snapshotInfo: SnapshotInfo) => void): void {
    const { spare, fatal } = this.#options;
    const { file, position, hash } = incoming;
    this.#pendingOperations += 1;
    file.sync(error => {
      spare.close(file.fd);
      this.#onOperationDone();
      this.#incoming = undefined;
      if (error !== null) fatal(error);
      else if (!this.#isClosed) {
        const snapshotInfo = { ...position, bytes: file.size, hash };
        this.#rename(file.path, snapshotInfo, () => done(snapshotInfo));
      }
    });
    incoming.isSaving = true;
  }

  *load(position: Position): Work<Store | undefined> {
    const { files, spare, maxStoreBytes, fatal } = this.#options;
    const path = this.#path(position);
    const fd = spare.open(path, 'r');
    try {
      const file = yield* loadInSteps(files, fd, path, false, maxStoreBytes);
      if ('loaded' in file) return file.loaded.state;
      fatal(new Error(`${path}, which the leader has just sent, is corrupt: ${file.fault.reason}`));
    } catch (error) {
      fatal(error as Error);
    } finally {
      spare.close(fd);
    }
    return undefined;
  }

  discard(): void {
    const incoming = this.#incoming;
    if (incoming === undefined || incoming.isSaving) return;
    this.#incoming = undefined;
    this.#options.spare.close(incoming.file.fd);
    removeIfExists(this.#options.files, incoming.file.path);
  }

  #onOperationDone(): void {
    this.#pendingOperations -= 1;
    if (this.#pendingOperations === 0) this.#onIdle?.();
  }

  /** Cancels unfinished snapshots, and resolves when no write and no sync is left. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.cancelWrite();
    this.discard();
    if (this.#pendingOperations === 0) return;
    await new Promise<void>(resolve => {
      this.#onIdle = resolve;
    });
  }
}

const UNPACED: SnapshotPacing = { startSlice: () => ({ isOver: () => false }), pauseAfter: () => 0 };
const WRITE_BLOCK_BYTES = 65_536;
const LINES_PER_DEADLINE_CHECK = 16;
/** Sync after this many bytes, so that a log fsync never waits behind a large amount of unsynced snapshot data. */
const SYNC_INTERVAL_BYTES = 2_097_152;

/** The outcome of writing a snapshot. A `complete` one is also durable. */
type WriteStatus = 'complete' | 'disk-full' | 'cancelled';

/** Writes a snapshot to its file in short slices, and syncs it. */
class SnapshotWriter {
  readonly #file: AppendFile;
  readonly #source: SnapshotSource;
  readonly #clock: Clock;
  readonly #pacing: SnapshotPacing;
  readonly #done: (error: Error | null, result: WriteStatus) => void;
  #isCancelled = false;

  constructor(
    file: AppendFile,
    source: SnapshotSource,
    { clock, pacing }: { readonly clock: Clock; readonly pacing: SnapshotPacing },
    done: (error: Error | null, result: WriteStatus) => void,
  ) {
    this.#file = file;
    this.#source = source;
    this.#clock = clock;
    this.#pacing = pacing;
    this.#done = done;
    clock.soon(() => this.#runSlice());
  }

  /** Stops writing. `done` is still called, in a later event-loop iteration. */
  cancel(): void {
    this.#isCancelled = true;
  }

  #runSlice(): void {
    if (this.#isCancelled) {
      this.#done(null, 'cancelled');
      return;
    }
    const startedAt = this.#clock.now();
    try {
      const status = this.#writeSlice(this.#pacing.startSlice());
      if (status === 'disk-full') this.#done(null, status);
      else if (status === 'complete') this.#sync(() => this.#done(null, status));
      else if (this.#file.size - this.#file.durableBytes >= SYNC_INTERVAL_BYTES)
        this.#sync(() => this.#runSlice());
      // Continue from a timer, so that pending I/O and this event-loop iteration's replies are handled first.
      else this.#clock.after(this.#pacing.pauseAfter(this.#clock.now() - startedAt), () => this.#runSlice());
    } catch (error) {
      this.#done(error as Error, 'cancelled');
    }
  }

  #writeSlice(slice: TimeSlice): 'complete' | 'unfinished' | 'disk-full' {
    for (;;) {
      let lines = 0;
      let isTimeUp = false;
      const block = this.#source.readBytes(bytes => {
        lines += 1;
        if (lines % LINES_PER_DEADLINE_CHECK === 0) isTimeUp = slice.isOver();
        return isTimeUp || bytes >= WRITE_BLOCK_BYTES;
      });
      if (!this.#file.append(block)) return 'disk-full';
      if (this.#source.hash !== undefined) return 'complete';
      // Check the clock here too, since a block of large values is slow despite having few lines.
      if (isTimeUp || slice.isOver()) return 'unfinished';
    }
  }

  #sync(onSynced: () => void): void {
    this.#file.sync(error => {
      if (error !== null) this.#done(error, 'cancelled');
      else onSynced();
    });
  }
}

/**
 * A snapshot that is being received from a leader. Each chunk is checked and written to a file as it arrives. The state
 * is built only later, from that file, since the heap may not hold it beside the old one.
 */
class IncomingSnapshot {
  readonly file: AppendFile;
  readonly position: Position;
  /** The SHA-256 that identifies its file. */
  readonly hash: string;
  /** Whether the snapshot is complete and is being made durable. It can then no longer be discarded. */
  isSaving = false;
  readonly #sizer = new ImageSizer();
  readonly #reader = new SnapshotReader(this.#sizer, { verifiesEachLine: false });
  readonly #syncReceivedChunks: (done: () => void) => void;
  #isSyncing = false;

  constructor(
    file: AppendFile,
    position: Position,
    hash: string,
    syncReceivedChunks: (done: () => void) => void,
  ) {
    this.file = file;
    this.position = position;
    this.hash = hash;
    this.#syncReceivedChunks = syncReceivedChunks;
  }

  /** Bytes received. The next chunk must start at this offset. */
  get size(): number {
    return this.file.size;
  }

  get stateBytes(): number {
    return this.#sizer.bytes;
  }

  get header(): SnapshotHeader | undefined {
    return this.#reader.loaded?.head;
  }

  /** Appends the next lines; false when the disk is full. Throws when they do not belong to this snapshot. */
  append(lines: readonly string[]): boolean {
    if (lines.length === 0) return true;
    const text = Buffer.from([...lines, ''].join('\n'));
    this.#reader.add(text);
    const { loaded } = this.#reader;
    if (loaded !== undefined) {
      const { head: header, hash } = loaded;
      const { index, term } = this.position;
      if (header.index !== index || header.term !== term || hash !== this.hash)
        throw new Error(
          `it is the snapshot of entry ${header.index} of term ${header.term}, not the one announced`,
        );
    }
    if (!this.file.append(text)) return false;
    if (!this.#isSyncing && this.file.size - this.file.durableBytes >= SYNC_INTERVAL_BYTES) {
      this.#isSyncing = true;
      this.#syncReceivedChunks(() => {
        this.#isSyncing = false;
      });
    }
    return true;
  }
}

export interface NamedSnapshot extends Position {
  readonly path: string;
}

const SNAPSHOT_NAME_PATTERN = /^(\d{1,16})-(\d{1,16})\.ndjson$/;

export function snapshotPath(directory: string, { index, term }: Position): string {
  return join(directory, `${index}-${term}.ndjson`);
}

/** The snapshots in a directory, newest first, and the temporary files left by a crash. */
export function listSnapshots(
  files: FileSystem,
  directory: string,
): { readonly snapshots: readonly NamedSnapshot[]; readonly unfinished: readonly string[] } {
  const names = ifExists(() => files.list(directory)) ?? [];
  const snapshots = names.flatMap(name => {
    const [, index, term] = SNAPSHOT_NAME_PATTERN.exec(name) ?? [];
    if (index === undefined || term === undefined) return [];
    return [{ index: Number(index), term: Number(term), path: join(directory, name) }];
  });
  return {
    snapshots: snapshots.sort((a, b) => b.index - a.index || b.term - a.term),
    unfinished: names.filter(name => name.endsWith('.tmp')).map(name => join(directory, name)),
  };
}
