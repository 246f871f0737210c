import { join } from 'node:path';
import { partitionPoint } from '../../src/collections/partition-point.ts';
import { BrokenInvariantError } from '../../src/raft/invariant-error.ts';
import type { Entry, Position } from '../../src/raft/log.ts';
import { parseJson } from '../../src/wire/json.ts';
import type { LogExtent } from '../ports/storage.ts';
import { throwCorruption } from './disk-errors.ts';
import {
  AppendFile,
  type DoneCallback,
  type FileSystem,
  ifExists,
  type SpareDescriptor,
} from './file-system.ts';
import {
  encodeEntries,
  encodeEntryLine,
  encodeRecord,
  encodeResetRecord,
  entryFromRecord,
  hasLongEntry,
  RecordReader,
} from './record.ts';

export const DEFAULT_SEGMENT_BYTES = 16_777_216;

/**
 * One file of the log. Its name is the index of the first entry that was written to it. The names are padded with
 * zeros, so they sort in the order of writing, and a missing segment shows as a gap.
 */
export interface Segment {
  readonly first: number;
  readonly path: string;
  readonly bytes: number;
}

const SEGMENT_NAME_DIGITS = String(Number.MAX_SAFE_INTEGER).length;
const SEGMENT_NAME_PATTERN = /^(\d+)\.ndjson$/;

export function segmentPath(directory: string, first: number): string {
  return join(directory, `${String(first).padStart(SEGMENT_NAME_DIGITS, '0')}.ndjson`);
}

/** The first index and the path of every segment in a directory, in order. Files with other names are ignored. */
export function listSegments(files: FileSystem, directory: string): Omit<Segment, 'bytes'>[] {
  return (ifExists(() => files.list(directory)) ?? [])
    .flatMap(name => {
      const digits = SEGMENT_NAME_PATTERN.exec(name)?.[1];
      return digits?.length === SEGMENT_NAME_DIGITS
        ? [{ first: Number(digits), path: join(directory, name) }]
        : [];
    })
    .sort((a, b) => a.first - b.first);
}

/** The open files of a log, and what they hold. */
interface SegmentedLogOptions {
  readonly files: FileSystem;
  readonly spare: SpareDescriptor;
  /** The directory of the segments, and a descriptor of it. */
  readonly directory: string;
  readonly directoryFd: number;
  /** At least one segment, in order. `current` is the open file of the last one. */
  readonly segments: readonly Segment[];
  readonly current: AppendFile;
  readonly index: LogIndex;
  readonly base: Position;
  /** The index of the last entry. */
  readonly last: number;
  /** When the current segment has this many bytes, the next entries go to a new one. */
  readonly segmentBytes: number;
}

/**
 * The Raft log on disk: a directory of segments. Only the last segment is written to. An entry that replaces others is
 * appended like any other. When the log is compacted, whole segments are removed.
 */
export class SegmentedLog {
  readonly #options: SegmentedLogOptions;
  /** The segments before the current one, oldest first. */
  #closedSegments: Segment[];
  /** The current segment: its first index, and its file. */
  #currentFirstIndex: number;
  #file: AppendFile;
  #base: Position;
  #lastIndex: number;
  /** The size that the current file had after the last entry was written. */
  #entriesEnd: number;

  constructor(options: SegmentedLogOptions) {
    this.#options = options;
    this.#closedSegments = options.segments.slice(0, -1);
    this.#currentFirstIndex = options.segments.at(-1)?.first ?? options.base.index + 1;
    this.#file = options.current;
    this.#base = options.base;
    this.#lastIndex = options.last;
    this.#entriesEnd = options.current.size;
  }

  /** The position just before the first entry. */
  get base(): Position {
    return this.#base;
  }

  /** The index of the last entry that is written. */
  get last(): number {
    return this.#lastIndex;
  }

