import { join } from 'node:path';
import { ImageReader } from '../state/image.ts';
import type { Store } from '../state/store.ts';
import { type Clock, TIME_SLICE } from '../ports/clock.ts';
import type {
  SnapshotExtent,
  SnapshotHead,
  SnapshotPiece,
  Snapshots,
  SnapshotText,
} from '../ports/storage.ts';
import type { Position } from '../raft/log.ts';
import { codeOf, isNoSpace } from './disk-errors.ts';
import {
  AppendFile,
  DIRECTORY,
  FILE_MODE,
  type FileSystem,
  removeIfThere,
  type SpareDescriptor,
} from './file-system.ts';
import { RecordReader } from './record.ts';
import { type LoadedSnapshot, SnapshotReader, SnapshotSource } from './snapshot-format.ts';

/** Milliseconds until a file that another program has open is renamed again. */
const RENAME_INTERVAL = 100;

interface SnapshotFilesParts {
  /** The most characters of history that are loaded from a leader's snapshot; all by default. */
  readonly maxHistoryCharacters?: number | undefined;
  readonly files: FileSystem;
  readonly spare: SpareDescriptor;
  readonly clock: Clock;
  readonly directory: string;
  /** The newest snapshot, and the one before it, which is kept in case the newest gets damaged. */
  readonly latest: SnapshotExtent | undefined;
  readonly previous: Position | undefined;
  readonly fatal: (error: Error) => void;
  readonly warn: (message: string) => void;
}

/**
 * The snapshot files of a node: writes them, receives them from a leader, sends them in pieces, and removes old ones.
 * `snapshot-format.ts` has their format.
 *
 * The newest two are kept, and the log back to the older one, so a node can start even if the newest is damaged. A
 * snapshot is written to a temporary file, which is renamed when all of it is durable.
 */
export class SnapshotFiles implements Snapshots<Store> {
  readonly #parts: SnapshotFilesParts;
  /** Size and hash of each snapshot that this process has written, received or read whole. */
  readonly #known = new Map<string, SnapshotExtent>();
  #latest: SnapshotExtent | undefined;
  #previous: Position | undefined;
  #keepsLogFrom: number;
  #writer: SnapshotWriter | undefined;
  #incoming: IncomingSnapshot | undefined;
  #isClosed = false;
  /** The number of running writes and syncs. `#onIdle` is called when none is left. */
  #running = 0;
  #onIdle: (() => void) | undefined;

  constructor(parts: SnapshotFilesParts) {
    this.#parts = parts;
    this.#latest = parts.latest;
    this.#previous = parts.previous;
    this.#keepsLogFrom = parts.previous?.index ?? 0;
    if (parts.latest !== undefined) this.#known.set(this.#path(parts.latest), parts.latest);
  }

  get latest(): SnapshotExtent | undefined {
    return this.#latest;
  }

  get keepsLogFrom(): number {
    return this.#keepsLogFrom;
  }

  #path(position: Position): string {
    return snapshotPath(this.#parts.directory, position);
  }

  textOf(head: SnapshotHead, records: Iterator<unknown>): SnapshotText {
    return new SnapshotSource(head, records);
  }

