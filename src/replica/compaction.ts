import { imageOf } from '../state/image.ts';
import { Store } from '../state/store.ts';
import type { Clock } from '../ports/clock.ts';
import { logger } from '../ports/events.ts';
import type { Responder } from '../ports/requests.ts';
import type { SnapshotExtent, SnapshotHead, Snapshots } from '../ports/storage.ts';
import type { SnapshotCore } from '../raft/core.ts';
import type { Entry, Position } from '../raft/log.ts';
import type { Install } from '../raft/messages.ts';
import type { State } from '../raft/state.ts';
import { failure } from '../wire/errors.ts';
import { failed } from '../wire/reply.ts';
import type { ReplicaContext } from './context.ts';
import { shuttingDown } from './leadership.ts';

const log = logger('snapshots');

/** When the log is compacted: after this many entries, or bytes of entries, since the last snapshot. */
export interface CompactionLimits {
  readonly entries?: number;
  /** By default 16 times the size of the last snapshot, within limits (see `#mostBytesAfter`). */
  readonly bytes?: number;
  /** Entries before a snapshot that stay in the log, if they are in memory, for followers that are a little behind. */
  readonly tail?: number;
  /** Bytes of a piece of a snapshot, which a follower handles in one turn. */
  readonly piece?: number;
  /** Bytes of the log that a leader keeps for nodes that are catching up. */
  readonly catchUp?: number;
}

export const DEFAULT_LIMITS = { entries: 300_000, tail: 1_000, piece: 131_072, catchUp: 1_073_741_824 };

/** For the stages before snapshots: the log keeps everything. */
export const NO_COMPACTION: CompactionLimits = {
  entries: Number.POSITIVE_INFINITY,
  bytes: Number.POSITIVE_INFINITY,
};

/** Bytes of entries between two snapshots, at least: a small store must not write snapshots all the time. */
export const LEAST_BYTES = 16_777_216;
/**
 * To write as many bytes of a snapshot as of the log costs a quarter of the throughput. So there are this many times the
 * bytes of a snapshot between two, and it costs a few hundredths.
 */
const LOG_PER_SNAPSHOT = 16;
/** Bytes of entries between two snapshots, at most, unless the snapshot is large: a start has to read them. */
export const MOST_BYTES = 67_108_864;
/**
 * With large values, the snapshot itself soon has more bytes than that. Then there are this many times its bytes of entries
 * before the next one, up to a limit. Otherwise the disk would mostly write snapshots.
 */
const LOG_PER_LARGE_SNAPSHOT = 4;
const MOST_BYTES_OF_LARGE = 6 * MOST_BYTES;
/** A snapshot has at most this many times the bytes of the entries before it, however large the store is. */
const MOST_EFFORT = 4;

/** Pieces of a snapshot that leave in one turn. */
const PIECES = 8;

/** After this many milliseconds without a request, a snapshot is written at full speed. */
const LULL = 50;
/** Milliseconds until the next attempt when the disk was full. */
const RETRY = 10_000;

type Context = Pick<
  ReplicaContext,
  'core' | 'state' | 'storage' | 'store' | 'transport' | 'clock' | 'memory' | 'scheduleTurn'
>;

/**
 * Makes the snapshots of a node, sends them to other nodes, and installs those of the leader, which `IncomingSnapshot`
 * receives. The core decides which entries the log no longer needs, and this class removes them from the disk.
 */
export class Compaction {
  readonly #context: Context;
  readonly #limits: CompactionLimits & typeof DEFAULT_LIMITS;
  readonly #onRestored: (state: Store, index: number) => void;
  readonly #core: SnapshotCore;
  readonly #state: State;
  readonly #snapshots: Snapshots<Store>;
  readonly #clock: Clock;
  /** Entries, and their bytes, since the last snapshot. */
  #entries = 0;
  #bytes = 0;
  /** Bytes of entries after which the next snapshot is due. */
  #mostBytes: number;
  #isWriting = false;
  /** The newest snapshot is damaged, so a new one is made even if nothing has changed. */
  #isDamaged = false;
  #notBefore = Number.NEGATIVE_INFINITY;
  /** When a request was last served while a snapshot was being written. */
  #servedAt = Number.NEGATIVE_INFINITY;
  /** Requests for the snapshot that is being written, and requests that came after it was begun. */
  #asked: Responder[] = [];
  #waiting: Responder[] = [];
  /** The entry up to which this node itself no longer needs the log. */
  #through = 0;
  /** How many snapshots were being sent when files were last removed. */
  #sending = 0;

