import type { Timing } from '../../src/raft/core.ts';
import type {
  Heartbeat,
  HeartbeatResponse,
  Message,
  ReadIndex,
  ReadIndexResponse,
} from '../../src/raft/messages.ts';
import type { Progress } from '../../src/raft/progress.ts';
import { LostEntriesError } from '../../src/raft/safety-errors.ts';
import type { State } from '../../src/raft/state.ts';
import type { Replication } from '../4-log-replication/replication.ts';

/**
 * The latest ReadIndex request of each node; the key undefined is this node. Granting a request also grants that
 * node's earlier ones, so requests do not pile up while the leader cannot confirm them.
 */
type PendingReads = Map<string | undefined, number>;

/** A round of heartbeats, and the reads that it confirms. */
interface HeartbeatRound {
  readonly number: number;
  /** The read index: the commit index when the round started, which covers every write acknowledged before then. */
  readonly index: number;
  readonly reads: PendingReads;
}

/**
 * Heartbeats (§5.2) and linearizable reads (ReadIndex, §8 and thesis §6.4).
 *
 * The problem: a follower cannot tell an idle leader from a dead one. A lost message goes unnoticed until the next
 * one arrives. And a partitioned leader does not know that it is, and serves stale reads.
 *
 * The rule: in each round the leader sends a heartbeat to every node and counts the responses. If it does not hear
 * from a majority, it rejects requests instead of letting them hang.
 *
 * A read is served only after a majority has acknowledged a round that started after the read arrived. That proves
 * that no newer leader existed at the time, so this node's commit index was current. One round confirms all earlier
 * reads. The one exception is a follower that forms a majority with the leader (see `#onReadIndex`).
 */
export class Heartbeats {
  readonly #state: State;
  readonly #replication: Replication;
  readonly #timing: Timing;
  #ticksSinceRound = 0;
  #ticksSinceQuorumCheck = 0;
  #ticksSinceLeader = 0;
  #round = 0;
  #pendingReads: PendingReads = new Map();
  #unconfirmedRounds: HeartbeatRound[] = [];

  constructor(state: State, replication: Replication, timing: Timing) {
    this.#state = state;
    this.#replication = replication;
    this.#timing = timing;
  }

  /** Undefined at the leader. */
  get ticksSinceLeader(): number | undefined {
    return this.#state.role === 'leader' ? undefined : this.#ticksSinceLeader;
  }

  get round(): number {
    return this.#round;
  }

  /** Drops reads left over from an earlier term. Nodes that still wait for them will retry. */
  becomeLeader(): void {
    this.#ticksSinceRound = this.#timing.heartbeatTicks;
    this.#ticksSinceQuorumCheck = 0;
    this.#ticksSinceLeader = 0;
    this.#pendingReads = new Map();
    this.#unconfirmedRounds = [];
  }

