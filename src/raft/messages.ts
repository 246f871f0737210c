import type { Entry, Position, Vote } from './log.ts';

/** Every message carries its sender's term (§5.1). */
interface MessageBase {
  readonly term: number;
}

/** Entries that the leader has only on its disk, by their first and last index. */
export interface StoredEntryRange {
  readonly from: number;
  readonly to: number;
}

/**
 * AppendEntries (Figure 2): the entries after `prevIndex`, for a follower whose entry there has `prevTerm`. If the entries
 * are no longer in memory, `stored` says which the host has to read from the disk. The host puts a batch of them into
 * `entries`.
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

/** The follower's log is equal to the leader's up to `match`, and durable. */
export interface AppendEntriesAccepted extends MessageBase {
  readonly type: 'appended';
  readonly match: number;
}

/**
 * The follower has no entry with the term `prevTerm` at `prevIndex`. `hint` is the last index at which its log can be equal
 * to the leader's, and `hintTerm` is the term of its entry there.
 */
export interface AppendEntriesRejected extends MessageBase {
  readonly type: 'append-refused';
  readonly prevIndex: number;
  readonly hint: number;
  readonly hintTerm: number;
}

/**
 * What hosts tell each other about their states, as a part of a heartbeat or of its answer. Raft ignores it, and earlier
 * versions omit it. The leader asks for the hash of the state after the entry `at`, and a follower answers with it. If the
 * leader adds a hash, that is the right one, and a node with another has to stop. `most`: a majority of the voters has it.
 */
export interface StateHashCheck {
  readonly at: number;
  readonly hash?: string;
  readonly most?: boolean;
}

/**
 * The leader is alive. `commit` is never beyond the entries that this follower is known to have. `round` counts the leader's
 * heartbeats. Answers of a majority to round n prove that the leader still led when round n began.
 */
export interface Heartbeat extends MessageBase, Partial<StateHashCheck> {
  readonly type: 'heartbeat';
  readonly commit: number;
  readonly round: number;
  /** The leader cannot commit. Like `stuck`, this is only for health checks: Raft ignores it, and earlier versions omit it. */
  readonly stalled?: boolean;
  /** The leader has seen no progress from the receiver for several seconds. */
  readonly stuck?: boolean;
}

export interface HeartbeatResponse extends MessageBase, Partial<Omit<StateHashCheck, 'most'>> {
  readonly type: 'heartbeat-answer';
  readonly round: number;
  /** The follower's memory is full. Omitted when it is not, and by earlier versions. */
  readonly full?: boolean;
  /** Logins that the follower has refused, as JSON (see `RefusedLoginReports`). */
  readonly refused?: string;
}

/**
 * A follower asks for the index that its reads have to wait for (thesis §6.4). It uses each `number` once, even across
 * restarts, since the answer to an earlier question may still arrive.
 */
export interface ReadIndex extends MessageBase {
  readonly type: 'read-index';
  readonly number: number;
}

/** The leader's answer: the reads with this `number` may be answered once `index` is applied. */
export interface ReadIndexResponse extends MessageBase {
  readonly type: 'read-index-answer';
  readonly number: number;
  readonly index: number;
}

/**
 * RequestVote (Figure 2). `pre`: the sender only asks whether it would get the vote in this term, and has not begun the term
 * (PreVote, thesis §9.6). `transfer`: the leader has asked for this election (thesis §3.10).
 */
export interface RequestVote extends MessageBase {
  readonly type: 'request-vote';
  readonly pre: boolean;
  readonly transfer: boolean;
  readonly lastIndex: number;
  readonly lastTerm: number;
}

/** `term` is the term of the voter. In a granted pre-vote it is the term of the request. */
export interface RequestVoteResponse extends MessageBase {
  readonly type: 'vote';
  readonly pre: boolean;
  readonly granted: boolean;
}

/** The leader transfers leadership: the receiver begins an election at once (thesis §3.10). */
export interface TimeoutNow extends MessageBase {
  readonly type: 'timeout-now';
}

/**
 * InstallSnapshot (§7, Figure 13): a piece of a snapshot of everything up to `lastIndex`, which begins at the byte `offset`
 * of the file. The host fills in `piece`, `bytes` and `hash`.
 */
export interface InstallSnapshot extends MessageBase {
  readonly type: 'install';
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly offset: number;
  readonly piece: readonly string[];
  /** The size and the checksum of the whole file, so that pieces of two files are never mixed. */
  readonly bytes: number;
  readonly hash: string;
}

/** The follower has the first `offset` bytes of the snapshot: the next piece has to begin there. */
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

/** A message and its receiver. */
export interface Envelope {
  readonly to: string;
  readonly message: Message;
}

/** The reads with this `number` may be answered once `index` is applied here (thesis §6.4). */
export interface ReadGrant {
  readonly number: number;
  readonly index: number;
}

/** What the host has to do after a turn of the core. It sends, writes and applies in any order, except as noted. */
export interface Ready {
  /** The number of the batch to write. The host calls `stored(mark)` when the batch is durable. */
  readonly mark: number;
  /** To write. It must be durable before `entries` are. */
  readonly vote: Vote | undefined;
  /** The log restarts after this position, since it does not match the snapshot there (§7). To write before `entries`. */
  readonly begins: Position | undefined;
  /** To write. If the log has an entry at the index of the first, that entry and all after it are replaced. */
  readonly entries: readonly Entry[];
  /** The commit index, if it has changed. To write, but nothing has to wait for it. */
  readonly commit: number | undefined;
  /** To send at once. */
  readonly messages: readonly Envelope[];
  /** To send when the batch `mark` is durable. */
  readonly answers: readonly Envelope[];
  /** To apply, in order. */
  readonly committed: readonly Entry[];
  readonly reads: readonly ReadGrant[];
  /** Pieces of a snapshot that have arrived. */
  readonly pieces: readonly InstallSnapshot[];
}