  write(
    head: SnapshotHead,
    records: Iterator<unknown>,
    done: (written: SnapshotExtent | undefined) => void,
    isServing: () => boolean = () => false,
  ): void {
    const { files, clock, warn } = this.#parts;
    const file = this.#create(`${this.#path(head)}.tmp`);
    if (file === undefined) {
      warn(`there is no room on the disk for a snapshot of entry ${head.index}; the log goes on growing`);
      clock.soon(() => done(undefined));
      return;
    }
    const source = new SnapshotSource(head, records);
    this.#running += 1;
    this.#writer = new SnapshotWriter(file, source, { clock, isServing }, (error, written) => {
      this.#writer = undefined;
      this.#parts.spare.close(file.fd);
      this.#ended();
      if (error !== null) this.#parts.fatal(error);
      else if (written === 'whole' && source.hash !== undefined && !this.#isClosed) {
        const extent = { index: head.index, term: head.term, bytes: file.size, hash: source.hash };
        this.#rename(file.path, extent, () => done(extent));
      } else {
        removeIfThere(files, file.path);
        if (written === 'no room')
          warn(`there is no room on the disk for a snapshot of entry ${head.index}; the log goes on growing`);
        done(undefined);
      }
    });
  }

  cancelWrite(): void {
    this.#writer?.cancel();
  }

  /** Creates a file; undefined when the disk is full. */
  #create(path: string): AppendFile | undefined {
    const { files, spare } = this.#parts;
    try {
      return new AppendFile(files, path, spare.open(path, 'w', FILE_MODE), 0);
    } catch (error) {
      if (isNoSpace(error)) return undefined;
      throw error;
    }
  }

  /** Renames a durable file to its final name. `done` is called when the name is durable, and not before. */
  #rename(temporary: string, extent: SnapshotExtent, done: () => void): void {
    const { files, spare, directory, clock, fatal } = this.#parts;
    this.#running += 1;
    try {
      if (!files.tryRename(temporary, this.#path(extent))) {
        // A virus scanner may need long for a large file. The node goes on meanwhile.
        clock.after(RENAME_INTERVAL, () => {
          if (!this.#isClosed) this.#rename(temporary, extent, done);
          this.#ended();
        });
        return;
      }
      const fd = spare.open(directory, DIRECTORY);
      files.fsync(fd, error => {
        spare.close(fd);
        this.#ended();
        if (error !== null) {
          fatal(error);
          return;
        }
        this.#known.set(this.#path(extent), extent);
        if (!this.#isClosed) done();
      });
    } catch (error) {
      this.#ended();
      fatal(error as Error);
    }
  }

  promote(extent: SnapshotExtent, isOwn: boolean): void {
    const isAgain = extent.index === this.#latest?.index;
    if (!isOwn) this.#previous = undefined;
    else if (!isAgain) this.#previous = this.#latest;
    this.#keepsLogFrom = isOwn ? (this.#previous?.index ?? 0) : extent.index;
    this.#latest = extent;
  }

  prune(needed: readonly Position[]): void {
    const { files, directory } = this.#parts;
    const keep = [this.#latest, this.#previous, ...needed].map(position => position && this.#path(position));
    for (const { path, index } of listSnapshots(files, directory).snapshots) {
      if (keep.includes(path) || index > (this.#latest?.index ?? 0)) continue;
      if (files.remove(path)) this.#known.delete(path);
    }
  }

  piece(position: Position, offset: number, most: number): SnapshotPiece | undefined {
    const { files, spare } = this.#parts;
    const path = this.#path(position);
    const known = this.#known.get(path);
    if (known === undefined) return undefined;
    const lines: string[] = [];
    const fd = spare.open(path, 'r');
    try {
      const reader = new RecordReader(files, fd, offset, most + 65_536);
      let isSound = offset <= known.bytes;
      let size = 0;
      while (isSound && size < most && offset + size < known.bytes) {
        isSound = reader.next() && reader.isSound;
        if (!isSound) break;
        lines.push(reader.line);
        size += reader.size + 1;
      }
      if (isSound) return { lines, end: offset + size, bytes: known.bytes, hash: known.hash };
    } finally {
      spare.close(fd);
    }
    this.#parts.warn(
      `${path} is damaged after byte ${offset}: it is not sent to other nodes, and a new one is made`,
    );
    this.#known.delete(path);
    return undefined;
  }

  receive(position: Position, hash: string): IncomingSnapshot | undefined {
    this.discard();
    const path = `${this.#path(position)}.incoming.tmp`;
    const file = this.#create(path);
    if (file === undefined) return undefined;
    const image = new ImageReader(this.#parts.maxHistoryCharacters);
    this.#incoming = new IncomingSnapshot(file, position, hash, image, done => this.#syncAhead(file, done));
    return this.#incoming;
  }

  /** Syncs the part of a snapshot that has arrived, so that little is left to do after its last piece. */
  #syncAhead(file: AppendFile, done: () => void): void {
    this.#running += 1;
    file.sync(error => {
      this.#ended();
      // A snapshot that was discarded meanwhile has a closed file.
      if (error !== null && this.#incoming?.file === file) this.#parts.fatal(error);
      else done();
    });
  }

  save(incoming: IncomingSnapshot, done: (extent: SnapshotExtent) => void): void {
    const { spare, fatal } = this.#parts;
    const { file, position, hash } = incoming;
    this.#running += 1;
    file.sync(error => {
      spare.close(file.fd);
      this.#ended();
      this.#incoming = undefined;
      if (error !== null) fatal(error);
      else if (!this.#isClosed) {
        const extent = { ...position, bytes: file.size, hash };
        this.#rename(file.path, extent, () => done(extent));
      }
    });
    incoming.isSaving = true;
  }

  discard(): void {
    const incoming = this.#incoming;
    if (incoming === undefined || incoming.isSaving) return;
    this.#incoming = undefined;
    this.#parts.spare.close(incoming.file.fd);
    removeIfThere(this.#parts.files, incoming.file.path);
  }

  #ended(): void {
    this.#running -= 1;
    if (this.#running === 0) this.#onIdle?.();
  }

  /** Cancels unfinished snapshots, and resolves when no write and no sync is left. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.cancelWrite();
    this.discard();
    if (this.#running === 0) return;
    await new Promise<void>(resolve => {
      this.#onIdle = resolve;
    });
  }
}

/**
 * While requests are served, a slice takes this many milliseconds, and the pause behind it this many times as long as the
 * slice. So requests take at most about half as long again.
 */
const SHORT_SLICE = 1;
const PAUSES = 2;
/** Characters of one write, and the number of lines after which the clock is read again. */
const BLOCK = 65_536;
const CLOCK_LINES = 16;
/** Bytes after which the file is synced, so that a sync of the log never waits for much of this file. */
const SYNC_BYTES = 2_097_152;

/** How writing a snapshot ended: `whole` when all of it is durable. */
type Written = 'whole' | 'no room' | 'cancelled';

/** Writes a snapshot to its file in short slices, and syncs it. */
class SnapshotWriter {
  readonly #file: AppendFile;
  readonly #source: SnapshotSource;
  readonly #clock: Clock;
  readonly #isServing: () => boolean;
  readonly #done: (error: Error | null, written: Written) => void;
  #isCancelled = false;

  constructor(
    file: AppendFile,
    source: SnapshotSource,
    { clock, isServing }: { readonly clock: Clock; readonly isServing: () => boolean },
    done: (error: Error | null, written: Written) => void,
  ) {
    this.#file = file;
    this.#source = source;
    this.#clock = clock;
    this.#isServing = isServing;
    this.#done = done;
    clock.soon(() => this.#slice());
  }

  /** Stops writing. `done` is still called, in a later turn of the event loop. */
  cancel(): void {
    this.#isCancelled = true;
  }

  #slice(): void {
    if (this.#isCancelled) {
      this.#done(null, 'cancelled');
      return;
    }
    const began = this.#clock.now();
    const isServing = this.#isServing();
    try {
      const isAllWritten = this.#write(began + (isServing ? SHORT_SLICE : TIME_SLICE));
      if (isAllWritten === undefined) this.#done(null, 'no room');
      else if (isAllWritten) this.#sync(() => this.#done(null, 'whole'));
      else if (this.#file.size - this.#file.durable >= SYNC_BYTES) this.#sync(() => this.#slice());
      // After a timer, all that has arrived comes first, and so do the replies of this turn.
      else this.#clock.after(isServing ? PAUSES * (this.#clock.now() - began) : 0, () => this.#slice());
    } catch (error) {
      this.#done(error as Error, 'cancelled');
    }
  }

  /** Writes one slice. True when the snapshot is complete, undefined when the disk is full. */
  #write(end: number): boolean | undefined {
    for (;;) {
      let lines = 0;
      let isTimeUp = false;
      const text = this.#source.read(characters => {
        lines += 1;
        if (lines % CLOCK_LINES === 0) isTimeUp = this.#clock.now() >= end;
        return isTimeUp || characters >= BLOCK;
      });
      if (text !== '' && !this.#file.append(text)) return undefined;
      if (this.#source.hash !== undefined) return true;
      // A block of large values has few lines, and takes long as well.
      if (isTimeUp || this.#clock.now() >= end) return false;
    }
  }

  #sync(then: () => void): void {
    this.#file.sync(error => {
      if (error !== null) this.#done(error, 'cancelled');
      else then();
    });
  }
}

/**
 * A snapshot that is being received from a leader. Each piece is checked, written to a file and added to a new state as
 * it arrives, so that little is left to do after the last piece.
 */
class IncomingSnapshot {
  readonly file: AppendFile;
  readonly position: Position;
  /** The SHA-256 that identifies its file. */
  readonly hash: string;
  /** Whether the snapshot is complete and is being made durable. It can then no longer be discarded. */
  isSaving = false;
  readonly #reader: SnapshotReader<Store>;
  readonly #syncAhead: (done: () => void) => void;
  #isSyncing = false;

  constructor(
    file: AppendFile,
    position: Position,
    hash: string,
    image: ImageReader,
    syncAhead: (done: () => void) => void,
  ) {
    this.#reader = new SnapshotReader(image, { isExact: false });
    this.file = file;
    this.position = position;
    this.hash = hash;
    this.#syncAhead = syncAhead;
  }

  /** Bytes received. The next piece must begin at this offset. */
  get size(): number {
    return this.file.size;
  }

  /** The snapshot, once its last piece has arrived. */
  get loaded(): LoadedSnapshot | undefined {
    return this.#reader.loaded;
  }

  /** Appends the next lines; false when the disk is full. Throws when they do not belong to this snapshot. */
  append(lines: readonly string[]): boolean {
    if (lines.length === 0) return true;
    const text = Buffer.from([...lines, ''].join('\n'));
    this.#reader.add(text);
    const { loaded } = this.#reader;
    if (loaded !== undefined) {
      const { head, hash } = loaded;
      const { index, term } = this.position;
      if (head.index !== index || head.term !== term || hash !== this.hash)
        throw new Error(
          `it is the snapshot of entry ${head.index} of term ${head.term}, not the one announced`,
        );
    }
    if (!this.file.append(text)) return false;
    if (!this.#isSyncing && this.file.size - this.file.durable >= SYNC_BYTES) {
      this.#isSyncing = true;
      this.#syncAhead(() => {
        this.#isSyncing = false;
      });
    }
    return true;
  }
}

/** A snapshot file, and the position in its name. */
export interface NamedSnapshot extends Position {
  readonly path: string;
}

const NAME = /^(\d{1,16})-(\d{1,16})\.ndjson$/;

export function snapshotPath(directory: string, { index, term }: Position): string {
  return join(directory, `${index}-${term}.ndjson`);
}

/** The snapshots in a directory, newest first, and the files that were still being written when a process ended. */
export function listSnapshots(
  files: FileSystem,
  directory: string,
): { readonly snapshots: readonly NamedSnapshot[]; readonly unfinished: readonly string[] } {
  let names: string[] = [];
  try {
    names = files.list(directory);
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') throw error;
  }
  const snapshots = names.flatMap(name => {
    const [, index, term] = NAME.exec(name) ?? [];
    if (index === undefined || term === undefined) return [];
    return [{ index: Number(index), term: Number(term), path: join(directory, name) }];
  });
  return {
    snapshots: snapshots.sort((a, b) => b.index - a.index || b.term - a.term),
    unfinished: names.filter(name => name.endsWith('.tmp')).map(name => join(directory, name)),
  };
}