  /** Called for every message from a peer. */
  recordActivity(from: string): void {
    if (from === this.#state.leader) this.#ticksSinceLeader = 0;
    const progress = this.#state.progress.get(from);
    if (progress !== undefined) progress.isActive = true;
  }

  /** Handles the messages of this chapter, and ignores all others. */
  step(from: string, message: Message): void {
    switch (message.type) {
      case 'heartbeat':
        this.#onHeartbeat(from, message);
        return;
      case 'heartbeat-answer':
        this.#onHeartbeatResponse(from, message);
        return;
      case 'read-index':
        this.#onReadIndex(from, message);
        return;
      case 'read-index-answer':
        this.#onReadIndexResponse(message);
    }
  }

  tick(): void {
    if (this.#state.role !== 'leader') {
      this.#ticksSinceLeader += 1;
      return;
    }
    this.#ticksSinceRound += 1;
    this.#ticksSinceQuorumCheck += 1;
    if (this.#ticksSinceQuorumCheck >= this.#timing.electionTicks) this.#checkQuorum();
    for (const [id, progress] of this.#state.progress) {
      if (!progress.isWaiting && progress.inFlight === 0) continue;
      progress.ticksWithoutProgress += 1;
      if (progress.ticksWithoutProgress >= this.#timing.electionTicks)
        this.#replication.checkForLoss(id, progress);
    }
  }

  /** Checks whether a majority has been heard from since the last check. */
  #checkQuorum(): void {
    const { id, quorum, progress } = this.#state;
    this.#ticksSinceQuorumCheck = 0;
    this.#state.hasQuorum = quorum.hasMajority(
      voter => voter === id || progress.get(voter)?.isActive === true,
    );
    for (const peer of progress.values()) {
      peer.wasActive = peer.isActive;
      peer.isActive = false;
    }
    if (this.#state.hasQuorum) return;
    // The outage may last, and reads must not pile up. Nodes that still wait for them will retry.
    this.#pendingReads = new Map();
    this.#unconfirmedRounds = [];
  }

  /** Requests the read index for a batch of reads. Called at most once per Ready cycle. */
  requestReadIndex(number: number): void {
    const { role, leader, term } = this.#state;
    if (role === 'leader') this.#pendingReads.set(undefined, number);
    else if (leader !== null) this.#state.send(leader, { type: 'read-index', term, number });
  }

  /** Starts a heartbeat round when one is due, or early when reads are waiting. */
  broadcast(): void {
    const state = this.#state;
    // Until a new leader has committed an entry of its own term, its commit index may be too low for reads (§8).
    const shouldConfirmReads = this.#pendingReads.size > 0 && state.commitIndex >= state.termStartIndex;
    if (!shouldConfirmReads && this.#ticksSinceRound < this.#timing.heartbeatTicks) return;
    this.#ticksSinceRound = 0;
    this.#round += 1;
    for (const [id, progress] of state.progress) this.#sendHeartbeat(id, progress);
    if (!shouldConfirmReads) return;
    this.#unconfirmedRounds.push({
      number: this.#round,
      index: state.commitIndex,
      reads: this.#pendingReads,
    });
    this.#pendingReads = new Map();
    this.#confirmReads();
  }

  #sendHeartbeat(to: string, progress: Progress): void {
    const state = this.#state;
    const commit = Math.min(state.commitIndex, progress.matchIndex);
    progress.sentCommitIndex = Math.max(progress.sentCommitIndex, commit);
    state.send(to, { type: 'heartbeat', term: state.term, commit, round: this.#round });
  }

  #onHeartbeat(from: string, { commit: leaderCommit, round }: Heartbeat): void {
    const { id, log } = this.#state;
    // The leader never sends a commit index beyond the entries that this node has acknowledged.
    if (leaderCommit > log.last.index) throw new LostEntriesError(id, leaderCommit, log.last.index);
    const { term, isFull } = this.#state;
    this.#state.commitTo(leaderCommit);
    this.#state.send(from, { type: 'heartbeat-answer', term, round, ...(isFull && { full: true }) });
  }

  #onHeartbeatResponse(from: string, { round, full = false }: HeartbeatResponse): void {
    const progress = this.#state.progress.get(from);
    if (progress === undefined) return;
    progress.ackedRound = Math.max(progress.ackedRound, round);
    progress.isFull = full;
    this.#confirmReads();
  }

  /**
   * A ReadIndex request is sent after its reads arrive, so like a heartbeat response it proves that the follower was
   * still in this term. If the sender and the leader form a majority, as two of three nodes do, no round is needed.
   */
  #onReadIndex(from: string, { number }: ReadIndex): void {
    const { id, role, quorum, term, commitIndex, termStartIndex } = this.#state;
    if (role !== 'leader') return;
    const progress = this.#state.progress.get(from);
    const isConfirmed = quorum.hasMajority(voter => voter === id || voter === from);
    if (progress === undefined || !isConfirmed || commitIndex < termStartIndex) {
      this.#pendingReads.set(from, number);
      return;
    }
    // The follower has to apply the read index, so it must learn that this index is committed.
    if (progress.sentCommitIndex < commitIndex) this.#sendHeartbeat(from, progress);
    this.#state.send(from, { type: 'read-index-answer', term, number, index: commitIndex });
  }

  #onReadIndexResponse({ term, number, index }: ReadIndexResponse): void {
    // The read index is committed, and the AppendEntries that says so may be queued behind large entries. If this node
    // has the leader's entry at that index, it has all earlier ones too (Log Matching).
    if (this.#state.log.termAt(index) === term) this.#state.commitTo(index);
    this.#state.grantRead({ number, index });
  }

  /** Grants the reads of each round that a majority has acknowledged. A later round acknowledges earlier ones too. */
  #confirmReads(): void {
    const { id, quorum, progress, term } = this.#state;
    for (let round = this.#unconfirmedRounds[0]; round !== undefined; round = this.#unconfirmedRounds[0]) {
      const { number: roundNumber, index, reads } = round;
      if (!quorum.hasMajority(voter => voter === id || (progress.get(voter)?.ackedRound ?? 0) >= roundNumber))
        return;
      this.#unconfirmedRounds.shift();
      for (const [from, number] of reads) {
        if (from === undefined) this.#state.grantRead({ number, index });
        else this.#state.send(from, { type: 'read-index-answer', term, number, index });
      }
    }
  }
}
