import type { Entry, Position } from '../../src/raft/log.ts';
import { parseJson } from '../../src/wire/json.ts';
import { bytesOfLine } from '../memory/off-heap-text.ts';
import { DECODED_TO_ENCODED_RATIO } from '../memory/sizes.ts';
import type { Heap } from '../ports/memory.ts';
import { describeUnknownCommand, MAX_FEATURE_LEVEL, requiredFeatureLevel } from '../state/command-levels.ts';
import type { DataDirectory } from './data-directory.ts';
import { DataDirectoryError, throwCorruption } from './disk-errors.ts';
import { EncodedEntry } from './encoded-entry.ts';
import { type FileSystem, ifExists, withFile } from './file-system.ts';
import { readVoteFile, type SavedVote } from './journal.ts';
import { commitFromRecord, entryFromRecord, RecordReader, readRecords, resetFromRecord } from './record.ts';
import { LogIndex, listSegments, type Segment, segmentPath } from './segmented-log.ts';
import { listSnapshots, type NamedSnapshot } from './snapshot-files.ts';
import {
  type LoadedSnapshot,
  loadSnapshot,
  type SnapshotFault,
  type SnapshotLoadResult,
} from './snapshot-format.ts';

/** The state that a node starts from: the newest good snapshot, the log after it, and the vote. */
export interface StartupState extends RecoveredLog {
  readonly vote: SavedVote;
}

/** The part of a `StartupState` that does not depend on the vote. */
export interface RecoveredLog {
  readonly snapshot: (LoadedSnapshot & { readonly bytes: number }) | undefined;
  readonly replay: LogReplay;
  /** The previous snapshot, kept as a fallback if the newest gets corrupted. */
  readonly previous: Position | undefined;
  /** Newer snapshots that are corrupt, and that the node can start without. */
  readonly faults: readonly (SnapshotFault & NamedSnapshot)[];
  /** Snapshot files that were still being written when the process exited. */
  readonly unfinished: readonly string[];
}

const LOG_START: Position = { index: 0, term: 0 };

/**
 * Reads and checks everything that a node starts from, and changes nothing. Throws a `DataDirectoryError` if the node
 * must not start. The vote is read last, so that it is never older than the entries even if the node is running.
 */
export function readStartupState(
  files: FileSystem,
  directory: DataDirectory,
  options: ReplayOptions = {},
): StartupState {
  const start = recoverLog(files, directory, options);
  return { ...start, vote: readVote(files, directory, start.replay.lastTerm) };
}

/** Reads the last vote. Throws if the file is missing or corrupt, or if its term is below `lastTerm`. */
export function readVote(files: FileSystem, { vote: path }: DataDirectory, lastTerm: number): SavedVote {
  const vote = ifExists(() => withFile(files, path, 'r', fd => readVoteFile(files, path, fd)));
  if (vote === undefined) throwCorruption(path, 0, 'the file is missing, and with it the vote of this node');
  if (lastTerm <= vote.last.term) return vote;
  const message = `the log has an entry of term ${lastTerm}, but the last vote is of term ${vote.last.term}`;
  throwCorruption(path, vote.end, message);
}

/**
 * Finds the newest valid snapshot, and reads the log after it. If a snapshot is corrupt, falls back to the previous
 * snapshot, or to the log alone. Throws if the log does not reach back to that fallback, since entries that this node
 * has acknowledged would be missing.
 */
export function recoverLog(
  files: FileSystem,
  directory: DataDirectory,
  options: ReplayOptions = {},
): RecoveredLog {
  const { snapshots, unfinished } = listSnapshots(files, directory.snapshots);
  const faults: (SnapshotFault & NamedSnapshot)[] = [];
  for (const [position, namedSnapshot] of snapshots.entries()) {
    const file = loadNamedSnapshot(files, namedSnapshot, options);
    if ('fault' in file) {
      faults.push({ ...namedSnapshot, ...file.fault });
      continue;
    }
    const { loaded, bytes } = file;
    const { index, term, base } = loaded.head;
    const replay = replayLog(files, directory, { base, snapshot: { index, term } }, faults, options);
    return { snapshot: { ...loaded, bytes }, replay, previous: snapshots[position + 1], faults, unfinished };
  }
  const replay = replayLog(files, directory, { base: LOG_START, snapshot: LOG_START }, faults, options);
  return { snapshot: undefined, replay, previous: undefined, faults, unfinished };
}

/** Loads a snapshot, and checks that its content matches its file name. */
function loadNamedSnapshot(
  files: FileSystem,
  { index, term, path }: NamedSnapshot,
  options: ReplayOptions,
): SnapshotLoadResult {
  const file = loadSnapshot(files, path, options.maxStoreBytes, options.heap);
  if ('fault' in file) return file;
  const { head } = file.loaded;
  if (head.index === index && head.term === term) return file;
  return {
    fault: {
      path,
      offset: 0,
      reason: `its header names entry ${head.index} of term ${head.term}, unlike its file name`,
    },
  };
}

