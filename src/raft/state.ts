import { THRESHOLDS } from '../tuning/thresholds.ts';
import { type Configuration, isConfiguration, Quorum, quorumOf } from './configuration.ts';
import { BrokenInvariantError } from './invariant-error.ts';
import { type Entry, Log, type Position, type Vote } from './log.ts';
import type { Envelope, InstallSnapshot, Message, ReadGrant, Ready } from './messages.ts';
import type { Progress } from './progress.ts';
import { CommittedEntryConflictError } from './safety-errors.ts';

export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

/** The state that a node starts from, as recovered from disk. */
export interface InitialState {
  readonly id: string;
  /** The configuration in force at the base. */
  readonly configuration: Configuration;
  readonly vote: Vote;
  /** The position just before the first log entry. */
  readonly base: Position;
  /** The last entry covered by the newest snapshot, if any. It counts as applied, and is never before the base. */
  readonly snapshot?: Position;
  /** The entries after the base, all durable. */
  readonly entries: readonly Entry[];
  /** The highest index known to be committed. The first `ready` returns the entries up to there for applying. */
  readonly commit: number;
  /** This node was a member once. Its log may no longer show that. */
  readonly wasMember?: boolean;
  /** Entries stay in memory until they are compacted, so the host never has to read a `stored` range from disk. */
  readonly keepsLogInMemory?: boolean;
}

/** A configuration, and the index of its log entry. */
export interface IndexedConfiguration {
  readonly index: number;
  readonly configuration: Configuration;
}

/** A leadership transfer in progress (thesis §3.10). */
export interface LeadershipTransfer {
  readonly to: string;
  /** Ticks since the transfer started. */
  ticks: number;
  isTimeoutNowSent: boolean;
}

/**
 * The state of Figure 2, shared by all chapters, and the output that they accumulate for the next `Ready`. It makes
 * no protocol decisions, but enforces the invariants: the term and the commit index never decrease, a node votes once
 * per term, and a committed entry is never removed.
 */
export class State {
  readonly id: string;
  readonly log: Log;
  role: Role = 'follower';
  /** The leader of this term, as far as this node knows. */
  leader: string | null = null;
  /** Leader only: the replication progress of each peer. */
  readonly progress = new Map<string, Progress>();
  /** Leader only. No proposals are appended during a transfer. */
  transfer: LeadershipTransfer | undefined;
  /** False at a leader that has lost contact with a majority. From stage 6 on, such a leader steps down. */
  hasQuorum = true;
  /** This node's memory is full. When too many nodes are full, the leader rejects writes that add data. */
  isFull = false;
  /** The highest index that has been applied to the state machine. */
  lastApplied: number;
  /**
   * Leader only: the index of its no-op. Once that is committed, the leader's commit index covers all earlier terms
   * (§8). Stages 4 and 5 have no no-op, and use the last index at startup.
   */
  termStartIndex = 0;

  readonly #keepsLogInMemory: boolean;
  #configurations: readonly IndexedConfiguration[] = [];
  #wasMember: boolean;
  #quorum = new Quorum();
  #peers: readonly string[] = [];
  #vote: Vote;
  #commitIndex: number;
  #applyingIndex: number;
  #durableIndex: number;
  #snapshot: Position;

  #unsavedEntries: Entry[] = [];
  #savedCommitIndex: number;
  /** Batch numbers: the last one returned by `ready`, the one that carries the vote, and the last durable one. */
  #mark = 0;
  #voteMark = 0;
  #durableMark = 0;
  /** The last entry of each batch that is not durable yet. */
  #pendingBatches: { readonly mark: number; last: number }[] = [];
  #messages: Envelope[] = [];
  #messagesAfterSync: Envelope[] = [];
  #reads: ReadGrant[] = [];
  #snapshotChunks: InstallSnapshot[] = [];
  #logResetPosition: Position | undefined;

