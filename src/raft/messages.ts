import type { Entry, Position, Vote } from './log.ts';

/** Every message carries its sender's term (§5.1). */
interface MessageBase {
  readonly term: number;
}

/** An inclusive range of entries that the leader has evicted from memory. */
export interface StoredEntryRange {
  readonly from: number;
  readonly to: number;
}

/**
 * AppendEntries (Figure 2). If the entries are no longer in memory, the core sets `stored` instead, and its caller
 * reads them from disk into `entries` before sending.
 */
export interface AppendEntries extends MessageBase {
  readonly type: 'append';
  readonly prevIndex: number;
  readonly prevTerm: number;
  readonly entries: readonly Entry[];
  readonly stored?: StoredEntryRange;
  /** The leader's commit index. */
  readonly commit: number;
}

/** The follower's log durably matches the leader's up to index `match`. */
export interface AppendEntriesAccepted extends MessageBase {
  readonly type: 'appended';
  readonly match: number;
}

/**
 * The consistency check failed: the follower has no entry with `prevTerm` at `prevIndex`. `hint` is the last index at
 * which the logs might match, and `hintTerm` is the follower's term at that index.
 */
export interface AppendEntriesRejected extends MessageBase {
  readonly type: 'append-refused';
  readonly prevIndex: number;
  readonly hint: number;
  readonly hintTerm: number;
}

/**
 * A heartbeat. `commit` never exceeds the follower's match index. `round` is a sequence number: responses to round n
 * from a majority prove that the sender was still the leader when that round started.
 */
export interface Heartbeat extends MessageBase {
  readonly type: 'heartbeat';
  readonly commit: number;
  readonly round: number;
}

export interface HeartbeatResponse extends MessageBase {
  readonly type: 'heartbeat-answer';
  readonly round: number;
  /** Set while the follower's memory is full. */
  readonly full?: boolean;
}

/**
 * A follower requests the read index for a batch of reads (thesis §6.4). It never reuses a `number`, even across
 * restarts, because the response to an earlier request may still arrive.
 */
export interface ReadIndex extends MessageBase {
  readonly type: 'read-index';
  readonly number: number;
}

/** The reads of batch `number` may be served once `index` is applied. */
export interface ReadIndexResponse extends MessageBase {
  readonly type: 'read-index-answer';
  readonly number: number;
  readonly index: number;
}

/**
 * RequestVote (Figure 2). With `pre`, the sender has not entered `term` and only checks whether it could win
 * (PreVote, thesis §9.6). `transfer` marks an election that the leader requested (thesis §3.10).
 */
export interface RequestVote extends MessageBase {
  readonly type: 'request-vote';
  readonly pre: boolean;
  readonly transfer: boolean;
  readonly lastIndex: number;
  readonly lastTerm: number;
}

/** `term` is the voter's term, except in a granted pre-vote, which echoes the term of the request. */
export interface RequestVoteResponse extends MessageBase {
  readonly type: 'vote';
  readonly pre: boolean;
  readonly granted: boolean;
}

/** Leadership transfer: the receiver starts an election immediately (thesis §3.10). */
export interface TimeoutNow extends MessageBase {
  readonly type: 'timeout-now';
}

/**
 * InstallSnapshot (§7, Figure 13): the chunk at byte `offset` of the snapshot that covers the log up to `lastIndex`.
 * The Raft core does no I/O, so its caller fills in `chunk` (its lines), `bytes` and `hash`.
 */
export interface InstallSnapshot extends MessageBase {
  readonly type: 'install';
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly offset: number;
  readonly chunk: readonly string[];
  /** The size and hash of the whole file, so that chunks of different files are never mixed. */
  readonly bytes: number;
  readonly hash: string;
}

/** The follower has the first `offset` bytes of the snapshot, and expects the next chunk to start there. */
export interface InstallSnapshotResponse extends MessageBase {
  readonly type: 'installed';
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly offset: number;
}

export type Message =
  | AppendEntries
  | AppendEntriesAccepted
  | AppendEntriesRejected
  | Heartbeat
  | HeartbeatResponse
  | ReadIndex
  | ReadIndexResponse
  | RequestVote
  | RequestVoteResponse
  | TimeoutNow
  | InstallSnapshot
  | InstallSnapshotResponse;

export interface Envelope {
  readonly to: string;
  readonly message: Message;
}

/** The reads of batch `number` may be served once `index` is applied locally (thesis §6.4). */
export interface ReadGrant {
  readonly number: number;
  readonly index: number;
}

/** The output of one Ready cycle. The core's caller may send, persist and apply in any order, except as noted. */
export interface Ready {
  /** The sequence number of the batch to persist. Call `onDurable(mark)` once it is durable. */
  readonly mark: number;
  /** To persist, before `entries`. */
  readonly vote: Vote | undefined;
  /** To persist, before `entries`: the log is reset to this snapshot position, which it did not match (§7). */
  readonly resetTo: Position | undefined;
  /** To persist. They replace any existing entries from the first one's index on. */
  readonly entries: readonly Entry[];
  /** The commit index, if it has changed. To persist, but nothing waits for it. */
  readonly commit: number | undefined;
  /** To send immediately. */
  readonly messages: readonly Envelope[];
  /** To send when the batch `mark` is durable. */
  readonly messagesAfterSync: readonly Envelope[];
  /** To apply, in order. */
  readonly committed: readonly Entry[];
  readonly reads: readonly ReadGrant[];
  /** Snapshot chunks received from the leader. */
  readonly snapshotChunks: readonly InstallSnapshot[];
}
