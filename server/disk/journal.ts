import type { Clock, Timer } from '../../src/ports/clock.ts';
import { BrokenInvariantError } from '../../src/raft/invariant-error.ts';
import {
  type Entry,
  isNonNegativeInteger,
  type Position,
  type Proposal,
  type Vote,
} from '../../src/raft/log.ts';
import { parseJson } from '../../src/wire/json.ts';
import type { Batch, LogExtent, Storage, StorageListener } from '../ports/storage.ts';
import type { Store } from '../state/store.ts';
import { throwCorruption } from './disk-errors.ts';
import { AppendFile, type DoneCallback, type FileSystem, type SpareDescriptor } from './file-system.ts';
import { encodeProposal, encodeRecord, RecordReader, readRecords } from './record.ts';
import type { SegmentedLog } from './segmented-log.ts';
import type { SnapshotFiles } from './snapshot-files.ts';

const DISK_FULL_RETRY_MS = 1_000;
/** A commit index is written on its own if no entries follow within this time. */
const COMMIT_WRITE_DELAY_MS = 200;

/** The open files of a data directory, and what was read from them. */
interface JournalComponents {
  readonly log: SegmentedLog;
  readonly voteFile: VoteFile;
  readonly snapshots: SnapshotFiles;
  readonly clock: Clock;
  /** The term of the last entry, the term of the last vote, and the last recorded commit index. */
  readonly lastTerm: number;
  readonly voteTerm: number;
  readonly commit: number;
  /** Called with a failure after which the node must stop. */
  readonly fatal: (error: Error) => void;
  /** Unlocks the directory, once every file is closed. */
  readonly release: () => void;
}

/**
 * The durable storage of a node: the segmented log, the vote and the snapshots. This class decides the order in which
 * batches are written and synced.
 *
 * A batch is one synchronous write into the page cache, which takes microseconds, and one asynchronous `fdatasync`,
 * which takes a thousand times as long. Only one `fdatasync` runs at a time. Batches written during a sync are all
 * covered by the next sync (group commit): the busier the node, the more batches share a sync.
 *
 * Batches are written in order. The head of the queue blocks in three cases:
 * - The batch's vote is not durable yet. After a crash, no log entry may have a later term than the vote file.
 * - The current segment is full, and has yet to be synced and rotated.
 * - The disk is full.
 *
 * A failed sync is never retried. The kernel may have marked the pages clean, so that a second call reports success
 * although the data is lost (Rebello et al., ATC'20). The process exits instead, and the next one writes the data again
 * before it relies on it (see resync.ts).
 */
export class Journal implements Storage<Store> {
  readonly #log: SegmentedLog;
  readonly #components: JournalComponents;
  listener: StorageListener | undefined;
  /** Called after each sync of the log with the milliseconds that it took. */
  onSynced: ((milliseconds: number) => void) | undefined;
  /** Creating a segment in a deleted directory would stop the node, so the current one then grows beyond its size. */
  isDirectoryDeleted = (): boolean => false;

  /** Batches that are not written yet. */
  readonly #queue: Batch[] = [];
  /** The end of the log once the whole queue is written. */
  #acceptedTail: { index: number; term: number; voteTerm: number; commit: number };
  /** The commit index as of the last written batch, and the highest commit index that the log file holds. */
  #commitIndex: number;
  #recordedCommitIndex: number;
  /** The queued batch whose vote is already durable. That vote supersedes those of the batches before it. */
  #batchWithStoredVote: Batch | undefined;
  /** What the head of the queue is blocked on, until `#unblock` is called. */
  #blockedBy: 'vote' | 'segment' | 'space' | undefined;

  /** The sequence numbers (marks) of the last written batch, and of the last batch reported as durable. */
  #writtenMark = 0;
  #durableMark = 0;
  /** The mark and base of a log reset that is not durable yet. Once it is, the old segments are removed. */
  #pendingReset: { readonly mark: number; readonly base: Position } | undefined;
  #isSyncing = false;
  /** The journal is closed, or was stopped by a failure. Nothing more is written. */
  #isStopped = false;
  #retryTimer: Timer | undefined;
  #commitTimer: Timer | undefined;
  #onIdle: (() => void) | undefined;

  constructor(components: JournalComponents) {
    const { log, lastTerm, voteTerm, commit } = components;
    this.#components = components;
    this.#log = log;
    this.#acceptedTail = { index: log.last, term: lastTerm, voteTerm, commit };
    this.#commitIndex = commit;
    this.#recordedCommitIndex = commit;
  }

  get isFull(): boolean {
    return this.#blockedBy === 'space';
  }

