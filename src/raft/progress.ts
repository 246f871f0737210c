import type { Position } from './log.ts';

/** The state of a snapshot transfer to a follower. */
export interface PendingSnapshot {
  readonly snapshot: Position;
  /** Bytes that the follower has acknowledged. */
  offset: number;
  /** The offset of the next chunk to send. Undefined during a disk read or a stall, and after the last chunk. */
  next: number | undefined;
  /** Restarts of the transfer since it last made progress. */
  retries: number;
}

/** How much log the leader retains for lagging followers when it compacts. */
export interface LogRetention {
  /** Entries before this index are not retained for any follower. */
  readonly minIndex: number;
  /** Whether to retain entries for this follower. They are always retained for one that is receiving a snapshot. */
  isHeldFor(id: string): boolean;
}

/** The best target for a leadership transfer: of those with the highest rank, the active one with the longest log. */
export function bestSuccessor(
  progress: ReadonlyMap<string, Progress>,
  mayLead: (id: string) => boolean,
): string | undefined {
  const candidates = [...progress].filter(([id]) => mayLead(id));
  const [best] = candidates.sort(
    ([, a], [, b]) =>
      b.rank - a.rank || Number(b.isActive) - Number(a.isActive) || b.matchIndex - a.matchIndex,
  );
  return best?.[0];
}

/** The leader's replication state for one follower, modelled on etcd's `Progress`. */
export class Progress {
  /** The highest index known to be durable on the follower. */
  matchIndex = 0;
  /** The index of the next entry to send. */
  nextIndex: number;
  /**
   * - `probe`: the match point is unknown, so the leader sends one AppendEntries at a time.
   * - `stream`: the logs match, so the leader pipelines entries up to the in-flight limit.
   * - `snapshot`: the next entry has been compacted, so the leader sends a snapshot in chunks (§7).
   */
  mode: 'probe' | 'stream' | 'snapshot' = 'probe';
  pendingSnapshot: PendingSnapshot | undefined;
  /** In `probe` and `snapshot`: a response is outstanding. In `stream`: entries are being read from disk. */
  isWaiting = false;
  /** In `stream`: the unacknowledged messages, oldest first. */
  readonly #inFlight: { readonly lastIndex: number; readonly size: number }[] = [];
  #inFlightBytes = 0;
  /** The commit index that the last message carried. */
  sentCommitIndex = 0;
  /** Ticks since the follower last made progress, counted only while a response is outstanding. */
  ticksWithoutProgress = 0;
  /** The follower has reported that its memory is full. */
  isFull = false;
  /** Whether the follower was heard from in the current CheckQuorum period, and in the previous one. */
  isActive = true;
  wasActive = true;
  /** The latest heartbeat round that the follower has acknowledged. */
  ackedRound = 0;
  /** Orders the successors of the leader. It stays 0 unless nodes have leader priorities. */
  rank = 0;

  constructor(nextIndex: number) {
    this.nextIndex = nextIndex;
  }

  get isReachable(): boolean {
    return this.isActive || this.wasActive;
  }

  get inFlightBytes(): number {
    return this.#inFlightBytes;
  }

  get inFlight(): number {
    return this.#inFlight.length;
  }

  onEntriesSent(lastIndex: number, size: number): void {
    this.#inFlight.push({ lastIndex, size });
    this.#inFlightBytes += size;
    this.nextIndex = lastIndex + 1;
  }

  /** In `stream` mode: called when the entries up to `lastIndex` have been read from disk and sent. */
  onStoredEntriesSent(lastIndex: number, size: number): void {
    this.isWaiting = false;
    this.onEntriesSent(lastIndex, size);
  }

  /** Records that the follower has everything up to `matchIndex`, which frees in-flight capacity. */
  acknowledge(matchIndex: number): void {
    this.matchIndex = Math.max(this.matchIndex, matchIndex);
    this.ticksWithoutProgress = 0;
    this.isWaiting = false;
    for (
      let oldest = this.#inFlight[0];
      oldest !== undefined && oldest.lastIndex <= matchIndex;
      oldest = this.#inFlight[0]
    ) {
      this.#inFlight.shift();
      this.#inFlightBytes -= oldest.size;
    }
    this.nextIndex = Math.max(this.nextIndex, this.matchIndex + 1);
  }

  /** Restarts the timeout. A snapshot transfer pauses until the follower has caught up with what was sent. */
  onStalled(): void {
    this.ticksWithoutProgress = 0;
    if (this.pendingSnapshot !== undefined) this.pendingSnapshot.next = undefined;
  }

  becomeProbe(nextIndex: number): void {
    this.mode = 'probe';
    this.#resetInFlight();
    this.nextIndex = Math.max(nextIndex, this.matchIndex + 1);
  }

  /** Starts or resumes a snapshot transfer. */
  becomeSnapshot(pending: PendingSnapshot): void {
    this.mode = 'snapshot';
    this.#resetInFlight();
    this.pendingSnapshot = pending;
    this.nextIndex = this.matchIndex + 1;
  }

  /** Assumes that all unacknowledged messages are lost. */
  #resetInFlight(): void {
    this.isWaiting = false;
    this.ticksWithoutProgress = 0;
    this.#inFlight.length = 0;
    this.#inFlightBytes = 0;
  }
}