function replayLog(
  files: FileSystem,
  { log }: DataDirectory,
  start: ReplayStart,
  [fault]: readonly SnapshotFault[],
  options: ReplayOptions,
): LogReplay {
  try {
    const replay = new LogReplay(files, start, options);
    replay.read(log);
    return replay;
  } catch (error) {
    // If a newer snapshot was corrupt, report it as the cause: the older log is needed only because of that.
    if (fault === undefined || !(error instanceof DataDirectoryError)) throw error;
    const { snapshot } = start;
    const fallback = snapshot.index === 0 ? 'entry 1' : `the snapshot of entry ${snapshot.index}`;
    throwCorruption(
      fault.path,
      fault.offset,
      `${fault.reason}, and the log does not reach back to ${fallback}`,
    );
  }
}

interface ReplayStart {
  /** The log base recorded in the snapshot: the position before the first retained entry, at or before `snapshot`. */
  readonly base: Position;
  /** The last entry that the snapshot includes; index 0 without a snapshot. */
  readonly snapshot: Position;
}

interface ReplayOptions {
  /** False for a caller that needs no commands. The entries are then checked, but take little memory. */
  readonly keepsCommands?: boolean;
  /** Stop reading at this location instead of the end of the log. */
  readonly until?: LogLocation;
  /** A snapshot's oldest revisions are dropped on loading if the store would exceed this size; unlimited by default. */
  readonly maxStoreBytes?: number | undefined;
  readonly heap?: Heap | undefined;
  /** The memory for decoded entries; unlimited by default. Later entries stay encoded until they are used. */
  readonly maxDecodedBytes?: number | undefined;
}

export interface LogLocation {
  readonly path: string;
  readonly offset: number;
}

/**
 * Rebuilds the log by replaying its segments in order, without modifying them. An entry replaces the one at its index
 * and all later ones, and a reset record drops all earlier entries. Throws for any corruption that a crash cannot
 * explain.
 */
export class LogReplay {
  readonly entries: Entry[] = [];
  readonly index = new LogIndex();
  readonly segments: Segment[] = [];
  /** Whether the log fails to match the snapshot. If so, `entries` is empty and the log on disk must be reset. */
  isObsolete = false;
  /** Whether a torn record follows the last whole one. */
  isTorn = false;
  readonly #files: FileSystem;
  readonly #snapshot: Position;
  readonly #keepsCommands: boolean;
  readonly #until: LogLocation | undefined;
  #decodedBytesLeft: number;
  #base: Position;
  #termAtBase: number | undefined;
  #commitIndex: number;
  /** The index after the last entry. The next entry has this index, unless it replaces others. */
  #nextIndex = 1;

  constructor(
    files: FileSystem,
    { base, snapshot }: ReplayStart,
    { keepsCommands = true, until, maxDecodedBytes = Number.POSITIVE_INFINITY }: ReplayOptions = {},
  ) {
    this.#files = files;
    this.#until = until;
    this.#decodedBytesLeft = maxDecodedBytes;
    this.#keepsCommands = keepsCommands;
    this.#base = base;
    this.#snapshot = snapshot;
    this.#commitIndex = base.index;
  }

  get base(): Position {
    return this.#base;
  }

  get commit(): number {
    return this.#commitIndex;
  }

  /** The index of the last entry. In an empty log, it is the index of the base. */
  get last(): number {
    return this.#base.index + this.entries.length;
  }

  get lastTerm(): number {
    return this.entries.at(-1)?.term ?? this.#base.term;
  }