  constructor(initialState: InitialState) {
    const { id, configuration, vote, base, snapshot = base, entries, commit } = initialState;
    this.id = id;
    this.#wasMember = initialState.wasMember === true;
    this.#keepsLogInMemory = initialState.keepsLogInMemory === true;
    this.#vote = vote;
    this.log = new Log(base, entries);
    this.#snapshot = snapshot;
    this.#commitIndex = Math.max(commit, snapshot.index);
    this.#savedCommitIndex = this.#commitIndex;
    this.#applyingIndex = snapshot.index;
    this.lastApplied = snapshot.index;
    this.#durableIndex = this.log.last.index;
    this.#setConfigurations([{ index: base.index, configuration }, ...configurationsIn(entries)]);
    if (this.#commitIndex > this.log.last.index)
      throw new BrokenInvariantError('commit index is past the end of the log');
    if (this.log.last.term > vote.term)
      throw new BrokenInvariantError(`log term ${this.log.last.term} exceeds current term ${vote.term}`);
  }

  /** The configuration at the base, and those in the log after it, oldest first. */
  get configurations(): readonly IndexedConfiguration[] {
    return this.#configurations;
  }

  /** Whether an earlier committed configuration had this node as a member. The log may no longer show that. */
  get wasMember(): boolean {
    return this.#wasMember;
  }

  /** The latest configuration in the log. It is in effect whether or not it is committed (§6). */
  get configuration(): Configuration {
    return this.#latestConfiguration.configuration;
  }

  /** The log index of the latest configuration, or the base index if its entry was compacted. */
  get configurationIndex(): number {
    return this.#latestConfiguration.index;
  }

  /** The index of the latest committed configuration. It can no longer be rolled back. */
  get committedConfigurationIndex(): number {
    return this.#indexedConfigurationAt(this.#commitIndex).index;
  }

  get committedConfiguration(): Configuration {
    return this.#indexedConfigurationAt(this.#commitIndex).configuration;
  }

  get #latestConfiguration(): IndexedConfiguration {
    const latest = this.#configurations.at(-1);
    if (latest === undefined) throw new BrokenInvariantError('a node without a configuration');
    return latest;
  }

  get quorum(): Quorum {
    return this.#quorum;
  }

  /** All other members: voters and learners. */
  get peers(): readonly string[] {
    return this.#peers;
  }

  get term(): number {
    return this.#vote.term;
  }

  get votedFor(): string | null {
    return this.#vote.votedFor;
  }

  get commitIndex(): number {
    return this.#commitIndex;
  }

  get isVoteDurable(): boolean {
    return this.#voteMark <= this.#durableMark;
  }

  /** The highest index of this log that is durable on this node. */
  get durableIndex(): number {
    return this.#durableIndex;
  }

  /** The highest index that `ready` has returned for applying. */
  get applyingIndex(): number {
    return this.#applyingIndex;
  }

  /** Whether the last batch of committed entries is still being applied. `ready` returns no more until it is done. */
  get isApplying(): boolean {
    return this.lastApplied < this.#applyingIndex;
  }

  /** The last entry covered by this node's newest snapshot; index 0 if there is none. */
  get snapshot(): Position {
    return this.#snapshot;
  }

  /** The configuration in effect at an index, which a snapshot at that index has to record. */
  configurationAt(index: number): Configuration {
    return this.#indexedConfigurationAt(index).configuration;
  }

