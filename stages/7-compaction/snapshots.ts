import type { Configuration } from '../../src/raft/configuration.ts';
import type { Position } from '../../src/raft/log.ts';
import type {
  AppendEntriesAccepted,
  InstallSnapshot,
  InstallSnapshotResponse,
  Message,
} from '../../src/raft/messages.ts';
import type { LogRetention, Progress } from '../../src/raft/progress.ts';
import type { State } from '../../src/raft/state.ts';

/** How many election timeouts may pass without progress before the leader sends a newer snapshot instead. */
const MAX_SNAPSHOT_RETRIES = 20;
/** Bytes of a snapshot that may be sent to one node without an answer. The last turn may exceed it. */
const MAX_INFLIGHT_BYTES = 4 * 1_048_576;

/**
 * Log compaction (§7).
 *
 * The problem: the log grows for ever, and a node that starts has to apply all of it.
 *
 * The rule: a node writes its state to the disk, as a snapshot. Then it may remove the log entries that made this state. When
 * it starts again, it loads the snapshot and applies the entries after it. Each node does this by itself: applied entries
 * are committed, so no leader can change them.
 *
 * A follower may need entries that the leader has removed. Then the leader sends its snapshot instead, in pieces. If the
 * follower's log has the last entry of the snapshot, it keeps the entries after it. Otherwise it discards its whole log.
 *
 * This is correct only if the snapshot is durable before the entries are removed, and if a follower replaces nothing before it
 * has the whole snapshot. Until then it answers and votes with the log that it has.
 *
 * The leader sends several pieces without waiting for answers, up to the size of a window. Each answer says how many bytes
 * have arrived without a gap, and after a loss the leader continues there. Heartbeats and entries travel between the
 * pieces.
 *
 * Only `cut` decides which entries are removed, in memory and on the disk. It keeps those that a node will need after its
 * snapshot.
 */
export class Snapshots {
  readonly #state: State;

  constructor(state: State) {
    this.#state = state;
  }

  /** At the leader: a node needs entries that the log no longer has, so it gets the snapshot. */
  startSending(progress: Progress): void {
    const { snapshot } = this.#state;
    const { pendingSnapshot: pending } = progress;
    // A snapshot that is being sent is finished, even if there is a newer one. Otherwise, where snapshots are made faster than
    // they can be sent, none would ever arrive.
    const shouldResume =
      pending !== undefined &&
      (pending.snapshot.index === snapshot.index || pending.retries < MAX_SNAPSHOT_RETRIES);
    progress.becomeSnapshot(
      shouldResume && pending.snapshot.index > progress.matchIndex
        ? { ...pending, next: pending.offset, retries: pending.retries + 1 }
        : { snapshot, offset: 0, next: 0, retries: 0 },
    );
  }

  /** At the leader: the snapshots that are being sent. Their files must stay. */
  get inFlight(): readonly Position[] {
    return [...this.#state.progress.values()].flatMap(({ mode, pendingSnapshot: pending }) =>
      mode === 'snapshot' && pending !== undefined ? [pending.snapshot] : [],
    );
  }

  /** At the leader: the file of a snapshot is damaged. The nodes that were to get it get another one. */
  onSnapshotCorrupt({ index }: Position): void {
    for (const progress of this.#state.progress.values()) {
      if (progress.pendingSnapshot?.snapshot.index === index) progress.pendingSnapshot = undefined;
    }
  }

  /** Sends the next piece to each node that gets a snapshot, if there is room in its window. */
  broadcast(): void {
    const { progress: progressByNode, term } = this.#state;
    for (const [id, progress] of progressByNode) {
      if (progress.mode !== 'snapshot') continue;
      const { pendingSnapshot: pending } = progress;
      if (pending === undefined) {
        this.startSending(progress);
        continue;
      }
      const { next: nextOffset, offset, snapshot } = pending;
      if (nextOffset === undefined || nextOffset - offset >= MAX_INFLIGHT_BYTES) continue;
      pending.next = undefined;
      progress.isWaiting = true;
      const { index: lastIndex, term: lastTerm } = snapshot;
      const chunk = { lastIndex, lastTerm, offset: nextOffset, piece: [], bytes: 0, hash: '' };
      this.#state.send(id, { type: 'install', term, ...chunk });
    }
  }

  /** At the leader: the host has sent some pieces. `next` is the byte after them; undefined at the end of the file. */
  onChunksSent(to: string, snapshotIndex: number, nextOffset: number | undefined): void {
    const pending = this.#state.progress.get(to)?.pendingSnapshot;
    if (pending?.snapshot.index === snapshotIndex) pending.next = nextOffset;
  }