  read(directory: string): void {
    const listed = listSegments(this.#files, directory).filter(({ path }, position) =>
      this.#shouldRead(path, position),
    );
    const firstNeededIndex = this.#snapshot.index + 1;
    // Skip the segments that end at or before the log base. They stay on disk only for the fallback snapshot.
    const skipped = listed.filter(
      (_, position) => (listed[position + 1]?.first ?? Number.POSITIVE_INFINITY) <= this.#base.index + 1,
    );
    this.segments.push(...skipped.map(segment => ({ ...segment, bytes: 0 })));
    const segmentsToRead = listed.slice(skipped.length);
    const first = segmentsToRead[0]?.first;
    if (first === undefined || first > firstNeededIndex) {
      const message = `the segment that begins at or before entry ${firstNeededIndex} is missing`;
      throwCorruption(segmentPath(directory, firstNeededIndex), 0, message);
    }
    if (first > this.#base.index + 1) this.#base = this.#snapshot;
    this.#nextIndex = first;
    for (const [position, segment] of segmentsToRead.entries()) {
      if (segment.first !== this.#nextIndex) {
        throwCorruption(
          segment.path,
          0,
          `the segment before it, from entry ${this.#nextIndex} on, is missing`,
        );
      }
      this.#readSegment(segment.first, segment.path, position === segmentsToRead.length - 1);
    }
    this.#matchSnapshot(segmentPath(directory, first));
  }

  /** Whether a segment starts before `until`. The first segment is always read. */
  #shouldRead(path: string, position: number): boolean {
    if (this.#until === undefined || path < this.#until.path) return true;
    return path === this.#until.path && (this.#until.offset > 0 || position === 0);
  }

  /** Checks that the log continues the snapshot. If it does not, drops its entries. */
  #matchSnapshot(path: string): void {
    const { index, term } = this.#snapshot;
    if (this.#base.index > index) {
      throwCorruption(
        path,
        0,
        `the log begins after entry ${this.#base.index}, and no snapshot has the entries before it`,
      );
    }
    this.#commitIndex = Math.max(this.#commitIndex, index);
    const termAtSnapshot =
      index === this.#base.index
        ? (this.#termAtBase ?? term)
        : this.entries[index - this.#base.index - 1]?.term;
    if (termAtSnapshot === term && this.#nextIndex > index) return;
    // Two kinds of crash cause this: the node stopped between receiving a snapshot and resetting its log, or the
    // snapshot covers committed entries that were not yet durable here when the power failed.
    this.isObsolete = true;
    this.entries.length = 0;
    this.index.clear();
    this.#base = this.#snapshot;
    this.#commitIndex = index;
  }

  #readSegment(first: number, path: string, isLast: boolean): void {
    withFile(this.#files, path, 'r', fd => {
      const end = this.#until?.path === path ? this.#until.offset : undefined;
      const reader = new RecordReader(this.#files, fd, 0, undefined, end);
      const bytes = readRecords(reader, path, () => this.#readRecord(reader, first, path));
      const trailingBytes = reader.trailingBytes.length;
      // Only the last segment can be torn, since a segment is fully synced before the next one is created.
      if (trailingBytes > 0 && !isLast)
        throwCorruption(path, bytes, 'its last record is truncated, although another segment follows');
      this.isTorn = trailingBytes > 0;
      this.segments.push({ first, path, bytes });
    });
  }

  #readRecord(reader: RecordReader, segment: number, path: string): void {
    const content = parseJson(reader.json);
    const entry = entryFromRecord(content, reader.size);
    if (entry !== undefined) {
      if (requiredFeatureLevel(entry.command) > MAX_FEATURE_LEVEL)
        this.#throwUnknownCommand(entry, path, reader.offset);
      const fault = this.#append(this.#toRetainedForm(entry, reader));
      if (fault !== undefined) throwCorruption(path, reader.offset, fault);
      this.index.add(entry.index, segment, reader.offset);
      return;
    }
    const resetPosition = resetFromRecord(content);
    if (resetPosition !== undefined) {
      this.#resetTo(resetPosition);
      return;
    }
    const commit = commitFromRecord(content);
    if (commit === undefined)
      throwCorruption(path, reader.offset, 'this record is neither an entry nor a commit index');
    if (commit >= this.#nextIndex) {
      throwCorruption(
        path,
        reader.offset,
        `commit index ${commit} exceeds last index ${this.#nextIndex - 1}`,
      );
    }
    this.#commitIndex = Math.max(this.#commitIndex, commit);
  }

  /** Returns an entry in the form that is kept in memory: decoded, encoded, or without its command. */
  #toRetainedForm(entry: Entry, reader: RecordReader): Entry {
    if (!this.#keepsCommands) return { ...entry, command: null };
    if (entry.index <= this.#base.index) return entry; // `#append` discards it anyway
    this.#decodedBytesLeft -= DECODED_TO_ENCODED_RATIO * entry.size;
    return this.#decodedBytesLeft >= 0 ? entry : new EncodedEntry(entry, bytesOfLine(reader.line));
  }

  /** Throws for a command that only a later version can apply. */
  #throwUnknownCommand({ index, command }: Entry, path: string, offset: number): never {
    const message = `${path}: entry ${index} contains ${describeUnknownCommand(command)}: use the version of raftline that wrote it, or a later one. Nothing was changed.`;
    throw new DataDirectoryError('future', message, path, offset);
  }

  #resetTo(resetPosition: Position): void {
    this.entries.length = 0;
    this.index.clear();
    this.#nextIndex = resetPosition.index + 1;
    if (resetPosition.index < this.#base.index) return;
    this.#base = resetPosition;
    this.#termAtBase = resetPosition.term;
    this.#commitIndex = Math.max(this.#commitIndex, resetPosition.index);
  }

  /** Appends an entry, or returns why it cannot follow the others. */
  #append(entry: Entry): string | undefined {
    const { index, term } = entry;
    if (index > this.#nextIndex) return `entry ${index} follows entry ${this.#nextIndex - 1}`;
    this.#nextIndex = index + 1;
    const position = index - this.#base.index - 1;
    if (position < 0) {
      // This entry precedes the base, and supersedes any later entries that were already read.
      this.entries.length = 0;
      if (position === -1) this.#termAtBase = term;
      return undefined;
    }
    if (index <= this.#commitIndex)
      return `entry ${index} replaces an entry although ${this.#commitIndex} was committed`;
    if (position < this.entries.length) this.entries.length = position;
    const previousTerm = this.entries.at(-1)?.term ?? 0;
    if (term < previousTerm) return `entry ${index} has term ${term}, the one before it ${previousTerm}`;
    this.entries.push(entry);
    return undefined;
  }
}
