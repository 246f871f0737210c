import type { Clock } from '../../../src/ports/clock.ts';
import type { SnapshotCore } from '../../../src/raft/core.ts';
import { BrokenInvariantError } from '../../../src/raft/invariant-error.ts';
import type { Entry, Position } from '../../../src/raft/log.ts';
import type { InstallSnapshot } from '../../../src/raft/messages.ts';
import type { State } from '../../../src/raft/state.ts';
import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import { failure } from '../../../src/wire/errors.ts';
import { failed } from '../../../src/wire/reply.ts';
import type { Ledger } from '../../memory/ledger.ts';
import { logger } from '../../ports/events.ts';
import type { Responder } from '../../ports/requests.ts';
import type { SnapshotHeader, SnapshotInfo, SnapshotStorage } from '../../ports/storage.ts';
import { FrozenStore, pinnedBytes } from '../../state/frozen-store.ts';
import type { Store } from '../../state/store.ts';
import { directoryDeleted, holdsLastCopy } from '../cluster/last-copy.ts';
import { shuttingDown } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';

const log = logger('snapshots');

/** A snapshot is taken after this many entries, or bytes of entries, since the last one. */
export interface CompactionLimits {
  readonly entries?: number;
  /** By default 16 times the size of the last snapshot, within limits (see `#thresholdBytesAfter`). */
  readonly bytes?: number;
  /** How many cached entries before a snapshot stay in the log, for slightly lagging followers. */
  readonly tail?: number;
  /** The size of a snapshot chunk. */
  readonly chunkBytes?: number;
  /** Bytes of log that a leader retains for followers that are catching up. */
  readonly catchUp?: number;
}

export const DEFAULT_COMPACTION_LIMITS = {
  entries: 300_000,
  tail: 1_000,
  chunkBytes: 131_072,
  catchUp: 1_073_741_824,
};

/** For the stages before snapshots: the log keeps everything. */
export const NO_COMPACTION: CompactionLimits = {
  entries: Number.POSITIVE_INFINITY,
  bytes: Number.POSITIVE_INFINITY,
};

/** Keeps a small store from taking snapshots all the time. */
export const MIN_SNAPSHOT_INTERVAL_BYTES = 16_777_216;
/**
 * Bytes of log per byte of snapshot. A ratio of 1 costs a quarter of the write throughput; this ratio cuts the cost to
 * a few percent.
 */
const LOG_TO_SNAPSHOT_RATIO = 16;
/** Bounds the log that a restart has to replay, unless the snapshot itself is large. */
export const MAX_SNAPSHOT_INTERVAL_BYTES = 67_108_864;
/**
 * With large values, a snapshot soon exceeds `MAX_SNAPSHOT_INTERVAL_BYTES`, and the disk would mostly write snapshots.
 * The interval is then this multiple of the snapshot size, up to `MAX_LARGE_SNAPSHOT_INTERVAL_BYTES`.
 */
const LOG_TO_LARGE_SNAPSHOT_RATIO = 4;
const MAX_LARGE_SNAPSHOT_INTERVAL_BYTES = 6 * MAX_SNAPSHOT_INTERVAL_BYTES;
/** Even for a huge store, snapshots write at most this many bytes per byte of log. */
const MAX_WRITE_AMPLIFICATION = 4;

/** The fraction of the heap for the entries that a restart replays. Even a state at the ceiling leaves this much free. */
const REPLAY_RATIO = 1 / 20;
/** The log grows while its snapshot is written. On a full heap it may exceed `REPLAY_RATIO` by this factor. */
const MAX_REPLAY_EXCESS = 1.25;
/** The heap that an `EncodedEntry` takes during a restart, with its slots in lists. */
const ENCODED_ENTRY_BYTES = 102;

/** A restart holds all records since the last snapshot in memory, so a small heap limits their size. */
function maxReplayBytes({ heap }: Ledger): number {
  return Math.floor(heap.capacityBytes / 8);
}

function maxReplayEntries({ heap }: Ledger): number {
  const entries = Math.floor((REPLAY_RATIO * heap.capacityBytes) / ENCODED_ENTRY_BYTES);
  return Math.min(DEFAULT_COMPACTION_LIMITS.entries, entries);
}

/** The heap that a restart has left for decoded entries, which it replays faster than encoded ones. */
export function maxDecodedBytes(ledger: Ledger): number {
  return REPLAY_RATIO * ledger.heap.capacityBytes - ENCODED_ENTRY_BYTES * maxReplayEntries(ledger);
}

