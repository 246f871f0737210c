import type { Configuration } from './configuration.ts';
import type { Position, Proposal } from './log.ts';
import type { Message, Ready } from './messages.ts';
import type { LogRetention } from './progress.ts';
import type { State } from './state.ts';

/** How long things take, in ticks. */
export interface Timing {
  /** Milliseconds of a tick; the core itself only counts. */
  readonly tick: number;
  /** Between two heartbeats. */
  readonly heartbeatTicks: number;
  /**
   * The election timeout. A follower that has heard nothing from its leader for this long may vote for another node. It asks
   * for votes itself after 1 to 2 times as long.
   */
  readonly electionTicks: number;
}

/** Heartbeats every 100 ms, elections after 500 to 1,000 ms. */
export const DEFAULT_TIMING: Timing = { tick: 50, heartbeatTicks: 2, electionTicks: 10 };

/** What the wiring of every stage from 4 on offers: one replicated log. */
export interface LogCore {
  readonly state: State;
  /** Handles a message of another node. */
  step(from: string, message: Message): void;
  tick(): void;
  /** At the leader: appends commands to the log, and returns the index of the first. */
  propose(proposals: readonly Proposal[]): number;
  /** Everything up to this mark is durable. */
  onDurable(mark: number): void;
  /** The connection to another node is open again. */
  onLinkUp(peer: string): void;
  /** Returns what the host has to send, to write and to apply. */
  ready(): Ready;
}

/** The chapters of later stages that the host calls directly, each with the stage that adds it. */
export interface Chapters {
  /** Stage 5. */
  readonly heartbeats: HeartbeatsCore;
  /** Stage 6. */
  readonly election: ElectionCore;
  /** Stage 7. */
  readonly snapshots: SnapshotCore;
  /** Stage 8. */
  readonly membership: MembershipCore;
}

/** The complete Raft core, as its host uses it. For an earlier stage, `completed` adds the missing chapters. */
export interface Core extends LogCore, Chapters {}

/** Confirms reads with a majority, and knows how long the leader was silent. */
export interface HeartbeatsCore {
  /** At a follower: ticks since it last heard its leader. */
  readonly ticksSinceLeader: number | undefined;
  /** Asks for the index that the reads with this number have to wait for. The answer comes with `ready()`. */
  requestReadIndex(readId: number): void;
}

export interface ElectionCore {
  /** Ticks since this node last heard from a leader, and after how many it asks for votes. */
  readonly timer: { readonly elapsed: number; readonly timeout: number } | undefined;
  /** At the leader: transfers leadership. */
  transferLeadership(to: string): void;
}

/** Changes of the members, at the leader. */
export interface MembershipCore {
  /** The other nodes that this one keeps a connection to, and their addresses. */
  readonly peerAddresses: Readonly<Record<string, string>>;
  /** Whether this node may ask for votes. */
  readonly mayCampaign: boolean;
  /** The log index of the configuration that made this node a member; 0 if it is none. */
  readonly memberSince: number;
  /** This node was a member, and was removed. */
  readonly isRemoved: boolean;
  /** Whether a node is or was a member, as far as this log shows. */
  isOrWasMember(id: string): boolean;
  /** Another member has said that this node was removed. */
  markRemoved(): void;
  /** Why the members cannot be changed now; undefined when they can. */
  readonly changeBlocker: ChangeBlocker | undefined;
  /** The new voters that a change of the members waits for, since they lag behind. Undefined while no change waits. */
  readonly laggingVoters: readonly string[] | undefined;
  /** `force`: the change does not wait until new voters have caught up. */
  proposeChange(to: Configuration, force: boolean): void;
  /** Cancels a change of the members that still waits. */
  cancelChange(): void;
}

/** Decides where the log is cut, and which snapshots are sent and installed. `Snapshots` in stage 7 describes each method. */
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
 * Why the members cannot be changed now: this node does not lead, its no-op is not committed, another change is under way,
 * or it transfers leadership.
 */
export type ChangeBlocker = 'not-leading' | 'no-op' | 'change' | 'transfer';

/** Stands for what a later stage adds. Nothing calls it in an early stage. */
function unsupported(): never {
  throw new Error('broken invariant: this stage has no snapshots');
}

/**
 * Completes the Raft of an early stage, so that the same host can run every stage. Without the later chapters, each node
 * answers reads by itself, the leader never changes, the log is never compacted, and the members stay as they were at the
 * beginning.
 */
export function withDefaultChapters(raft: LogCore & Partial<Chapters>): Core {
  const { state } = raft;
  const chapters: Chapters = {
    heartbeats: {
      ticksSinceLeader: undefined,
      requestReadIndex: readId => state.grantRead({ number: readId, index: state.commitIndex }),
    },
    election: { timer: undefined, transferLeadership: () => {} },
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
  };
  return Object.assign(raft, { ...chapters, ...raft });
}
