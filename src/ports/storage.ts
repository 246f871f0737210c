import type { Configuration } from '../raft/configuration.ts';
import type { Entry, Position, Proposal, Vote } from '../raft/log.ts';

/** The data that one turn of the core has to make durable: first the vote, then the entries. */
export interface Batch {
  /**
   * The number of the batch, with which `onDurable` reports it. A batch with only a commit index repeats the last
   * number.
   */
  readonly mark: number;
  readonly vote: Vote | undefined;
  /**
   * The log restarts after this position, which a durable snapshot includes. All earlier entries are discarded (§7).
   */
  readonly begins?: Position | undefined;
  /** Consecutive entries. The first replaces the entry of the same index, if there is one, and all after it. */
  readonly entries: readonly Entry[];
  /**
   * The commit index, if it has changed. After a restart the node applies entries up to there at once. It need not be
   * durable.
   */
  readonly commit: number | undefined;
}

/** The state that a node finds on its disk when it starts. */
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
  /** Called when batches are durable. The host sets it before it writes. */
  listener: StorageListener | undefined;
  /** Encodes a command as the entry at a position, which gives its exact size. */
  encode(index: number, term: number, command: object): Proposal;
  write(batch: Batch): void;
  /** Reads entries from `from` up to `to`, at most `bytes` bytes of them, but at least one. */
  read(from: number, to: number, maxBytes: number): readonly Entry[];
  readonly extent: LogExtent;
  readonly snapshots: SnapshotStorage<State>;
  /**
   * Drops the entries up to `base`, which the newest snapshot includes. Those after the snapshot before it stay on the
   * disk, in case the newest gets damaged.
   */
  compact(base: Position): void;
  /** The entry after which the log has at most `bytes` bytes. */
  indexWithinBytes(maxBytes: number): number;
  /** True while the disk is full. Batches then wait, and the node must accept no new changes. */
  readonly isFull: boolean;
  /** Resolves when everything written is durable and the files are closed. */
  close(): Promise<void>;
}

/** Called by a storage, but never during a call of `write`. */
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

/** The first line of a snapshot: the last entry that it includes, and more. */
export interface SnapshotHeader extends Position {
  /** The members at that entry. */
  readonly configuration: Configuration;
  /**
   * The position just before the first log entry of the node that wrote the snapshot. That log begins a little earlier
   * than the snapshot ends, for followers that are behind.
   */
  readonly base: Position;
}

/** A snapshot that is being received from a leader, piece by piece. */
export interface SnapshotReceiver<State> {
  readonly position: Position;
  readonly hash: string;
  /** Bytes received. The next piece must begin at this offset. */
  readonly size: number;
  /** Whether the snapshot is complete and is being made durable. */
  readonly isSaving: boolean;
  /** The snapshot, once its last piece has arrived. */
  readonly loaded: { readonly head: SnapshotHeader; readonly state: State } | undefined;
  /** Appends the next lines; false if the disk is full. Throws if the lines do not belong to this snapshot. */
  append(lines: readonly string[]): boolean;
}

/** The text of a snapshot, which is read a few lines at a time. */
export interface SnapshotStream {
  /**
   * Returns the next lines, with their newlines: at least one, and more until `isEnough` returns true. Returns an empty
   * text at the end.
   */
  read(isEnough: (characters: number) => boolean): string;
  /** Identifies the snapshot; undefined until its last line was read. */
  readonly hash: string | undefined;
}

/** The snapshots of one node. Any failure except a full disk stops the node, as with the log. */
export interface SnapshotStorage<State = unknown> {
  /** The newest snapshot. */
  readonly latest: SnapshotInfo | undefined;
  /** The last entry of the snapshot before the newest. The log files keep the entries after it. */
  readonly logRetentionIndex: number;
  /**
   * Writes a snapshot in short slices, and calls `done` when it is durable. `done` gets undefined if the disk was full
   * or the write was cancelled. The new snapshot is used only after `promote`. While `isServing` returns true, the slices
   * leave most of the time to requests.
   */
  write(
    header: SnapshotHeader,
    records: Iterator<unknown>,
    done: (written: SnapshotInfo | undefined) => void,
    isServing?: () => boolean,
  ): void;
  /** The text of a snapshot that is not written to the disk, for a backup. */
  openStream(header: SnapshotHeader, records: Iterator<unknown>): SnapshotStream;
  /** Cancels the snapshot that is being written, if there is one. */
  cancelWrite(): void;
  /** Makes a durable snapshot the newest. `isLocal`: this node wrote it, and did not receive it from a leader. */
  promote(snapshotInfo: SnapshotInfo, isLocal: boolean): void;
  /** Removes all snapshots except the newest two and those in `needed`. */
  prune(needed: readonly Position[]): void;
  /** Reads about `most` bytes of lines, beginning at `offset`; undefined if the file is missing or damaged. */
  readChunk(position: Position, offset: number, most: number): SnapshotChunk | undefined;
  /** Begins to receive a snapshot, and discards any other that was being received; undefined if the disk is full. */
  receive(position: Position, hash: string): SnapshotReceiver<State> | undefined;
  /** Makes a complete snapshot durable under its name. */
  save(incoming: SnapshotReceiver<State>, done: (snapshotInfo: SnapshotInfo) => void): void;
  /** Discards the snapshot that is being received. */
  discard(): void;
}