  /**
   * `onRestored` is called when a snapshot from the leader has replaced the state: everything up to its index is
   * applied.
   */
  constructor(context: Context, limits: CompactionLimits, onRestored: (state: Store, index: number) => void) {
    this.#context = context;
    this.#limits = { ...DEFAULT_LIMITS, ...limits };
    this.#onRestored = onRestored;
    this.#core = context.core.snapshots;
    this.#state = context.state;
    this.#snapshots = context.storage.snapshots;
    this.#clock = context.clock;
    this.#mostBytes = limits.bytes ?? this.#mostBytesAfter(this.#snapshots.latest);
  }

  /** Bytes of entries between the last snapshot and the next. A start has to read them into memory. */
  #mostBytesAfter({ bytes: last }: Pick<SnapshotExtent, 'bytes'> = { bytes: 0 }): number {
    const usual = Math.min(LOG_PER_SNAPSHOT * last, MOST_BYTES);
    const large = Math.min(LOG_PER_LARGE_SNAPSHOT * last, this.#context.memory.bounded(MOST_BYTES_OF_LARGE));
    return Math.max(LEAST_BYTES, usual, large, last / MOST_EFFORT);
  }

  /** Makes a snapshot now, and answers when it is done. */
  request(responder: Responder): void {
    this.#waiting.push(responder);
    this.#context.scheduleTurn();
  }

  applied(entry: Entry): void {
    this.#entries += 1;
    this.#bytes += entry.size;
  }