/** The limits that replace the defaults on a small heap. */
export function limitsForHeap(ledger: Ledger): CompactionLimits {
  const bytes = maxReplayBytes(ledger);
  return { entries: maxReplayEntries(ledger), ...(bytes < MAX_SNAPSHOT_INTERVAL_BYTES && { bytes }) };
}

/** After this long without a request, a snapshot is written at full speed. */
const IDLE_THRESHOLD_MS = 50;
/**
 * While requests are being served, a snapshot gets short slices, each followed by a pause twice as long. It thus takes
 * at most a third of the time, which slows requests by about 50% at most.
 */
const SLICE_FRACTION_UNDER_LOAD = 1 / 4;
const PAUSE_TO_SLICE_RATIO = 2;
const DISK_FULL_RETRY_MS = 10_000;

type Context = Pick<
  ReplicaContext,
  | 'core'
  | 'state'
  | 'storage'
  | 'store'
  | 'transport'
  | 'clock'
  | 'scheduler'
  | 'memory'
  | 'ledger'
  | 'isDirectoryDeleted'
  | 'scheduleReadyCycle'
>;

/**
 * Takes snapshots, sends them to followers, and installs those that `IncomingSnapshot` has received. The core decides
 * which entries the log no longer needs, and this class removes them from disk.
 */
export class Compaction {
  readonly #context: Context;
  readonly #limits: CompactionLimits & typeof DEFAULT_COMPACTION_LIMITS;
  readonly #onRestored: (snapshot: Position) => void;
  readonly #core: SnapshotCore;
  readonly #state: State;
  readonly #snapshots: SnapshotStorage<Store>;
  readonly #clock: Clock;
  #entriesSinceSnapshot = 0;
  #bytesSinceSnapshot = 0;
  /** Bytes of entries after which the next snapshot is due. */
  #thresholdBytes: number;
  /** The newest snapshot is corrupt, so a new one is made even if nothing has changed. */
  #isSnapshotCorrupt = false;
  #nextAttemptAt = Number.NEGATIVE_INFINITY;
  /** When a request was last served while a snapshot was being written. */
  #lastServedAt = Number.NEGATIVE_INFINITY;
  /** Requests that the snapshot in progress will satisfy, and requests that arrived after it started. */
  #activeRequests: Responder[] = [];
  #queuedRequests: Responder[] = [];
  /** The index up to which the log may be compacted, once no follower needs those entries. */
  #compactableIndex = 0;
  /** How many snapshot transfers were in progress at the last `#prune`. */
  #inFlightCount = 0;

  /** `onRestored` is called when a snapshot from the leader has replaced the log, and its state has to be loaded. */
  constructor(context: Context, limits: CompactionLimits, onRestored: (snapshot: Position) => void) {
    this.#context = context;
    this.#limits = { ...DEFAULT_COMPACTION_LIMITS, ...limits };
    this.#onRestored = onRestored;
    this.#core = context.core.snapshots;
    this.#state = context.state;
    this.#snapshots = context.storage.snapshots;
    this.#clock = context.clock;
    this.#thresholdBytes = limits.bytes ?? this.#thresholdBytesAfter(this.#snapshots.latest);
  }

