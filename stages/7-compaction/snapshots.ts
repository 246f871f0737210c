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
import { sendLossCheck } from '../4-log-replication/flow-control.ts';

/** How many election timeouts a transfer may stall before the leader switches to a newer snapshot. */
const MAX_SNAPSHOT_RETRIES = 20;
/** The limit for unacknowledged snapshot data to one follower. The last batch of chunks may overshoot it. */
const MAX_INFLIGHT_BYTES = 4 * 1_048_576;

/**
 * Log compaction (§7).
 *
 * The problem: the log grows without bound, and a restarting node has to replay all of it.
 *
 * The rule: a node writes its state to disk as a snapshot, and may then discard the entries that the snapshot covers.
 * On restart it loads the snapshot and replays only the entries after it. Each node compacts independently: applied
 * entries are committed, so no leader can change them.
 *
 * If a follower needs entries that the leader has discarded, the leader sends its snapshot instead (InstallSnapshot).
 * If the follower's log contains the snapshot's last entry, it retains the entries after it. Otherwise it discards
 * its whole log.
 *
 * This is correct only if the snapshot is durable before entries are discarded, and if a follower replaces nothing
 * until it has the whole snapshot. Until then it responds and votes on the basis of its existing log.
 *
 * The snapshot is sent in chunks, pipelined up to an in-flight limit and interleaved with heartbeats. Each response
 * reports how many contiguous bytes have arrived, and after a loss the leader resumes there.
 *
 * `compactLog` alone decides which entries are discarded, in memory and on disk. It retains those that a follower
 * will need once its snapshot is installed.
 */
export class Snapshots {
  readonly #state: State;

  constructor(state: State) {
    this.#state = state;
  }

  /** Leader only: starts or resumes a snapshot transfer to a follower that needs compacted entries. */
  startSending(progress: Progress): void {
    const { snapshot } = this.#state;
    const { pendingSnapshot: pending } = progress;
    // Finish the current transfer even if there is a newer snapshot. Otherwise, if snapshots are taken faster than
    // they can be sent, none would ever arrive.
    const shouldResume =
      pending !== undefined &&
      (pending.snapshot.index === snapshot.index || pending.retries < MAX_SNAPSHOT_RETRIES);
    if (shouldResume && pending.snapshot.index > progress.matchIndex) {
      progress.becomeSnapshot({ ...pending, next: pending.offset, retries: pending.retries + 1 });
      return;
    }
    progress.becomeSnapshot({ snapshot, offset: 0, next: 0, retries: 0 });
  }

  /**
   * After a reconnect, the chunks in flight may be lost, or only their acknowledgements. So a transfer pauses, and an
   * empty AppendEntries follows the chunks. Its rejection resumes the transfer. Returns false if there is no transfer.
   */
  onLinkUp(peer: string): boolean {
    const progress = this.#state.progress.get(peer);
    if (progress?.mode !== 'snapshot') return false;
    progress.isWaiting = true;
    return sendLossCheck(this.#state, peer, progress);
  }

  /** Leader only: the snapshots being sent, whose files must not be deleted. */
  get inFlight(): readonly Position[] {
    return [...this.#state.progress.values()].flatMap(({ mode, pendingSnapshot: pending }) =>
      mode === 'snapshot' && pending !== undefined ? [pending.snapshot] : [],
    );
  }

  /** Leader only: abandons the transfers of a corrupt snapshot file. They restart with another snapshot. */
  onSnapshotCorrupt({ index }: Position): void {
    for (const progress of this.#state.progress.values()) {
      if (progress.pendingSnapshot?.snapshot.index === index) progress.pendingSnapshot = undefined;
    }
  }

  /** Sends the next chunk of each transfer that is within its in-flight limit. */
  broadcast(): void {
    for (const [id, progress] of this.#state.progress) {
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
      this.#sendChunk(id, snapshot, nextOffset);
    }
  }

  /** Sends InstallSnapshot (Figure 13). The host fills in `chunk`, `bytes` and `hash`. */
  #sendChunk(to: string, snapshot: Position, offset: number): void {
    const { index: lastIndex, term: lastTerm } = snapshot;
    const fields = { lastIndex, lastTerm, offset, chunk: [], bytes: 0, hash: '' };
    this.#state.send(to, { type: 'install', term: this.#state.term, ...fields });
  }

  /** Leader only: called after sending the chunks up to `nextOffset`, which is undefined at the end of the file. */
  onChunksSent(to: string, snapshotIndex: number, nextOffset: number | undefined): void {
    const pending = this.#state.progress.get(to)?.pendingSnapshot;
    if (pending?.snapshot.index === snapshotIndex) pending.next = nextOffset;
  }