  get extent(): LogExtent {
    return this.#log.extent;
  }

  get snapshots(): SnapshotFiles {
    return this.#components.snapshots;
  }

  encode(index: number, term: number, command: object): Proposal {
    return encodeProposal(index, term, command);
  }

  write(batch: Batch): void {
    if (this.#isStopped) return;
    this.#validate(batch);
    this.#queue.push(batch);
    this.#drainQueue();
  }

  /** Throws if a batch does not continue the log. That would be a bug in the core, and the node must stop. */
  #validate({ vote, resetTo, entries, commit }: Batch): void {
    const accepted = this.#acceptedTail;
    if (vote !== undefined) accepted.voteTerm = vote.term;
    if (resetTo !== undefined) {
      if (resetTo.index <= accepted.commit)
        throw new BrokenInvariantError(
          `journal: cannot restart the log at ${resetTo.index}: the commit index is ${accepted.commit}`,
        );
      accepted.index = resetTo.index;
      accepted.term = resetTo.term;
      accepted.commit = resetTo.index;
    }
    const first = entries[0];
    if (first !== undefined && first.index <= accepted.index) {
      if (first.index <= Math.max(accepted.commit, this.#log.base.index)) {
        throw new BrokenInvariantError(`journal: entry ${first.index} would replace a committed one`);
      }
      accepted.index = first.index - 1;
      accepted.term = 0;
    }
    for (const { index, term } of entries) {
      if (index !== accepted.index + 1)
        throw new BrokenInvariantError(`journal: entry ${index} cannot follow entry ${accepted.index}`);
      if (term < accepted.term)
        throw new BrokenInvariantError(
          `journal: entry ${index} of term ${term} cannot follow term ${accepted.term}`,
        );
      accepted.index = index;
      accepted.term = term;
    }
    if (accepted.term > accepted.voteTerm) {
      throw new BrokenInvariantError(
        `journal: entry term ${accepted.term} exceeds current term ${accepted.voteTerm}`,
      );
    }
    if (commit === undefined) return;
    if (commit > accepted.index)
      throw new BrokenInvariantError(`journal: commit index ${commit} exceeds last index ${accepted.index}`);
    accepted.commit = Math.max(accepted.commit, commit);
  }

  /** Writes queued batches until one blocks, and starts a sync for them. */
  #drainQueue(): void {
    if (this.#isStopped) return;
    try {
      while (this.#blockedBy === undefined) {
        const batch = this.#queue[0];
        if (batch === undefined || !this.#prepare(batch) || !this.#append(batch)) break;
        this.#queue.shift();
        if (batch === this.#batchWithStoredVote) this.#batchWithStoredVote = undefined;
        this.#writtenMark = batch.mark;
      }
      this.#sync();
    } catch (error) {
      this.#fail(error as Error);
    }
  }

  /** Whether a batch can be written now. If not, starts the vote write or segment rotation that it waits for. */
  #prepare(batch: Batch): boolean {
    if (batch.vote !== undefined && this.#batchWithStoredVote === undefined) {
      this.#storeLatestVote();
      return false;
    }
    if (batch.entries.length === 0 || !this.#log.isSegmentFull || this.isDirectoryDeleted()) return true;
    // The batch stays in the queue until `#sync` has made the full segment durable.
    if (this.#isSyncing || !this.#log.isFullyDurable) return false;
    this.#blockedBy = 'segment';
    if (!this.#log.startSegment(error => this.#unblock(error))) this.#waitForSpace();
    return false;
  }

  /**
   * Votes share a sync too. With one sync for each, a slow disk would fall further behind with every election. Skipping
   * a vote is safe: a later one either includes it, or has a later term, and a node never votes in an earlier term.
   */
  #storeLatestVote(): void {
    const latest = this.#queue.findLast(({ vote }) => vote !== undefined) as Batch & { vote: Vote };
    this.#blockedBy = 'vote';
    const hasStarted = this.#components.voteFile.store(latest.vote, error => {
      this.#batchWithStoredVote = latest;
      this.#unblock(error);
    });
    if (!hasStarted) this.#waitForSpace();
  }

  /** Writes the entries and the commit index of a batch; false when the disk is full. */
  #append({ mark, resetTo, entries, commit = 0 }: Batch): boolean {
    if (resetTo !== undefined) {
      if (!this.#log.resetTo(resetTo)) {
        this.#waitForSpace();
        return false;
      }
      this.#pendingReset = { mark, base: resetTo };
      this.#commitIndex = resetTo.index;
      this.#recordedCommitIndex = resetTo.index;
    }
    const commitIndex = Math.max(this.#commitIndex, commit);
    if (entries.length > 0) {
      const isNewCommit = commitIndex > this.#recordedCommitIndex;
      if (!this.#log.append(entries, isNewCommit ? commitIndex : undefined)) {
        this.#waitForSpace();
        return false;
      }
      this.#recordedCommitIndex = commitIndex;
    } else if (commitIndex > this.#recordedCommitIndex) {
      // A commit index alone is not worth a write. It is written with the next entries, or after a delay.
      this.#commitTimer ??= this.#components.clock.after(COMMIT_WRITE_DELAY_MS, () => this.#recordCommit());
    }
    this.#commitIndex = commitIndex;
    return true;
  }

  #recordCommit(): void {
    this.#commitTimer = undefined;
    if (this.#isStopped || this.#commitIndex <= this.#recordedCommitIndex) return;
    try {
      if (this.#log.append([], this.#commitIndex)) this.#recordedCommitIndex = this.#commitIndex;
    } catch (error) {
      this.#fail(error as Error);
    }
  }

  #sync(): void {
    if (this.#isSyncing) return;
    const mark = this.#writtenMark;
    // If a batch is queued although `#blockedBy` is unset, the current segment is full. Before it can be rotated, all
    // of it must be durable, including a commit index after its last entry.
    const isFullSegment = this.#queue.length > 0 && this.#blockedBy === undefined;
    if (isFullSegment ? !this.#log.isFullyDurable : !this.#log.isDurable) {
      this.#isSyncing = true;
      const startedAt = this.#components.clock.now();
      this.#log.sync(error => {
        this.#isSyncing = false;
        this.onSynced?.(this.#components.clock.now() - startedAt);
        this.#onSynced(mark, error);
      });
    } else if (mark > this.#durableMark) {
      // The batch added no entries, and its vote is already durable. Defer the notification, since `onDurable` must not
      // be called from within `write`.
      this.#components.clock.soon(() => this.#onSynced(mark, null));
    }
  }

  #onSynced(mark: number, error: Error | null): void {
    if (error !== null) this.#fail(error);
    if (mark > this.#durableMark && !this.#isStopped) {
      this.#durableMark = mark;
      this.#removeOldSegments();
      this.listener?.onDurable(mark);
    }
    this.#drainQueue();
    this.#checkIdle();
  }

  /** Called when the operation that blocked the head of the queue has completed or failed. */
  #unblock(error: Error | null): void {
    if (error !== null) this.#fail(error);
    this.#retryTimer?.stop();
    this.#blockedBy = undefined;
    this.#drainQueue();
    this.#checkIdle();
  }