  /** The bytes of entries that trigger the next snapshot. A restart has to load them all into memory. */
  #thresholdBytesAfter({ bytes }: Pick<SnapshotInfo, 'bytes'> = { bytes: 0 }): number {
    const maxLarge = Math.min(MAX_LARGE_SNAPSHOT_INTERVAL_BYTES, maxReplayBytes(this.#context.ledger));
    const normal = Math.min(LOG_TO_SNAPSHOT_RATIO * bytes, MAX_SNAPSHOT_INTERVAL_BYTES);
    const large = Math.min(LOG_TO_LARGE_SNAPSHOT_RATIO * bytes, maxLarge);
    return Math.max(MIN_SNAPSHOT_INTERVAL_BYTES, normal, large, bytes / MAX_WRITE_AMPLIFICATION);
  }

  /** Takes a snapshot now, and replies when it is durable. */
  requestSnapshot(responder: Responder): void {
    this.#queuedRequests.push(responder);
    this.#context.scheduleReadyCycle();
  }

  onApplied(entry: Entry): void {
    this.#entriesSinceSnapshot += 1;
    this.#bytesSinceSnapshot += entry.size;
  }

  /** Starts a snapshot if one is due or requested. `isServing`: this cycle applied writes or served reads. */
  afterReadyCycle(isServing: boolean): void {
    const isWriting = this.#context.memory.snapshot !== 'none';
    if (isServing && isWriting) this.#lastServedAt = this.#clock.now();
    if (isWriting && this.#isLogTooLongToReplay) this.#context.memory.snapshot = 'urgent';
    // A snapshot must not have a later term than the vote file, or the node could not start from it.
    if (isWriting || this.#state.isApplying || !this.#state.isVoteDurable) return;
    const isDue =
      this.#entriesSinceSnapshot >= this.#limits.entries ||
      this.#bytesSinceSnapshot >= this.#thresholdBytes ||
      this.#isSnapshotCorrupt;
    if (this.#queuedRequests.length > 0 || (isDue && this.#clock.now() >= this.#nextAttemptAt))
      this.#startSnapshot();
  }

  /** Whether the node could not restart if it crashed before its snapshot is written. */
  get #isLogTooLongToReplay(): boolean {
    const { memory, ledger } = this.#context;
    const replayBytes = ENCODED_ENTRY_BYTES * (this.#state.lastApplied - this.#state.snapshot.index);
    const reservedBytes = MAX_REPLAY_EXCESS * REPLAY_RATIO * ledger.heap.capacityBytes;
    // A restart does not have the copy of the store that the snapshot reads.
    return (
      replayBytes > reservedBytes + Math.max(0, memory.reservableBytes + ledger.accounts.snapshots.bytes)
    );
  }

  /** Makes a snapshot the newest, and sets the threshold for the next one in proportion to its size. */
  #promote(snapshotInfo: SnapshotInfo, isLocal: boolean): void {
    this.#snapshots.promote(snapshotInfo, isLocal);
    this.#thresholdBytes = this.#limits.bytes ?? this.#thresholdBytesAfter(snapshotInfo);
  }

  /** Removes log entries and snapshots that followers no longer need. Called periodically. */
  sweep(): void {
    if (this.#state.log.base.index < this.#compactableIndex) this.#compactLog(() => true);
    if (this.#core.inFlight.length < this.#inFlightCount) this.#prune();
  }

  #startSnapshot(): void {
    // Creating the file would fail, which stops the node.
    if (holdsLastCopy(this.#context)) {
      for (const responder of this.#queuedRequests.splice(0))
        responder.reply(failed(directoryDeleted(this.#state.id)));
      return;
    }
    const { log: raftLog, snapshot, applyingIndex: index } = this.#state;
    this.#activeRequests = this.#queuedRequests;
    this.#queuedRequests = [];
    if (index === snapshot.index && !this.#isSnapshotCorrupt) {
      this.#replyToRequests();
      return;
    }
    // The retained tail is limited to cached entries, since a thousand large entries would be too much to keep.
    const tailStart = Math.max(index - this.#limits.tail, raftLog.firstCachedIndex - 1, raftLog.base.index);
    const base = this.#positionOf(Math.min(index, tailStart));
    const header = { ...this.#positionOf(index), configuration: this.#state.configurationAt(index), base };
    this.#context.memory.snapshot = 'writing';
    this.#entriesSinceSnapshot = 0;
    this.#bytesSinceSnapshot = 0;
    const startedAt = this.#clock.now();
    const frozen = new FrozenStore(this.#context.store);
    const onShortHeap = (): void => {
      this.#context.memory.snapshot = 'urgent';
    };
    this.#context.memory.readers.add(onShortHeap);
    const onWritten = (snapshotInfo: SnapshotInfo | undefined) => {
      this.#context.memory.readers.delete(onShortHeap);
      this.#context.memory.snapshot = 'none';
      frozen.release();
      // The writes that have waited are checked before the next update of the accounts.
      this.#context.ledger.accounts.snapshots.set(pinnedBytes(this.#context.store));
      log('entry %d: %o, %d ms', index, snapshotInfo, this.#clock.now() - startedAt);
      this.#onSnapshotWritten(header, snapshotInfo);
    };
    this.#snapshots.write(header, frozen.records(), onWritten, {
      startSlice: () =>
        this.#context.scheduler.startSlice('snapshot', this.#isThrottled ? SLICE_FRACTION_UNDER_LOAD : 1),
      pauseAfter: sliceMs => (this.#isThrottled ? PAUSE_TO_SLICE_RATIO * sliceMs : 0),
    });
  }

  /** A snapshot yields to requests, until the old data that it keeps alive exceeds the free memory. */
  get #isThrottled(): boolean {
    const { memory, ledger } = this.#context;
    const isServing = this.#clock.now() - this.#lastServedAt < IDLE_THRESHOLD_MS;
    return isServing && ledger.accounts.snapshots.bytes < memory.reservableBytes && !memory.mustAwaitSnapshot;
  }

  #positionOf(index: number): Position {
    const term = this.#state.log.termAt(index);
    if (term === undefined) throw new BrokenInvariantError(`applied entry ${index} is not in the log`);
    return { index, term };
  }

  #onSnapshotWritten({ index, base }: SnapshotHeader, snapshotInfo: SnapshotInfo | undefined): void {
    const isSuperseded = index < this.#state.snapshot.index;
    if (isSuperseded) {
      this.#replyToRequests(); // a newer one has come from the leader
    } else if (snapshotInfo === undefined) {
      this.#nextAttemptAt = this.#clock.now() + DISK_FULL_RETRY_MS;
      this.#entriesSinceSnapshot = this.#limits.entries;
      const message =
        'the snapshot could not be written: check whether the disk of this node is full, and try again';
      for (const responder of this.#activeRequests.splice(0))
        responder.reply(failed(failure('NO_SPACE', message, { definite: false })));
    } else {
      this.#isSnapshotCorrupt = false;
      this.#promote(snapshotInfo, true);
      this.#core.compact(snapshotInfo);
      // The log files keep the entries since the previous snapshot anyway, so the core keeps them too, for followers
      // that were briefly down. An explicitly requested snapshot compacts as far as it can.
      const wasRequested = this.#activeRequests.length > 0;
      this.#compactableIndex = wasRequested
        ? base.index
        : Math.min(base.index, this.#snapshots.logRetentionIndex);
      this.#compactLog(id => this.#isConnected(id));
      this.#prune();
      this.#replyToRequests();
    }
    this.#context.scheduleReadyCycle();
  }

  /** The log is not retained for nodes that are unreachable. */
  #isConnected(id: string): boolean {
    return this.#state.progress.get(id)?.isReachable === true && this.#context.transport.isUp(id);
  }

  /** Compacts the log in the core, and then to the same index on disk. */
  #compactLog(isHeldFor: (id: string) => boolean): void {
    const { storage } = this.#context;
    const oldBaseIndex = this.#state.log.base.index;
    const minIndex = storage.indexWithinBytes(storage.isFull ? 0 : this.#limits.catchUp);
    const base = this.#core.compactLog(this.#compactableIndex, { minIndex, isHeldFor });
    if (base.index > oldBaseIndex) storage.compact(base);
  }

  /** Removes the snapshots that are no longer needed. */
  #prune(): void {
    const { inFlight } = this.#core;
    this.#inFlightCount = inFlight.length;
    this.#snapshots.prune(inFlight);
  }

  #replyToRequests(): void {
    const { index, term } = this.#state.snapshot;
    for (const responder of this.#activeRequests.splice(0))
      responder.reply({ ok: true, rev: this.#context.store.rev, index, term });
  }

  /** Reads the next chunks of a snapshot for a follower. Empty if the file is corrupt. */
  readChunks(to: string, message: InstallSnapshot): readonly InstallSnapshot[] {
    const { lastIndex: index, lastTerm: term, offset } = message;
    const chunks: InstallSnapshot[] = [];
    // A chunk has whole records, so a large value makes it several times as long.
    const maxBytes = THRESHOLDS.snapshotChunksPerCycle * this.#limits.chunkBytes;
    for (let nextOffset = offset; ;) {
      const result = this.#snapshots.readChunk({ index, term }, nextOffset, this.#limits.chunkBytes);
      if (result === undefined) {
        this.#core.onSnapshotCorrupt({ index, term });
        this.#isSnapshotCorrupt ||= index === this.#state.snapshot.index;
        return [];
      }
      const { lines: chunk, end, bytes, hash } = result;
      chunks.push({ ...message, offset: nextOffset, chunk, bytes, hash });
      nextOffset = end;
      if (end < bytes && end - offset < maxBytes) continue;
      this.#core.onChunksSent(to, index, end < bytes ? end : undefined);
      return chunks;
    }
  }

  /** Replaces this node's log with a durable snapshot from the leader, unless the node has caught up meanwhile. */
  install(snapshotInfo: SnapshotInfo, { configuration }: SnapshotHeader): void {
    if (!this.#core.needsSnapshot(snapshotInfo)) return;
    this.#snapshots.cancelWrite();
    const logContinues = this.#core.restore(snapshotInfo, configuration);
    this.#promote(snapshotInfo, false);
    this.#onRestored(snapshotInfo);
    this.#entriesSinceSnapshot = 0;
    this.#bytesSinceSnapshot = 0;
    this.#compactableIndex = snapshotInfo.index;
    // If the log is reset instead, the storage removes the old entries itself once the reset is durable.
    if (logContinues) this.#context.storage.compact(snapshotInfo);
    this.#prune();
    this.#context.scheduleReadyCycle();
  }

  shutDown(): void {
    const responders = [...this.#activeRequests.splice(0), ...this.#queuedRequests.splice(0)];
    for (const responder of responders) responder.reply(failed(shuttingDown()));
  }
}