  /** Called at the end of each turn. `isServing`: in this turn, changes were applied or reads were answered. */
  afterTurn(isServing: boolean): void {
    if (isServing && this.#isWriting) this.#servedAt = this.#clock.now();
    // A snapshot must not have a later term than the vote file, or the node could not start from it.
    if (this.#isWriting || this.#state.isApplying || !this.#state.isVoteDurable) return;
    const isDue = this.#entries >= this.#limits.entries || this.#bytes >= this.#mostBytes || this.#isDamaged;
    if (this.#waiting.length > 0 || (isDue && this.#clock.now() >= this.#notBefore)) this.#begin();
  }

  /** Makes a snapshot the newest. The next is due after entries in proportion to its size. */
  #promote(extent: SnapshotExtent, isOwn: boolean): void {
    this.#snapshots.promote(extent, isOwn);
    this.#mostBytes = this.#limits.bytes ?? this.#mostBytesAfter(extent);
  }

  /** Removes log entries and snapshots that other nodes no longer need. Called regularly. */
  sweep(): void {
    if (this.#state.log.base.index < this.#through) this.#cut(() => true);
    if (this.#core.underWay.length < this.#sending) this.#prune();
  }

  #begin(): void {
    const { log: entries, snapshot, handed: index } = this.#state;
    this.#asked = this.#waiting;
    this.#waiting = [];
    if (index === snapshot.index && !this.#isDamaged) {
      this.#confirmSnapshot();
      return;
    }
    // Only entries in memory count for the tail, since a thousand large entries would be too much.
    const least = Math.max(index - this.#limits.tail, entries.firstCached - 1, entries.base.index);
    const base = this.#positionOf(Math.min(index, least));
    const head = { ...this.#positionOf(index), configuration: this.#state.configurationAt(index), base };
    this.#isWriting = true;
    this.#entries = 0;
    this.#bytes = 0;
    const began = this.#clock.now();
    const copy = new Store(this.#context.store);
    const written = (extent: SnapshotExtent | undefined) => {
      this.#isWriting = false;
      log('entry %d: %o, %d ms', index, extent, this.#clock.now() - began);
      this.#written(head, extent);
    };
    const isServing = () => this.#clock.now() - this.#servedAt < LULL;
    this.#snapshots.write(head, imageOf(copy), written, isServing);
  }

  #positionOf(index: number): Position {
    const term = this.#state.log.termAt(index);
    if (term === undefined) throw new Error(`broken invariant: ${index} is applied, and not in the log`);
    return { index, term };
  }

  #written({ index, base }: SnapshotHead, extent: SnapshotExtent | undefined): void {
    const isOvertaken = index < this.#state.snapshot.index;
    if (isOvertaken) {
      this.#confirmSnapshot(); // a newer one has come from the leader
    } else if (extent === undefined) {
      this.#notBefore = this.#clock.now() + RETRY;
      this.#entries = this.#limits.entries;
      const words =
        'the snapshot could not be written: check whether the disk of this node is full, and try again';
      for (const responder of this.#asked)
        responder.answer(failed(failure('NO_SPACE', words, { definite: false })));
      this.#asked = [];
    } else {
      this.#isDamaged = false;
      this.#promote(extent, true);
      this.#core.compact(extent);
      // The files keep the entries since the snapshot before this one. So the log keeps them, too, for nodes that
      // were away for a short time. But after a request for a snapshot the log should be short.
      const isAsked = this.#asked.length > 0;
      this.#through = isAsked ? base.index : Math.min(base.index, this.#snapshots.keepsLogFrom);
      this.#cut(id => this.#takesPart(id));
      this.#prune();
      this.#confirmSnapshot();
    }
    this.#context.scheduleTurn();
  }

  /** Whether another node is connected. The log is not kept for nodes that are away. */
  #takesPart(id: string): boolean {
    const { isActive = false, wasActive = false } = this.#state.progress.get(id) ?? {};
    return (isActive || wasActive) && this.#context.transport.isUp(id);
  }

  /** Lets the core cut the log, and cuts the log on the disk at the same place. */
  #cut(isHeldFor: (id: string) => boolean): void {
    const { storage } = this.#context;
    const before = this.#state.log.base.index;
    const least = storage.reach(storage.isFull ? 0 : this.#limits.catchUp);
    const base = this.#core.cut(this.#through, { least, isHeldFor });
    if (base.index > before) storage.compact(base);
  }

  /** Removes the snapshots that are no longer needed. */
  #prune(): void {
    const { underWay } = this.#core;
    this.#sending = underWay.length;
    this.#snapshots.prune(underWay);
  }

  /** Answers the requests for the snapshot, which is there now. */
  #confirmSnapshot(): void {
    const { index, term } = this.#state.snapshot;
    const asked = this.#asked;
    this.#asked = [];
    for (const responder of asked) responder.answer({ ok: true, rev: this.#context.store.rev, index, term });
  }

  /** The next pieces of a snapshot for another node, with their lines. Empty when the file is damaged. */
  pieces(to: string, message: Install): readonly Install[] {
    const { lastIndex: index, lastTerm: term, offset } = message;
    const pieces: Install[] = [];
    for (let next = offset; ; ) {
      const found = this.#snapshots.piece({ index, term }, next, this.#limits.piece);
      if (found === undefined) {
        this.#core.damaged({ index, term });
        this.#isDamaged ||= index === this.#state.snapshot.index;
        return [];
      }
      const { lines: piece, end, bytes, hash } = found;
      pieces.push({ ...message, offset: next, piece, bytes, hash });
      next = end;
      if (end < bytes && pieces.length < PIECES) continue;
      this.#core.sent(to, index, end < bytes ? end : undefined);
      return pieces;
    }
  }

  /** A snapshot from the leader is durable. It replaces the state of this node, unless the state is newer by now. */
  install(extent: SnapshotExtent, { configuration }: SnapshotHead, state: Store): void {
    if (!this.#core.wants(extent)) return;
    this.#snapshots.cancelWrite();
    const isContinued = this.#core.restore(extent, configuration);
    this.#promote(extent, false);
    this.#onRestored(state, extent.index);
    this.#entries = 0;
    this.#bytes = 0;
    this.#through = extent.index;
    // If the log restarts, the storage removes the old entries itself, once the restart is durable.
    if (isContinued) this.#context.storage.compact(extent);
    this.#prune();
    this.#context.scheduleTurn();
  }

  /** This node stops, so requests for a snapshot fail. */
  shutDown(): void {
    const asked = [...this.#asked, ...this.#waiting];
    this.#asked = [];
    this.#waiting = [];
    for (const responder of asked) responder.answer(failed(shuttingDown()));
  }
}