  #waitForSpace(): void {
    this.#blockedBy = 'space';
    this.#retryTimer?.stop();
    this.#retryTimer = this.#components.clock.after(DISK_FULL_RETRY_MS, () => this.#unblock(null));
  }

  #fail(error: Error): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#components.fatal(error);
  }

  read(from: number, to: number, maxBytes: number): readonly Entry[] {
    const { base, last } = this.#log;
    if (from <= base.index || from > this.#acceptedTail.index) {
      throw new BrokenInvariantError(
        `journal: entry ${from} is outside the log (${base.index + 1} to ${this.#acceptedTail.index})`,
      );
    }
    // An entry in the queue replaces the entry of the same index on disk.
    let end = Math.min(to, last);
    for (const { entries } of this.#queue.toReversed()) {
      const first = entries[0]?.index ?? Number.POSITIVE_INFINITY;
      if (first <= from) return entries.slice(from - first, from - first + 1);
      end = Math.min(end, first - 1);
    }
    return this.#log.read(from, end, maxBytes);
  }

  compact(base: Position): void {
    if (this.#isStopped) return;
    try {
      this.#log.compact(base, this.#components.snapshots.logRetentionIndex, error => {
        if (error) this.#fail(error);
      });
    } catch (error) {
      this.#fail(error as Error);
    }
  }

  indexWithinBytes(maxBytes: number): number {
    return this.#log.indexWithinBytes(maxBytes);
  }

  /** Removes the segments from before a log reset, once that reset is durable. */
  #removeOldSegments(): void {
    if (this.#pendingReset === undefined || this.#pendingReset.mark > this.#durableMark) return;
    const { base } = this.#pendingReset;
    this.#pendingReset = undefined;
    this.compact(base);
  }

  /**
   * Flushes the queue and closes all files. Batches blocked by a full disk are retried once and then dropped, which is
   * safe because they were never reported as durable.
   */
  async close(): Promise<void> {
    await new Promise<void>(resolve => {
      if (this.#blockedBy === 'space') this.#unblock(null);
      this.#onIdle = resolve;
      this.#checkIdle();
    });
    this.#commitTimer?.stop();
    this.#retryTimer?.stop();
    this.#recordCommit();
    try {
      if (!this.#isStopped) this.#log.syncNow();
    } catch (error) {
      this.#fail(error as Error);
    }
    this.#isStopped = true;
    await this.#components.snapshots.close();
    this.#log.close();
    this.#components.voteFile.close();
    this.#components.release();
  }

  /** Lets `close` continue once no write and no sync is left. */
  #checkIdle(): void {
    const isDone = this.#queue.length === 0 && this.#durableMark >= this.#writtenMark;
    const isFinished = isDone || this.#isStopped || this.#blockedBy === 'space';
    if (isFinished && !this.#isSyncing) this.#onIdle?.();
  }
}

/** When the vote file would exceed this size, it is replaced by a file with only the latest vote. */
export const MAX_VOTE_FILE_BYTES = 65_536;

/** The last vote in `vote.ndjson`, and where its last whole record ends. */
export interface SavedVote {
  readonly last: Vote;
  readonly end: number;
  readonly isTorn: boolean;
}

/** Reads the last vote of a vote file. Throws when the file is corrupt. */
export function readVoteFile(files: FileSystem, path: string, fd: number): SavedVote {
  const reader = new RecordReader(files, fd, 0, 8_192);
  let vote: Vote = { term: 0, votedFor: null };
  const end = readRecords(reader, path, () => {
    const next = voteFromRecord(parseJson(reader.json));
    if (next === undefined) throwCorruption(path, reader.offset, 'malformed vote record');
    const isLater = next.term > vote.term || (next.term === vote.term && isSameOrFirstVote(vote, next));
    if (!isLater)
      throwCorruption(
        path,
        reader.offset,
        `term ${next.term} follows term ${vote.term}: the term decreases, or has a second vote`,
      );
    vote = next;
  });
  return { last: vote, end, isTorn: reader.trailingBytes.length > 0 };
}

function isSameOrFirstVote(previous: Vote, next: Vote): boolean {
  return previous.votedFor === null || previous.votedFor === next.votedFor;
}

function voteFromRecord(content: unknown): Vote | undefined {
  const { term, vote } = (content ?? {}) as Record<string, unknown>;
  if (!isNonNegativeInteger(term) || (vote !== null && typeof vote !== 'string')) return undefined;
  return { term, votedFor: vote };
}

/**
 * `vote.ndjson`, which holds `currentTerm` and `votedFor` (Figure 2). Votes are appended, and the file is rewritten
 * when it grows large.
 */
export class VoteFile {
  readonly #files: FileSystem;
  readonly #spare: SpareDescriptor;
  readonly #directoryFd: number;
  readonly #maxBytes: number;
  #file: AppendFile;

  /** Takes ownership of `directoryFd`. */
  constructor(
    files: FileSystem,
    spare: SpareDescriptor,
    file: AppendFile,
    directoryFd: number,
    maxBytes = MAX_VOTE_FILE_BYTES,
  ) {
    this.#files = files;
    this.#spare = spare;
    this.#file = file;
    this.#directoryFd = directoryFd;
    this.#maxBytes = maxBytes;
  }

  /** Writes a vote, and calls `done` when it is durable. If the disk is full, returns false and never calls `done`. */
  store(vote: Vote, done: DoneCallback): boolean {
    const line = `${encodeRecord({ term: vote.term, vote: vote.votedFor })}\n`;
    if (this.#file.size + line.length > this.#maxBytes && this.#replace(line, done)) return true;
    if (!this.#file.append(line)) return false;
    this.#file.sync(done);
    return true;
  }

  /** Writes the vote to a new file, which replaces the old one when it is durable. */
  #replace(line: string, done: DoneCallback): boolean {
    const { path } = this.#file;
    const temporary = `${path}.tmp`;
    const fd = this.#spare.create(temporary, 'w+');
    if (fd === undefined) return false;
    const newFile = new AppendFile(this.#files, path, fd, 0);
    if (!newFile.append(line)) {
      this.#spare.close(fd);
      this.#files.remove(temporary);
      return false;
    }
    newFile.sync(error => {
      if (error) return done(error);
      this.#spare.close(this.#file.fd); // Windows does not replace an open file
      this.#file = newFile;
      try {
        this.#files.rename(temporary, path);
      } catch (renameError) {
        return done(renameError as Error);
      }
      this.#files.fsync(this.#directoryFd, done);
    });
    return true;
  }

  close(): void {
    this.#spare.close(this.#file.fd);
    this.#files.close(this.#directoryFd);
  }
}
