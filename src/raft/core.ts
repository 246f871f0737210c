import type { Configuration } from './configuration.ts';
import { BrokenInvariantError } from './invariant-error.ts';
import type { Position, Proposal } from './log.ts';
import type { Message, Ready, RequestVote } from './messages.ts';
import type { LogRetention } from './progress.ts';
import type { State } from './state.ts';

export interface Timing {
  /** Duration of a tick in milliseconds. The core itself only counts ticks. */
  readonly tick: number;
  /** The heartbeat interval. */
  readonly heartbeatTicks: number;
  /**
   * The minimum election timeout. A follower that has not heard from its leader for this long may vote for another
   * node. It campaigns itself after a random timeout of 1 to 2 times this value.
   */
  readonly electionTicks: number;
}

/** Heartbeats every 100 ms, elections after 500 to 1,000 ms. */
export const DEFAULT_TIMING: Timing = { tick: 50, heartbeatTicks: 2, electionTicks: 10 };

/** The interface that every stage from 4 on implements: a replicated log. */
export interface LogCore {
  readonly state: State;
  /** Handles a message from a peer. */
  step(from: string, message: Message): void;
  tick(): void;
  /** Leader only: appends commands to the log and returns the index of the first. */
  propose(proposals: readonly Proposal[]): number;
  /** Reports that all batches up to `mark` are durable. */
  onDurable(mark: number): void;
  /** Reports that the connection to a peer has been (re-)established. */
  onLinkUp(peer: string): void;
  /** Returns what the caller has to send, persist and apply, since the core does no I/O. */
  ready(): Ready;
}

/** The Raft features ("chapters") that later stages add. `Replica`, which hosts the core, calls them directly. */
export interface Chapters {
  /** Stage 5. */
  readonly heartbeats: HeartbeatsCore;
  /** Stage 6. */
  readonly election: ElectionCore;
  /** Stage 7. */
  readonly snapshots: SnapshotCore;
  /** Stage 8. */
  readonly membership: MembershipCore;
  /** Stage 8. */
  readonly failover: FailoverCore;
}

/** The complete Raft core. `withDefaultChapters` adds what the core of an earlier stage lacks. */
export interface Core extends LogCore, Chapters {}

/** Leader liveness and linearizable reads. */
export interface HeartbeatsCore {
  /** Undefined at the leader. */
  readonly ticksSinceLeader: number | undefined;
  /** The latest heartbeat round that this node has started. It never decreases, even across terms. */
  readonly round: number;
  /** Requests the read index for a batch of reads. The result arrives in `Ready.reads`. */
  requestReadIndex(readId: number): void;
}

export interface ElectionCore {
  /** The election timer, in ticks. */
  readonly timer: { readonly elapsed: number; readonly timeout: number } | undefined;
  /** Ignored unless this node is the leader. */
  transferLeadership(to: string): void;
  /** Whether the candidate's log is at least as up to date as this node's (§5.4.1). */
  isUpToDate(request: RequestVote): boolean;
  /** Starts an election without PreVote, which leader stickiness does not prevent. Ignored by a learner. */
  campaignNow(): void;
}

/** Membership changes (§6). */
export interface MembershipCore {
  /** The peers to stay connected to, by id. */
  readonly peerAddresses: Readonly<Record<string, string>>;
  readonly mayCampaign: boolean;
  /** The index of the latest configuration that includes this node; 0 if none does. */
  readonly memberSince: number;
  readonly isRemoved: boolean;
  /** Whether a node is or was a member, as far as this log shows. */
  isOrWasMember(id: string): boolean;
  /** Records a peer's report that this node has been removed. */
  markRemoved(): void;
  /** Why a membership change cannot start now; undefined if it can. */
  readonly changeBlocker: ChangeBlocker | undefined;
  /** The new voters that the pending change is waiting for. Undefined if no change is pending. */
  readonly laggingVoters: readonly string[] | undefined;
  /** `force` skips waiting for the new voters to catch up. */
  proposeChange(to: Configuration, force: boolean): void;
  /** Cancels the pending change, unless it has reached the log. */
  cancelChange(): void;
}

export interface FailoverCore {
  /** Reports that a peer seems to have crashed. Ignored unless it is the leader, and harmless if it is wrong. */
  suspect(peer: string): void;
}

/** Log compaction and snapshot transfer. `Snapshots` in stage 7 documents each method. */
export interface SnapshotCore {
  readonly inFlight: readonly Position[];
  compact(snapshot: Position): void;
  compactLog(throughIndex: number, hold: LogRetention): Position;
  onChunksSent(to: string, snapshot: number, nextOffset: number | undefined): void;
  onSnapshotCorrupt(snapshot: Position): void;
  acknowledgeChunks(snapshot: Position, bytes: number): void;
  needsSnapshot(snapshot: Position): boolean;
  restore(snapshot: Position, configuration: Configuration): boolean;
}

/**
 * Why a membership change cannot start: this node is not the leader, its no-op is not committed yet, another change
 * is in progress, or a leadership transfer is in progress.
 */
export type ChangeBlocker = 'not-leading' | 'no-op' | 'change' | 'transfer';

/** Never called, since nodes take no snapshots before stage 7. */
function unsupported(): never {
  throw new BrokenInvariantError('this stage has no snapshots');
}

/**
 * Adds defaults for the features that an early stage lacks, so that `Replica` can run every stage. With these defaults
 * each node serves reads locally, the leader never changes, the log is never compacted, and membership is static.
 */
export function withDefaultChapters(raft: LogCore & Partial<Chapters>): Core {
  const { state } = raft;
  const chapters: Chapters = {
    heartbeats: {
      ticksSinceLeader: undefined,
      round: 0,
      requestReadIndex: readId => state.grantRead({ number: readId, index: state.commitIndex }),
    },
    election: {
      timer: undefined,
      transferLeadership: () => {},
      isUpToDate: () => false,
      campaignNow: () => {},
    },
    snapshots: {
      inFlight: [],
      compact: unsupported,
      compactLog: unsupported,
      onChunksSent: unsupported,
      onSnapshotCorrupt: unsupported,
      acknowledgeChunks: unsupported,
      needsSnapshot: unsupported,
      restore: unsupported,
    },
    membership: {
      get peerAddresses() {
        const { [state.id]: _, ...peers } = state.configuration.nodes;
        return peers;
      },
      get mayCampaign() {
        return state.quorum.has(state.id);
      },
      memberSince: 0,
      isRemoved: false,
      isOrWasMember: id => Object.hasOwn(state.configuration.nodes, id),
      markRemoved: () => {},
      changeBlocker: undefined,
      laggingVoters: undefined,
      proposeChange: to => void raft.propose([{ command: to, size: 64 * (state.peers.length + 2) }]),
      cancelChange: () => {},
    },
    failover: { suspect: () => {} },
  };
  return Object.assign(raft, { ...chapters, ...raft });
}