  /**
   * Handles the messages of this chapter, and the answers of nodes that get a snapshot. Returns whether it has handled the
   * message.
   */
  step(from: string, message: Message): boolean {
    switch (message.type) {
      case 'install':
        this.#onInstallSnapshot(from, message);
        return true;
      case 'installed':
        this.#onInstallSnapshotResponse(from, message);
        return true;
      case 'appended':
        return this.#onAppendAccepted(from, message);
      case 'append-refused':
        // An old answer must not stop the snapshot that is being sent.
        return this.#state.progress.get(from)?.mode === 'snapshot';
      default:
        return false;
    }
  }

  /** Returns false for a node that can go on with the entries of the log. */
  #onAppendAccepted(from: string, { match: matchIndex }: AppendEntriesAccepted): boolean {
    const progress = this.#state.progress.get(from);
    if (progress?.mode !== 'snapshot' || matchIndex >= this.#state.log.base.index) return false;
    // The node has the whole snapshot, but the log no longer has the entry after it. So the node needs the next snapshot.
    // A lower `match` is an old answer.
    if (matchIndex >= (progress.pendingSnapshot?.snapshot.index ?? Number.POSITIVE_INFINITY)) {
      progress.acknowledge(matchIndex);
      this.startSending(progress);
    }
    return true;
  }

  #onInstallSnapshot(from: string, message: InstallSnapshot): void {
    const { commitIndex, term } = this.#state;
    this.#state.checkCommitted(from, { index: message.lastIndex, term: message.lastTerm });
    // This node has committed everything that the snapshot has.
    if (message.lastIndex <= commitIndex)
      this.#state.sendWhenDurable(from, { type: 'appended', term, match: commitIndex });
    else this.#state.receiveChunk(message);
  }

  #onInstallSnapshotResponse(from: string, { lastIndex, offset }: InstallSnapshotResponse): void {
    const progress = this.#state.progress.get(from);
    const pending = progress?.pendingSnapshot;
    if (progress?.mode !== 'snapshot' || pending?.snapshot.index !== lastIndex) return;
    // No progress: the answer is old, a piece was lost, or the node cannot take more yet.
    if (offset === pending.offset) return;
    // The node has more than this leader sent, from an earlier leader, or it has lost what it had.
    const isOutsideWindow = offset < pending.offset || offset > (pending.next ?? offset);
    if (isOutsideWindow) pending.next = offset;
    pending.offset = offset;
    pending.retries = 0;
    progress.ticksWithoutProgress = 0;
  }

  /** At a follower: it has the first `offset` bytes of a snapshot. */
  acknowledgeChunks({ index: lastIndex, term: lastTerm }: Position, offset: number): void {
    const { leader, role, term } = this.#state;
    if (leader === null || role !== 'follower') return;
    this.#state.send(leader, { type: 'installed', term, lastIndex, lastTerm, offset });
  }

  /** Whether a snapshot has more than this node. */
  needsSnapshot({ index }: Position): boolean {
    return this.#state.role !== 'leader' && index > this.#state.commitIndex;
  }

  /**
   * Installs a durable snapshot from the leader. Returns whether the log on the disk continues, since it has the last entry of
   * the snapshot. If not, the log has to restart after the snapshot.
   */
  restore(snapshot: Position, configuration: Configuration): boolean {
    const logContinues = this.#state.restore(snapshot, configuration);
    const { leader, term } = this.#state;
    if (leader !== null)
      this.#state.sendWhenDurable(leader, { type: 'appended', term, match: snapshot.index });
    return logContinues;
  }

  /** This node has made a snapshot, and it is durable. */
  compact(snapshot: Position): void {
    this.#state.compact(snapshot);
  }

  /**
   * Removes entries from the log, and returns the position after which it then begins. This node no longer needs the entries
   * up to `through`. The leader keeps more for nodes that are catching up, but no entries up to `least`.
   */
  compactLog(throughIndex: number, { least: minIndex, isHeldFor }: LogRetention): Position {
    const { progress, log } = this.#state;
    const neededIndexes = [...progress].flatMap(([id, { mode, pendingSnapshot: pending, matchIndex }]) => {
      if (mode === 'snapshot' && pending !== undefined) return [pending.snapshot.index];
      return isHeldFor(id) ? [matchIndex] : [];
    });
    // If the log cannot reach back far enough for a node, the rest is of no use to that node.
    const retainedIndexes = neededIndexes.filter(index => index >= Math.max(minIndex, log.base.index));
    this.#state.compactLog(Math.min(throughIndex, ...retainedIndexes));
    return log.base;
  }
}
