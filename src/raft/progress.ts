import type { Position } from './log.ts';

/** A snapshot that is being sent to another node. */
export interface PendingSnapshot {
  readonly snapshot: Position;
  /** Bytes of its file that have arrived. */
  offset: number;
  /** The byte at which the next piece begins. Undefined while the host reads a piece, and after the last one. */
  next: number | undefined;
  /** How often the leader has started again since the last piece arrived. */
  retries: number;
}

/** For which nodes the leader keeps more of its log than it needs itself. */
export interface LogRetention {
  /** Entries before this one are not kept for any node. */
  readonly least: number;
  /** Whether the log is kept for a node that gets entries. For a node that gets a snapshot it always is. */
  isHeldFor(id: string): boolean;
}

/** The best node to transfer leadership to: one that answers, and of these the one with the longest log. */
export function bestSuccessor(
  progress: ReadonlyMap<string, Progress>,
  mayLead: (id: string) => boolean,
): string | undefined {
  const candidates = [...progress].filter(([id]) => mayLead(id));
  const [best] = candidates.sort(
    ([, a], [, b]) => Number(b.isActive) - Number(a.isActive) || b.matchIndex - a.matchIndex,
  );
  return best?.[0];
}

/** What a leader knows of the log of another node, and how it sends to that node. */
export class Progress {
  /** The highest index that is known to be durable there. */
  matchIndex = 0;
  /** The index of the next entry to send. */
  nextIndex: number;
  /**
   * `probe`: the leader does not know yet how far the logs agree, and sends one message at a time. `stream`: it knows, and
   * sends entries without waiting for answers, up to the size of the window. `snapshot`: the log no longer has the next
   * entry for this node, so the leader sends a snapshot (§7), in pieces and also up to a window.
   */
  mode: 'probe' | 'stream' | 'snapshot' = 'probe';
  /** In `snapshot`: the snapshot that is being sent. */
  pendingSnapshot: PendingSnapshot | undefined;
  /** In `probe` and `snapshot`: the leader waits for an answer. In `stream`: the host is reading entries from the disk. */
  isWaiting = false;
  /** In `stream`: the messages without an answer, oldest first. */
  readonly #inFlight: { readonly lastIndex: number; readonly size: number }[] = [];
  #inFlightBytes = 0;
  /** The commit index that the last message carried. */
  sentCommitIndex = 0;
  /** Ticks without progress, while the leader waits for an answer. */
  ticksWithoutProgress = 0;
  /** The node has said that its memory is full. */
  isFull = false;
  /** Whether the node has sent anything since the leader last counted its majority, and in the period before that. */
  isActive = true;
  wasActive = true;
  /** The latest round of heartbeats that it has answered. */
  ackedRound = 0;

  constructor(nextIndex: number) {
    this.nextIndex = nextIndex;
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

  /** In `stream`: the host has read entries from the disk, up to this one, and sent them. */
  onStoredEntriesSent(lastIndex: number, size: number): void {
    this.isWaiting = false;
    this.onEntriesSent(lastIndex, size);
  }

  /** Everything up to an index has arrived, which makes room in the window. */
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

  /** Starts again at an index, one message at a time. */
  becomeProbe(nextIndex: number): void {
    this.mode = 'probe';
    this.#resetInFlight();
    this.nextIndex = Math.max(nextIndex, this.matchIndex + 1);
  }

  /** Starts to send a snapshot, or continues after the last piece that arrived. */
  becomeSnapshot(pending: PendingSnapshot): void {
    this.mode = 'snapshot';
    this.#resetInFlight();
    this.pendingSnapshot = pending;
    this.nextIndex = this.matchIndex + 1;
  }

  /** Everything that was sent and not answered may be lost. */
  #resetInFlight(): void {
    this.isWaiting = false;
    this.ticksWithoutProgress = 0;
    this.#inFlight.length = 0;
    this.#inFlightBytes = 0;
  }
}
