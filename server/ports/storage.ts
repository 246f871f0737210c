import type { TimeSlice } from '../../src/ports/clock.ts';
import type { Configuration } from '../../src/raft/configuration.ts';
import type { Entry, Position, Proposal, Vote } from '../../src/raft/log.ts';

/** What one Ready cycle has to make durable: first the vote, then the entries. */
export interface Batch {
  /** The sequence number that `onDurable` reports. A batch with only a commit index reuses the previous number. */
  readonly mark: number;
  readonly vote: Vote | undefined;
  /** Resets the log to this position, which a durable snapshot covers, discarding all entries (§7). */
  readonly resetTo?: Position | undefined;
  /** Consecutive entries. The first replaces the entry of the same index, if there is one, and all after it. */
  readonly entries: readonly Entry[];
  /** The commit index, if it has changed. It lets a restarted node apply entries sooner, and need not be durable. */
  readonly commit: number | undefined;
}

export interface RecoveredState {
  readonly vote: Vote;
  /** The index and term just before the first entry. Both are 0 as long as the log was never compacted. */
  readonly base: Position;
  /** The last entry that the newest snapshot includes, and the members at that entry. */
  readonly snapshot?: Position;
  readonly configuration?: Configuration;
  /** Consecutive entries from `base.index` + 1. */
  readonly entries: readonly Entry[];
  /** The highest commit index that was recorded; every entry up to it is committed. */
  readonly commit: number;
  /** Set once the node was removed from its cluster. Its log may no longer show that it was a member. */
  readonly wasMember?: boolean;
}

/** The size of the log as `status` shows it. */
export interface LogExtent {
  readonly first: number;
  readonly last: number;
  readonly bytes: number;
}

/**
 * The durable storage of one node. `write` returns at once, and `onDurable` reports when a batch and all batches before
 * it are durable. Any failure except a full disk stops the node: it no longer knows what its disk holds, and could
 * acknowledge entries that are lost.
 */
export interface Storage<State = unknown> {
  /** Notified when batches are durable. Must be set before the first `write`. */
  listener: StorageListener | undefined;
  /** Encodes a command as a log entry, which also gives its exact size. */
  encode(index: number, term: number, command: object): Proposal;
  write(batch: Batch): void;
  /** Reads the entries from `from` to `to`, limited to `maxBytes` but at least one. */
  read(from: number, to: number, maxBytes: number): readonly Entry[];
  readonly extent: LogExtent;
  readonly snapshots: SnapshotStorage<State>;
  /**
   * Discards the entries up to `base`, which the newest snapshot covers. Entries after the previous snapshot stay on
   * disk, as a fallback if the newest gets corrupted.
   */
  compact(base: Position): void;
  /** The index after which the log holds at most `maxBytes`. */
  indexWithinBytes(maxBytes: number): number;
  /** True while the disk is full. Batches are then queued, and the node must not accept new writes. */
  readonly isFull: boolean;
  /** Resolves when everything written is durable and the files are closed. */
  close(): Promise<void>;
}

/** Never called synchronously from `write`. */
export interface StorageListener {
  /** All batches up to the one with this `mark` are durable. */
  onDurable(mark: number): void;
}

/** A snapshot on the disk. Its hash identifies the file. */
export interface SnapshotInfo extends Position {
  readonly bytes: number;
  readonly hash: string;
}

/** Some lines of a snapshot file, with the size and hash of the whole file. */
export interface SnapshotChunk {
  readonly lines: readonly string[];
  /** The offset in the file at which the lines end. */
  readonly end: number;
  readonly bytes: number;
  readonly hash: string;
}

/** The first line of a snapshot. Its position is the last entry that the snapshot covers. */
export interface SnapshotHeader extends Position {
  /** The members at that entry. */
  readonly configuration: Configuration;
  /** The log base of the node that wrote the snapshot. It trails the snapshot, for the sake of lagging followers. */
  readonly base: Position;
}

/** A snapshot that is being received from the leader in chunks. */
export interface SnapshotReceiver {
  readonly position: Position;
  readonly hash: string;
  /** Bytes received, and thus the offset of the next chunk. */
  readonly size: number;
  /** Whether the snapshot is complete and is being made durable. */
  readonly isSaving: boolean;
  /** The memory that the part received so far will need once it is loaded, without its history. */
  readonly stateBytes: number;
  /** Set once the last chunk has arrived. */
  readonly header: SnapshotHeader | undefined;
  /** Appends the next lines; false if the disk is full. Throws if the lines do not belong to this snapshot. */
  append(lines: readonly string[]): boolean;
}

/** A serialised snapshot, read a few lines at a time. */
export interface SnapshotStream {
  /** Returns the next lines with their newlines: at least one, and more until `isEnough`. Returns '' at the end. */
  read(isEnough: (bytes: number) => boolean): string;
  /** The hash of the snapshot; undefined until its last line has been read. */
  readonly hash: string | undefined;
}

/** Decides how much of the event loop's time the writing of a snapshot gets. */
export interface SnapshotPacing {
  startSlice(): TimeSlice;
  /** How long to pause after a slice that took this long. */
  pauseAfter(sliceMs: number): number;
}

/** The snapshots of one node. Any failure except a full disk stops the node, as with the log. */
export interface SnapshotStorage<State = unknown> {
  readonly latest: SnapshotInfo | undefined;
  /** The last entry of the snapshot before the newest. The log files keep the entries after it. */
  readonly logRetentionIndex: number;
  /**
   * Writes a snapshot in time slices and calls `done` when it is durable, or with undefined if the disk filled up or
   * the write was cancelled. The snapshot is not used until `promote`.
   */
  write(
    header: SnapshotHeader,
    records: Iterator<unknown>,
    done: (written: SnapshotInfo | undefined) => void,
    pacing?: SnapshotPacing,
  ): void;
  /** Serialises a snapshot without writing it to disk, for a backup. */
  openStream(header: SnapshotHeader, records: Iterator<unknown>): SnapshotStream;
  /** Cancels the snapshot that is being written, if there is one. */
  cancelWrite(): void;
  /** Makes a durable snapshot the newest. `isLocal`: this node wrote it, and did not receive it from a leader. */
  promote(snapshotInfo: SnapshotInfo, isLocal: boolean): void;
  /** Removes all snapshots except the newest two and those in `needed`. */
  prune(needed: readonly Position[]): void;
  /** Reads about `maxBytes` of whole lines from `offset`; undefined if the file is missing or corrupt. */
  readChunk(position: Position, offset: number, maxBytes: number): SnapshotChunk | undefined;
  /** Starts receiving a snapshot, discarding any other in progress; undefined if the disk is full. */
  receive(position: Position, hash: string): SnapshotReceiver | undefined;
  /** Makes a complete snapshot durable under its name. */
  save(incoming: SnapshotReceiver, done: (snapshotInfo: SnapshotInfo) => void): void;
  /** Builds the state of a saved snapshot in short steps. Undefined after a failure, which stops the node. */
  load(position: Position): Generator<unknown, State | undefined, void>;
  /** Discards the snapshot that is being received. */
  discard(): void;
}
