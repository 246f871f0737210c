import type { Clock } from '../../../src/ports/clock.ts';
import type { SnapshotCore } from '../../../src/raft/core.ts';
import type { Position } from '../../../src/raft/log.ts';
import type { InstallSnapshot } from '../../../src/raft/messages.ts';
import type { State } from '../../../src/raft/state.ts';
import { SNAPSHOT_TIMEOUT_MS } from '../../../src/wire/limits.ts';
import { snapshotLimitsOf } from '../../memory/headroom.ts';
import { needsMargin, warnOfTightHeap } from '../../memory/heap-too-small.ts';
import type { Ledger } from '../../memory/ledger.ts';
import { logger } from '../../ports/events.ts';
import type { SnapshotReceiver, SnapshotStorage } from '../../ports/storage.ts';
import { FutureFormatError, OutdatedVersionError } from '../../state/command-levels.ts';
import type { Store } from '../../state/store.ts';
import type { Work } from '../../state/work.ts';
import type { ReplicaContext } from '../context.ts';
import type { Scheduler } from '../scheduler.ts';
import type { Compaction } from './compaction.ts';

const log = logger('snapshots');

/**
 * A chunk is buffered if it starts within this many bytes of the next one to append. As in TCP, the limit is on offsets,
 * so that later chunks never take the room of a missing one. It exceeds a leader's in-flight window.
 */
const RECEIVE_WINDOW_BYTES = 8_388_608;

type Context = Pick<
  ReplicaContext,
  'core' | 'state' | 'storage' | 'clock' | 'scheduler' | 'ledger' | 'scheduleReadyCycle'
>;

/** Receives a snapshot from the leader in chunks. It has no effect until it is complete and durable. */
export class IncomingSnapshot {
  readonly #scheduleReadyCycle: () => void;
  readonly #core: SnapshotCore;
  readonly #state: State;
  readonly #snapshots: SnapshotStorage<Store>;
  readonly #clock: Clock;
  readonly #scheduler: Scheduler;
  readonly #compaction: Pick<Compaction, 'install'>;
  readonly #ledger: Ledger;
  readonly #maxStateBytes: number;
  #incoming: SnapshotReceiver | undefined;
  #lastChunkAt = 0;
  readonly #chunks = new Map<number, readonly string[]>();

  constructor(
    { core, state, storage, clock, scheduler, ledger, scheduleReadyCycle }: Context,
    compaction: Pick<Compaction, 'install'>,
  ) {
    this.#scheduleReadyCycle = scheduleReadyCycle;
    this.#core = core.snapshots;
    this.#state = state;
    this.#snapshots = storage.snapshots;
    this.#clock = clock;
    this.#scheduler = scheduler;
    this.#compaction = compaction;
    this.#ledger = ledger;
    this.#maxStateBytes = snapshotLimitsOf(ledger).stateBytes;
  }

  /** Whether the snapshot would not fit in the heap. The transfer then stalls, and this node keeps its old state. */
  get isTooLarge(): boolean {
    return (this.#incoming?.stateBytes ?? 0) > this.#maxStateBytes;
  }

  /** Buffers a chunk, since many may arrive at once and out of order. */
  receive({ lastIndex: index, lastTerm: term, offset, chunk, hash }: InstallSnapshot): void {
    const position = { index, term };
    const incoming = this.#receiverFor(position, hash);
    if (incoming === undefined) return; // the leader sends it again
    this.#lastChunkAt = this.#clock.now();
    const isNew = chunk.length > 0 && !this.#chunks.has(offset);
    const isInWindow = offset >= incoming.size && offset < incoming.size + RECEIVE_WINDOW_BYTES;
    if (isNew && isInWindow && !incoming.isSaving) this.#chunks.set(offset, chunk);
    // If the next chunk is missing, the leader has to know where to continue.
    if (!this.#chunks.has(incoming.size)) this.#core.acknowledgeChunks(position, incoming.size);
    this.#scheduleReadyCycle();
  }

  /** The receiver for a chunk's snapshot; undefined if another snapshot is being saved, or the disk is full. */
  #receiverFor(position: Position, hash: string): SnapshotReceiver | undefined {
    const { index, term } = position;
    const current = this.#incoming;
    if (current?.hash === hash && current.position.index === index && current.position.term === term)
      return current;
    if (current?.isSaving === true) return undefined;
    this.#chunks.clear();
    this.#incoming = this.#snapshots.receive(position, hash);
    return this.#incoming;
  }

  /** Appends buffered chunks for one time slice, and saves the snapshot once it is complete. */
  afterReadyCycle(): void {
    this.#discardStale();
    if (this.#incoming !== undefined)
      this.#scheduler.startSlice('snapshot').advance(this.#appendBufferedChunks(this.#incoming));
    if (!this.isTooLarge) this.#save();
  }

  /** Discards the snapshot if the transfer has timed out or the log has overtaken it. */
  #discardStale(): void {
    const incoming = this.#incoming;
    if (incoming === undefined || incoming.isSaving) return;
    const isStale = this.#clock.now() - this.#lastChunkAt > SNAPSHOT_TIMEOUT_MS;
    if (isStale || !this.#core.needsSnapshot(incoming.position)) this.#discard();
  }

  /** Each step is complete in itself, so the next Ready cycle starts over with the chunks that are left. */
  *#appendBufferedChunks(incoming: SnapshotReceiver): Work<void> {
    for (;;) {
      const chunk = this.#chunks.get(incoming.size);
      if (chunk === undefined || this.isTooLarge) return;
      this.#scheduleReadyCycle();
      if (!this.#appendChunk(incoming, chunk)) return;
      for (const offset of this.#chunks.keys()) if (offset < incoming.size) this.#chunks.delete(offset);
      this.#core.acknowledgeChunks(incoming.position, incoming.size);
      yield;
    }
  }

  /** Appends a chunk. If it is invalid or the disk is full, discards the whole snapshot and returns false. */
  #appendChunk(incoming: SnapshotReceiver, chunk: readonly string[]): boolean {
    try {
      if (incoming.append(chunk)) return true;
    } catch (error) {
      if (error instanceof FutureFormatError)
        throw new OutdatedVersionError(
          this.#state.id,
          `the leader sends it a snapshot, and ${error.message}`,
        );
      log('rejected the snapshot at index %d: %s', incoming.position.index, error);
      this.#core.acknowledgeChunks(incoming.position, 0);
    }
    this.#discard();
    return false;
  }

  #save(): void {
    const incoming = this.#incoming;
    const header = incoming?.header;
    if (incoming === undefined || header === undefined || incoming.isSaving || !this.#state.isVoteDurable)
      return;
    const { heap } = this.#ledger;
    if (needsMargin(heap, incoming.stateBytes)) warnOfTightHeap(heap, incoming.stateBytes);
    this.#snapshots.save(incoming, snapshotInfo => {
      this.#incoming = undefined;
      this.#chunks.clear();
      this.#compaction.install(snapshotInfo, header);
    });
  }

  #discard(): void {
    this.#incoming = undefined;
    this.#chunks.clear();
    this.#snapshots.discard();
  }
}