  #indexedConfigurationAt(index: number): IndexedConfiguration {
    const found = this.#configurations.findLast(indexed => indexed.index <= index);
    if (found === undefined) throw new BrokenInvariantError(`entry ${index} is compacted`);
    return found;
  }

  /** Messages that depend on the new term or vote must be sent with `sendWhenDurable`. */
  setTermAndVote(term: number, votedFor: string | null): void {
    const isSecondVote = term === this.term && this.votedFor !== null && votedFor !== this.votedFor;
    if (term < this.term || isSecondVote) {
      throw new BrokenInvariantError(
        `${this.id} voted for ${this.votedFor} in term ${this.term}, and cannot vote for ${votedFor} in ${term}`,
      );
    }
    if (term > this.term) this.leader = null;
    this.#vote = { term, votedFor };
    this.#voteMark = this.#mark + 1;
  }

  /**
   * Throws if the leader's entry conflicts with one that is committed here. Committed entries never change (§5.4), so
   * the rest of the cluster has lost it, and this node must not overwrite what may be the last copy.
   */
  checkCommitted(leader: string, { index, term }: Position): void {
    const { id, commitIndex, log } = this;
    if (index > commitIndex) return;
    // Of the compacted entries only the last term is known, which is an upper bound for the others.
    const isConflict = index < log.base.index ? term > log.base.term : log.termAt(index) !== term;
    if (isConflict) throw new CommittedEntryConflictError(id, leader, { index, term }, commitIndex);
  }

  append(entries: readonly Entry[]): void {
    this.log.append(entries);
    // `push(...entries)` could exceed the maximum number of arguments.
    for (const entry of entries) this.#unsavedEntries.push(entry);
    const configurations = configurationsIn(entries);
    if (configurations.length > 0) this.#setConfigurations([...this.#configurations, ...configurations]);
  }

  /** Removes the entries from an index on, which conflict with the leader's log (§5.3). They were never committed. */
  truncate(from: number): void {
    if (from <= this.#commitIndex)
      throw new BrokenInvariantError(`${from} is committed and cannot be truncated`);
    if (this.role === 'leader' && from <= this.log.last.index)
      throw new BrokenInvariantError(`leader ${this.id} cannot truncate its own log at ${from}`);
    this.log.truncate(from);
    this.#durableIndex = Math.min(this.#durableIndex, from - 1);
    for (const batch of this.#pendingBatches) batch.last = Math.min(batch.last, from - 1);
    this.#unsavedEntries = this.#unsavedEntries.filter(entry => entry.index < from);
    if (this.configurationIndex >= from)
      this.#setConfigurations(this.#configurations.filter(indexed => indexed.index < from));
  }

  /** Records a snapshot that this node has taken. */
  compact(snapshot: Position): void {
    const { index, term } = snapshot;
    if (index <= this.#snapshot.index) return;
    if (index > this.#applyingIndex)
      throw new BrokenInvariantError(`snapshot index ${index} exceeds applied index ${this.#applyingIndex}`);
    if (this.log.termAt(index) !== term)
      throw new BrokenInvariantError(`snapshot at index ${index}, term ${term} does not match the log`);
    this.#snapshot = snapshot;
  }

  /** Discards the entries up to `base`, which the snapshot must cover. */
  compactLog(base: number): void {
    if (base > this.#snapshot.index)
      throw new BrokenInvariantError(`cannot compact the log to ${base}, past the snapshot`);
    if (base <= this.log.base.index) return;
    this.log.compact(base);
    this.#setConfigurations(
      this.#configurations.slice(this.#configurations.findLastIndex(({ index }) => index <= base)),
    );
  }

  /**
   * Installs a durable snapshot from the leader. If the log contains the snapshot's last entry, the entries after it
   * are retained; otherwise the whole log is discarded (§7). Returns false if the log on disk has to be reset.
   */
  restore(snapshot: Position, configuration: Configuration): boolean {
    const { index, term } = snapshot;
    if (index <= this.#commitIndex || this.role === 'leader')
      throw new BrokenInvariantError(
        `${this.id} cannot restore snapshot ${index} at commit index ${this.#commitIndex}`,
      );
    const logMatches = this.log.termAt(index) === term;
    const laterConfigurations = logMatches
      ? this.#configurations.filter(indexed => indexed.index > index)
      : [];
    this.#setConfigurations([{ index, configuration }, ...laterConfigurations]);
    // If that entry has not been persisted yet, the disk may hold a conflicting one, so the log on disk is reset.
    const firstUnsaved = this.#unsavedEntries[0]?.index ?? Number.POSITIVE_INFINITY;
    const logContinues = logMatches && firstUnsaved > index;
    if (logMatches) this.log.compact(index);
    else this.log.resetTo(snapshot);
    this.#unsavedEntries = logMatches ? this.#unsavedEntries.filter(entry => entry.index > index) : [];
    if (logContinues) this.#durableIndex = Math.max(this.#durableIndex, index);
    else {
      for (const batch of this.#pendingBatches) batch.last = index;
      this.#durableIndex = index;
      this.#logResetPosition = snapshot;
    }
    this.#snapshot = snapshot;
    this.#commitIndex = index;
    this.#applyingIndex = index;
    this.lastApplied = index;
    return logContinues;
  }

  /** The last configuration takes effect immediately. */
  #setConfigurations(configurations: readonly IndexedConfiguration[]): void {
    this.#wasMember ||= this.#configurations.some(
      ({ index, configuration }) => index <= this.#commitIndex && Object.hasOwn(configuration.nodes, this.id),
    );
    this.#configurations = configurations;
    this.#quorum = quorumOf(this.configuration);
    this.#peers = Object.keys(this.configuration.nodes).filter(node => node !== this.id);
  }

  /** Raises the commit index. A lower one is ignored. */
  commitTo(index: number): void {
    if (index > this.log.last.index)
      throw new BrokenInvariantError(`${index} is committed but not in the log`);
    if (index > this.#commitIndex) this.#commitIndex = index;
  }

  /** Sends a message at once. It must not depend on anything that is not durable yet. */
  send(to: string, message: Message): void {
    this.#messages.push({ to, message });
  }

  /** Sends a message once all state changes so far are durable, as votes and append acknowledgements require. */
  sendWhenDurable(to: string, message: Message): void {
    this.#messagesAfterSync.push({ to, message });
  }

  /** Adds a confirmed read index to the next `Ready`, so that its batch of reads can be served. */
  grantRead(read: ReadGrant): void {
    this.#reads.push(read);
  }

  /** Adds a received snapshot chunk to the next `Ready`, to be written to disk. */
  receiveChunk(chunk: InstallSnapshot): void {
    this.#snapshotChunks.push(chunk);
  }

  /** Records that all batches up to `mark` are durable. */
  onDurable(mark: number): void {
    this.#durableMark = Math.max(this.#durableMark, mark);
    for (
      let oldest = this.#pendingBatches[0];
      oldest !== undefined && oldest.mark <= mark;
      oldest = this.#pendingBatches[0]
    ) {
      this.#durableIndex = Math.max(this.#durableIndex, oldest.last);
      this.#pendingBatches.shift();
    }
  }

  /**
   * The last index that every follower has. Entries up to it are evicted early, while they are still in V8's young
   * generation and cheap to collect.
   */
  get #minMatchIndex(): number {
    let minMatchIndex = Number.POSITIVE_INFINITY;
    if (this.role === 'leader')
      for (const { matchIndex } of this.progress.values())
        minMatchIndex = Math.min(minMatchIndex, matchIndex);
    return minMatchIndex;
  }

  /** An entry stays in memory until it is applied, so the host can always read those after `lastApplied`. */
  #evictEntries(): void {
    this.log.evictThrough(Math.min(this.lastApplied, this.#minMatchIndex));
    this.log.shrinkCache(this.lastApplied, THRESHOLDS.logCacheBytes);
  }

  /** Takes the output accumulated since the last call. */
  ready(): Ready {
    const vote = this.#voteMark > this.#mark ? this.#vote : undefined;
    const entries = this.#unsavedEntries;
    const resetTo = this.#logResetPosition;
    const commit = this.#commitIndex === this.#savedCommitIndex ? undefined : this.#commitIndex;
    if (vote !== undefined || resetTo !== undefined || entries.length > 0) {
      this.#mark += 1;
      this.#pendingBatches.push({ mark: this.#mark, last: this.log.last.index });
    }
    const applyingIndex = this.isApplying ? this.#applyingIndex : this.#commitIndex;
    const committed = this.log.range(this.#applyingIndex + 1, applyingIndex);
    if (!this.#keepsLogInMemory) this.#evictEntries();
    const ready = {
      mark: this.#mark,
      committed,
      vote,
      resetTo,
      entries,
      commit,
      messages: this.#messages,
      messagesAfterSync: this.#messagesAfterSync,
      reads: this.#reads,
      snapshotChunks: this.#snapshotChunks,
    };
    this.#applyingIndex = applyingIndex;
    this.#savedCommitIndex = this.#commitIndex;
    this.#logResetPosition = undefined;
    this.#unsavedEntries = [];
    this.#messages = [];
    this.#messagesAfterSync = [];
    this.#reads = [];
    this.#snapshotChunks = [];
    return ready;
  }
}

function configurationsIn(entries: readonly Entry[]): IndexedConfiguration[] {
  const indexed: IndexedConfiguration[] = [];
  for (const { index, command } of entries) {
    if (isConfiguration(command)) indexed.push({ index, configuration: command });
  }
  return indexed;
}