  /**
   * Handles the messages of this chapter, and intercepts append responses from followers that are receiving a
   * snapshot. Returns whether the message was consumed.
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
        return this.#onAppendRejected(from);
      default:
        return false;
    }
  }

  /** Returns false if the follower can continue with normal log replication. */
  #onAppendAccepted(from: string, { match: matchIndex }: AppendEntriesAccepted): boolean {
    const progress = this.#state.progress.get(from);
    if (progress?.mode !== 'snapshot' || matchIndex >= this.#state.log.base.index) return false;
    // The follower has installed the snapshot, but the entries after it have since been compacted, so it needs a
    // newer one. A lower `matchIndex` is a stale response.
    if (matchIndex >= (progress.pendingSnapshot?.snapshot.index ?? Number.POSITIVE_INFINITY)) {
      progress.acknowledge(matchIndex);
      this.startSending(progress);
    }
    return true;
  }

  /** A rejected AppendEntries never aborts a transfer. It resumes a stalled one, since no chunk is still in flight. */
  #onAppendRejected(from: string): boolean {
    const progress = this.#state.progress.get(from);
    if (progress?.mode !== 'snapshot') return false;
    if (progress.pendingSnapshot?.next === undefined) this.startSending(progress);
    return true;
  }

  #onInstallSnapshot(from: string, message: InstallSnapshot): void {
    const { commitIndex, term } = this.#state;
    this.#state.checkCommitted(from, { index: message.lastIndex, term: message.lastTerm });
    // Everything in the snapshot is already committed here.
    if (message.lastIndex <= commitIndex)
      this.#state.sendWhenDurable(from, { type: 'appended', term, match: commitIndex });
    else this.#state.receiveChunk(message);
  }

  #onInstallSnapshotResponse(from: string, { lastIndex, offset }: InstallSnapshotResponse): void {
    const progress = this.#state.progress.get(from);
    const pending = progress?.pendingSnapshot;
    if (progress?.mode !== 'snapshot' || pending?.snapshot.index !== lastIndex) return;
    // No progress: the response is stale, a chunk was lost, or the follower cannot accept more yet.
    if (offset === pending.offset) return;
    // The follower is ahead, thanks to an earlier leader, or it has lost what it had received.
    const isOutsideWindow = offset < pending.offset || offset > (pending.next ?? offset);
    if (isOutsideWindow) pending.next = offset;
    pending.offset = offset;
    pending.retries = 0;
    progress.ticksWithoutProgress = 0;
  }

  /** Follower only: acknowledges the first `offset` bytes of a snapshot. */
  acknowledgeChunks({ index: lastIndex, term: lastTerm }: Position, offset: number): void {
    const { leader, role, term } = this.#state;
    if (leader === null || role !== 'follower') return;
    this.#state.send(leader, { type: 'installed', term, lastIndex, lastTerm, offset });
  }

  /** Whether a snapshot is ahead of this node's commit index. */
  needsSnapshot({ index }: Position): boolean {
    return this.#state.role !== 'leader' && index > this.#state.commitIndex;
  }

  /** Installs a durable snapshot from the leader. Returns false if the log on disk has to be reset to it. */
  restore(snapshot: Position, configuration: Configuration): boolean {
    const logContinues = this.#state.restore(snapshot, configuration);
    const { leader, term } = this.#state;
    if (leader !== null)
      this.#state.sendWhenDurable(leader, { type: 'appended', term, match: snapshot.index });
    return logContinues;
  }

  /** Records a durable snapshot that this node has taken. */
  compact(snapshot: Position): void {
    this.#state.compact(snapshot);
  }

  /**
   * Discards the entries up to `throughIndex` and returns the new base of the log. A leader retains more for
   * followers that are catching up, but nothing before `minIndex`.
   */
  compactLog(throughIndex: number, { minIndex, isHeldFor }: LogRetention): Position {
    const { progress, log } = this.#state;
    const neededIndexes = [...progress].flatMap(([id, { mode, pendingSnapshot: pending, matchIndex }]) => {
      if (mode === 'snapshot' && pending !== undefined) return [pending.snapshot.index];
      return isHeldFor(id) ? [matchIndex] : [];
    });
    // A follower that needs even older entries will get a snapshot anyway, so nothing is retained for it.
    const retainedIndexes = neededIndexes.filter(index => index >= Math.max(minIndex, log.base.index));
    this.#state.compactLog(Math.min(throughIndex, ...retainedIndexes));
    return log.base;
  }
}
