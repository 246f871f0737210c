import type {
  Heartbeat,
  HeartbeatResponse,
  ReadIndexResponse,
  RequestVote,
  RequestVoteResponse,
} from '../../src/raft/messages.ts';
import type { FailedLogins } from '../state/access-log.ts';

/*
 * Fields that replicas piggyback on Raft's heartbeats, read indexes and votes. The Raft core neither sets nor reads them.
 * Their names are part of the peer protocol, unless `raftCodec` translates them.
 */

/**
 * One step of the consistency check. The leader requests the state hash after entry `at`, and the follower responds
 * with it. A `hash` from the leader is authoritative: a node with a different one must stop.
 */
export interface StateHashCheck {
  readonly at: number;
  readonly hash?: string;
  /** Set if a majority of the voters agrees on this hash. */
  readonly hasMajority?: boolean;
}

export interface ExtendedHeartbeat extends Heartbeat, Partial<StateHashCheck> {
  /** The leader cannot commit. */
  readonly stalled?: boolean;
  /** The leader has seen no replication progress or no response from the receiver for several seconds. */
  readonly stuck?: boolean;
  /** The leader has had no response from the receiver for an election timeout. */
  readonly unheard?: boolean;
  /** The leases that the leader has just renewed in memory, as JSON (see `Renewals`). */
  readonly renewed?: string;
  /** The leader's cluster time, while there are leases or sessions (see `ClusterTime`). */
  readonly time?: number;
}

export interface ExtendedHeartbeatResponse
  extends HeartbeatResponse,
    Partial<Omit<StateHashCheck, 'hasMajority'>> {
  /** Failed logins at the follower (see `FailedLoginReports`). */
  readonly failedLogins?: FailedLogins;
  /** The follower is loading a snapshot, and takes no entries until it has finished. */
  readonly loading?: boolean;
  /** The follower has a leader priority, but should not lead now (see `LeaderPreference`). */
  readonly unfit?: boolean;
  /** The members that a follower with a leader priority cannot reach, separated by commas (see `MemberReach`). */
  readonly unreached?: string;
}

export interface ExtendedReadIndexResponse extends ReadIndexResponse, Pick<ExtendedHeartbeat, 'time'> {}

/** What a node waits for: the election of a leader, or a commit by the one that it has. */
export type Standstill = 'election' | 'commit';

export interface ExtendedRequestVote extends RequestVote {
  /** Makes a PreVote the question of a `StallPoll`. */
  readonly awaits?: Standstill;
}

export interface ExtendedVote extends RequestVoteResponse {
  /** Makes a granted PreVote the answer to a `StallPoll`. */
  readonly waiting?: boolean;
  /** The latest cluster time that the voter has from a leader, and that leader's term (see `ClusterTime`). */
  readonly time?: number;
  readonly timeTerm?: number;
}
