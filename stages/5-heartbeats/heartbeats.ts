import type { Timing } from '../../src/raft/core.ts';
import type {
  Heartbeat,
  HeartbeatResponse,
  Message,
  ReadIndex,
  ReadIndexResponse,
} from '../../src/raft/messages.ts';
import { LostEntriesError } from '../../src/raft/safety-errors.ts';
import type { State } from '../../src/raft/state.ts';
import type { Replication } from '../4-log-replication/replication.ts';

/**
 * The latest question of each node that has reads, by the node that asked; undefined stands for this node. Its answer counts
 * for the earlier questions of that node, too. So they do not pile up while the leader cannot answer.
 */
type PendingReads = Map<string | undefined, number>;

/** A round of heartbeats, and the reads that it confirms. */
interface HeartbeatRound {
  readonly number: number;
  /** The commit index when the round began. Everything that any client was told before is at or below it. */
  readonly index: number;
  readonly reads: PendingReads;
}

/**
 * Heartbeats (§5.2) and linearizable reads (ReadIndex, §8 and thesis §6.4).
 *
 * The problem: a follower cannot tell an idle leader from a dead one. A lost message stays unnoticed until the next one
 * arrives. And a leader that was cut off does not know it, and answers reads with old values.
 *
 * The rule: the leader sends a heartbeat to every node in each round, and counts the answers. A node that does not answer
 * counts as unreachable. If a majority does not answer, the leader refuses requests, so that they do not wait for ever.
 *
 * A read is answered only when a majority has answered a round that began after the read came. Then there was no newer
 * leader at that moment, so this node knows all that was committed. One round confirms all reads that came before it.
 */
export class Heartbeats {
  readonly #state: State;
  readonly #replication: Replication;
  readonly #timing: Timing;
  #ticksSinceRound = 0;
  #ticksSinceQuorumCheck = 0;
  /** Ticks since the leader last sent something. */
  #ticksSinceLeader = 0;
  #round = 0;
  #pendingReads: PendingReads = new Map();
  #unconfirmedRounds: HeartbeatRound[] = [];

  constructor(state: State, replication: Replication, timing: Timing) {
    this.#state = state;
    this.#replication = replication;
    this.#timing = timing;
  }

  /** At a follower: ticks since its leader last sent something. */
  get ticksSinceLeader(): number | undefined {
    return this.#state.role === 'leader' ? undefined : this.#ticksSinceLeader;
  }

  /** Begins to lead. Drops the reads from an earlier term of this leader. The nodes that still wait for them ask again. */
  becomeLeader(): void {
    this.#ticksSinceRound = this.#timing.heartbeatTicks;
    this.#ticksSinceQuorumCheck = 0;
    this.#ticksSinceLeader = 0;
    this.#pendingReads = new Map();
    this.#unconfirmedRounds = [];
  }

  /** Called for every message of another node. */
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
      if (progress.ticksWithoutProgress >= this.#timing.electionTicks) this.#replication.restartProbe(id);
    }
  }

  /** Counts the nodes that have sent something since the last count. */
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
    // This may last long, and reads must not pile up. The nodes that still wait for them ask again.
    this.#pendingReads = new Map();
    this.#unconfirmedRounds = [];
  }

  /** Asks for the index that new reads have to wait for. Called once a turn, for all reads of the turn. */
  requestReadIndex(number: number): void {
    const { role, leader, term } = this.#state;
    if (role === 'leader') this.#pendingReads.set(undefined, number);
    else if (leader !== null) this.#state.send(leader, { type: 'read-index', term, number });
  }

  /** Begins a round when it is due, or when reads wait for it. */
  broadcast(): void {
    const state = this.#state;
    // A new leader does not know yet which entries of its log are committed, and `commit` may be too low (§8).
    const shouldConfirmReads = this.#pendingReads.size > 0 && state.commitIndex >= state.termStartIndex;
    if (!shouldConfirmReads && this.#ticksSinceRound < this.#timing.heartbeatTicks) return;
    this.#ticksSinceRound = 0;
    this.#round += 1;
    for (const [id, progress] of state.progress) {
      const commit = Math.min(state.commitIndex, progress.matchIndex);
      progress.sentCommitIndex = Math.max(progress.sentCommitIndex, commit);
      state.send(id, { type: 'heartbeat', term: state.term, commit, round: this.#round });
    }
    if (!shouldConfirmReads) return;
    this.#unconfirmedRounds.push({
      number: this.#round,
      index: state.commitIndex,
      reads: this.#pendingReads,
    });
    this.#pendingReads = new Map();
    this.#confirmReads();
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

  #onReadIndex(from: string, { number }: ReadIndex): void {
    if (this.#state.role === 'leader') this.#pendingReads.set(from, number);
  }

  #onReadIndexResponse({ number, index }: ReadIndexResponse): void {
    this.#state.grantRead({ number, index });
  }

  /** Grants the reads of each round that a majority has answered. An answer to a later round counts for earlier ones, too. */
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