  get extent(): LogExtent {
    const first = this.#base.index + 1;
    return { first, last: this.#lastIndex, bytes: first > this.#lastIndex ? 0 : this.#bytesFrom(first) };
  }

  /** The approximate size in bytes of the entries from `index` on. */
  #bytesFrom(index: number): number {
    const run = this.#options.index.find(index);
    if (run === undefined) return 0;
    const laterSegments = this.#closedSegments.filter(segment => segment.first >= run.segment);
    return laterSegments.reduce((sum, segment) => sum + segment.bytes, this.#file.size) - run.offset;
  }

  /** Whether every entry is durable. A commit index after the last entry need not be. */
  get isDurable(): boolean {
    return this.#file.durableBytes >= this.#entriesEnd;
  }

  /** Whether the whole file is durable, commit indexes included. */
  get isFullyDurable(): boolean {
    return this.#file.durableBytes === this.#file.size;
  }

  /** Writes entries, and then a commit index if there is one; false, with nothing written, when the disk is full. */
  append(entries: readonly Entry[], commit: number | undefined): boolean {
    const commitLine = commit === undefined ? '' : `${encodeRecord({ commit })}\n`;
    const isLong = hasLongEntry(entries);
    const text = isLong || entries.length === 0 ? '' : `${encodeEntries(entries).text}\n`;
    const chunks = isLong ? [...entries.flatMap(chunksOf), commitLine] : [`${text}${commitLine}`];
    let offset = this.#file.size;
    if (!this.#file.append(chunks)) return false;
    const isAscii = this.#file.size - offset === chunks.reduce((sum, { length }) => sum + length, 0);
    for (const entry of entries) {
      this.#options.index.add(entry.index, this.#currentFirstIndex, offset);
      offset += entry.bytes?.length ?? bytesOf(encodeEntryLine(entry), isAscii) + 1;
      if (isLong) entry.line = undefined; // free the string, which is rarely needed again and slows the GC
      this.#lastIndex = entry.index;
    }
    if (entries.length > 0) this.#entriesEnd = this.#file.size;
    return true;
  }

  /** Resets the log to a snapshot that it does not match, dropping all entries. Returns false if the disk is full. */
  resetTo(base: Position): boolean {
    if (!this.#file.append(`${encodeResetRecord(base)}\n`)) return false;
    this.#entriesEnd = this.#file.size;
    this.#options.index.clear();
    this.#base = base;
    this.#lastIndex = base.index;
    return true;
  }

  /** Makes everything durable that was written before this call. */
  sync(done: DoneCallback): void {
    this.#file.sync(error => {
      if (error !== null) this.#dropUnsynced();
      done(error);
    });
  }

  /**
   * The pages of a failed sync may never reach the disk, although later ones do. That gap would look like corruption
   * after a reboot, so the segment is cut back. None of those entries has been reported as durable.
   */
  #dropUnsynced(): void {
    try {
      this.#options.files.truncate(this.#file.fd, this.#file.durableBytes);
    } catch {
      // The disk is failing, and the error of the sync says so.
    }
  }

  /**
   * Whether to rotate to a new segment. After entries were overwritten, the next index may be below the current
   * segment's first index, and rotation waits until the log is past it. Segment names thus always increase, and each
   * segment continues the previous one, so a missing segment can be detected.
   */
  get isSegmentFull(): boolean {
    return this.#file.size >= this.#options.segmentBytes && this.#lastIndex >= this.#currentFirstIndex;
  }

