import { FutureFormat, Outdated } from '../state/command-levels.ts';
import type { Store } from '../state/store.ts';
import { type Clock, TIME_SLICE } from '../ports/clock.ts';
import { logger } from '../ports/events.ts';
import type { Incoming, Snapshots } from '../ports/storage.ts';
import type { SnapshotCore } from '../raft/core.ts';
import type { Position } from '../raft/log.ts';
import type { Install } from '../raft/messages.ts';
import type { State } from '../raft/state.ts';
import type { Compaction } from './compaction.ts';
import type { ReplicaContext } from './context.ts';

const log = logger('snapshots');

/** Bytes of received pieces that may wait. This is more than the window of a leader. */
const MOST_WAITING = 8_388_608;
/** Milliseconds without a new piece after which an incomplete snapshot is discarded. */
const SNAPSHOT_TIMEOUT = 60_000;

type Context = Pick<ReplicaContext, 'core' | 'state' | 'storage' | 'clock' | 'scheduleTurn'>;

/** A snapshot that comes from the leader, piece by piece. Until it is durable as a whole, it changes nothing. */
export class IncomingSnapshot {
  readonly #scheduleTurn: () => void;
  readonly #core: SnapshotCore;
  readonly #state: State;
  readonly #snapshots: Snapshots<Store>;
  readonly #clock: Clock;
  readonly #compaction: Pick<Compaction, 'install'>;
  #incoming: Incoming<Store> | undefined;
  #lastPiece = 0;
  /** Pieces that wait, by their first byte. */
  readonly #pieces = new Map<number, readonly string[]>();
  #waitingBytes = 0;

  constructor(
    { core, state, storage, clock, scheduleTurn }: Context,
    compaction: Pick<Compaction, 'install'>,
  ) {
    this.#scheduleTurn = scheduleTurn;
    this.#core = core.snapshots;
    this.#state = state;
    this.#snapshots = storage.snapshots;
    this.#clock = clock;
    this.#compaction = compaction;
  }

  /** A piece has come. It waits, since many pieces may come at once, and in any order. */
  receive({ lastIndex: index, lastTerm: term, offset, piece, hash }: Install): void {
    const position = { index, term };
    const incoming = this.#receiving(position, hash);
    if (incoming === undefined) return; // the leader sends it again
    this.#lastPiece = this.#clock.now();
    const isNew = piece.length > 0 && offset >= incoming.size && !this.#pieces.has(offset);
    if (isNew && !incoming.isSaving && this.#waitingBytes < MOST_WAITING) {
      this.#pieces.set(offset, piece);
      this.#waitingBytes += sizeOf(piece);
    }
    // If the next piece is missing, the leader has to know where to continue.
    if (!this.#pieces.has(incoming.size)) this.#core.received(position, incoming.size);
    this.#scheduleTurn();
  }

  /** The snapshot that a piece belongs to; undefined when it cannot be received now. */
  #receiving(position: Position, hash: string): Incoming<Store> | undefined {
    const { index, term } = position;
    const current = this.#incoming;
    if (current?.hash === hash && current.position.index === index && current.position.term === term)
      return current;
    if (current?.isSaving === true) return undefined;
    this.#forgetPieces();
    this.#incoming = this.#snapshots.receive(position, hash);
    return this.#incoming;
  }

  /** Adds the pieces that have come, for a few milliseconds, and saves the snapshot when it is complete. */
  afterTurn(): void {
    this.#discardStale();
    this.#addPieces();
    this.#save();
  }

  /** Discards the snapshot when no more pieces come, or when the log has more. */
  #discardStale(): void {
    const incoming = this.#incoming;
    if (incoming === undefined || incoming.isSaving) return;
    const isStale = this.#clock.now() - this.#lastPiece > SNAPSHOT_TIMEOUT;
    if (isStale || !this.#core.wants(incoming.position)) this.#discard();
  }

  #addPieces(): void {
    const incoming = this.#incoming;
    if (incoming === undefined) return;
    const end = this.#clock.now() + TIME_SLICE;
    for (;;) {
      const piece = this.#pieces.get(incoming.size);
      if (piece === undefined) return;
      this.#scheduleTurn();
      if (this.#clock.now() > end || !this.#add(incoming, piece)) return;
      for (const [offset, passed] of this.#pieces) {
        if (offset >= incoming.size) continue;
        this.#pieces.delete(offset);
        this.#waitingBytes -= sizeOf(passed);
      }
      this.#core.received(incoming.position, incoming.size);
    }
  }

  /** Adds the next lines; false when the whole snapshot was discarded. */
  #add(incoming: Incoming<Store>, piece: readonly string[]): boolean {
    try {
      if (incoming.append(piece)) return true;
    } catch (error) {
      if (error instanceof FutureFormat)
        throw new Outdated(this.#state.id, `the leader sends it a snapshot, and ${error.message}`);
      log('the snapshot of entry %d is refused: %s', incoming.position.index, error);
      this.#core.received(incoming.position, 0);
    }
    this.#discard();
    return false;
  }

  #save(): void {
    const incoming = this.#incoming;
    const loaded = incoming?.loaded;
    if (incoming === undefined || loaded === undefined || incoming.isSaving || !this.#state.isVoteDurable)
      return;
    this.#snapshots.save(incoming, extent => {
      this.#incoming = undefined;
      this.#forgetPieces();
      this.#compaction.install(extent, loaded.head, loaded.state);
    });
  }

  #discard(): void {
    this.#incoming = undefined;
    this.#forgetPieces();
    this.#snapshots.discard();
  }

  #forgetPieces(): void {
    this.#pieces.clear();
    this.#waitingBytes = 0;
  }
}

function sizeOf(lines: readonly string[]): number {
  return lines.reduce((sum, line) => sum + Buffer.byteLength(line), 0);
}