  /** Starts a new segment. The current one must be fully durable. Returns false if the disk is full. */
  startSegment(done: DoneCallback): boolean {
    const { files, spare, directory, directoryFd } = this.#options;
    const first = this.#lastIndex + 1;
    const path = segmentPath(directory, first);
    const fd = spare.create(path, 'wx+');
    if (fd === undefined) return false;
    this.#closedSegments.push(this.#currentSegment());
    spare.close(this.#file.fd);
    this.#currentFirstIndex = first;
    this.#file = new AppendFile(files, path, fd, 0);
    this.#entriesEnd = 0;
    files.fsync(directoryFd, done);
    return true;
  }

  /** Reads the entries from `from` to `to`, limited to `maxBytes` but at least one. */
  read(from: number, to: number, maxBytes: number): Entry[] {
    const { files, spare, index } = this.#options;
    const batch: ReadBatch = { entries: [], bytesLeft: maxBytes };
    while (from + batch.entries.length <= to && batch.bytesLeft > 0) {
      const nextIndex = from + batch.entries.length;
      const run = index.find(nextIndex);
      if (run === undefined) throw new BrokenInvariantError(`journal: entry ${nextIndex} was never written`);
      const { path } =
        this.#closedSegments.find(({ first }) => first === run.segment) ?? this.#currentSegment();
      const isCurrent = path === this.#file.path;
      const fd = isCurrent ? this.#file.fd : spare.open(path, 'r');
      try {
        const reader = new RecordReader(files, fd, run.offset, READ_BUFFER_BYTES);
        readRun(reader, path, run.index, nextIndex, Math.min(to, run.until - 1), batch);
      } finally {
        if (!isCurrent) spare.close(fd);
      }
    }
    return batch.entries;
  }

  /** The index just before the newest whole segments that fit in `maxBytes`. The current segment is always included. */
  indexWithinBytes(maxBytes: number): number {
    let first = this.#currentFirstIndex;
    let size = this.#file.size;
    for (const segment of this.#closedSegments.toReversed()) {
      size += segment.bytes;
      if (size > maxBytes) break;
      first = segment.first;
    }
    return first - 1;
  }

  /**
   * Moves the base of the log, and removes the segments that hold only earlier entries. Entries after
   * `retainAfterIndex` always stay on disk.
   */
  compact(base: Position, retainAfterIndex: number, done: DoneCallback): void {
    const { files, index, directoryFd } = this.#options;
    if (base.index > this.#base.index) this.#base = base;
    const throughIndex = Math.min(base.index, retainAfterIndex);
    const firstIndexes = [...this.#closedSegments.map(segment => segment.first), this.#currentFirstIndex];
    const count = firstIndexes.filter((first, position) => position > 0 && first <= throughIndex + 1).length;
    if (count === 0) return;
    const first = firstIndexes[count] ?? this.#currentFirstIndex;
    if (first > this.#base.index + 1)
      throw new BrokenInvariantError(
        `the segments would start at entry ${first}, but the log base is ${this.#base.index}`,
      );
    // Remove oldest first, so that a crash leaves no gap. If a removal fails, the next compaction retries.
    const firstUnremoved = this.#closedSegments
      .slice(0, count)
      .findIndex(segment => !files.remove(segment.path));
    this.#closedSegments = this.#closedSegments.slice(firstUnremoved < 0 ? count : firstUnremoved);
    index.dropBefore(first);
    files.fsync(directoryFd, done);
  }

  /** Blocks until everything is durable. */
  syncNow(): void {
    if (!this.isFullyDurable) this.#options.files.fsyncNow(this.#file.fd);
  }

  close(): void {
    this.#options.spare.close(this.#file.fd);
    this.#options.files.close(this.#options.directoryFd);
  }

  #currentSegment(): Segment {
    return { first: this.#currentFirstIndex, path: this.#file.path, bytes: this.#file.size };
  }
}

function bytesOf(line: string, isAscii: boolean): number {
  return isAscii ? line.length : Buffer.byteLength(line);
}

/** The data to write for an entry: the bytes already encoded for followers, or else its line. */
function chunksOf(entry: Entry): (string | Uint8Array)[] {
  return entry.bytes === undefined ? [encodeEntryLine(entry), '\n'] : [entry.bytes];
}

/** The distance in bytes between two points of the sparse index, which bounds the scan for an entry. */
const INDEX_INTERVAL_BYTES = 65_536;
/** Twice the index interval, so that one read usually reaches the next index point. */
const READ_BUFFER_BYTES = 131_072;

/** Entries that are being read, and the bytes that may still be added. */
interface ReadBatch {
  readonly entries: Entry[];
  bytesLeft: number;
}

/** Reads the entries `from` to `to` of a run that starts at `index`, until the batch is full. */
function readRun(
  reader: RecordReader,
  path: string,
  index: number,
  from: number,
  to: number,
  batch: ReadBatch,
): void {
  for (let nextIndex = index; nextIndex <= to;) {
    if (!reader.next())
      throwCorruption(path, reader.offset, `unexpected end of file before entry ${nextIndex}`);
    if (!reader.isArray) continue;
    const expected = nextIndex;
    nextIndex += 1;
    if (expected < from) continue;
    const entry = reader.isValid ? entryFromRecord(parseJson(reader.json), reader.size) : undefined;
    if (entry?.index !== expected)
      throwCorruption(path, reader.offset, `expected the record of entry ${expected}`);
    entry.line = reader.line;
    batch.bytesLeft -= reader.size + 1;
    if (batch.bytesLeft < 0 && batch.entries.length > 0) return;
    batch.entries.push(entry);
  }
}

/** Where an entry is on disk. */
interface IndexPoint {
  readonly index: number;
  /** The first index of its segment, which names the segment. */
  readonly segment: number;
  readonly offset: number;
  /**
   * Whether the preceding entry is not adjacent on disk: it is in another segment, or overwritten entries lie between.
   */
  readonly isDiscontinuity: boolean;
}

/** Consecutive entries in one segment, from `index` (at byte `offset`) up to but excluding `until`. */
interface EntryRun {
  readonly segment: number;
  readonly offset: number;
  readonly index: number;
  readonly until: number;
}

/**
 * A sparse index from entry index to file offset, with one point per `INDEX_INTERVAL_BYTES`. A point per entry would
 * take more memory than small entries themselves.
 */
export class LogIndex {
  #points: IndexPoint[] = [];
  #lastIndex = 0;

  /** Adds an entry that was written. It replaces the entry of the same index and all after it. */
  add(index: number, segment: number, offset: number): void {
    const latest = this.#points.at(-1);
    const isDiscontinuity = latest === undefined || index <= this.#lastIndex || segment !== latest.segment;
    this.#lastIndex = index;
    if (!isDiscontinuity && offset - latest.offset < INDEX_INTERVAL_BYTES) return;
    while ((this.#points.at(-1)?.index ?? 0) >= index) this.#points.pop();
    this.#points.push({ index, segment, offset, isDiscontinuity });
  }

  /** The run that holds an entry, starting at the last point at or before it; undefined if there is no such point. */
  find(index: number): EntryRun | undefined {
    let next = partitionPoint(0, this.#points.length, at => (this.#points[at] as IndexPoint).index <= index);
    const point = this.#points[next - 1];
    if (point === undefined) return undefined;
    while (next < this.#points.length && this.#points[next]?.isDiscontinuity === false) next += 1;
    const until = this.#points[next]?.index ?? Number.POSITIVE_INFINITY;
    return { segment: point.segment, offset: point.offset, index: point.index, until };
  }

  clear(): void {
    this.#points = [];
    this.#lastIndex = 0;
  }

  dropBefore(segment: number): void {
    this.#points = this.#points.filter(point => point.segment >= segment);
  }
}
