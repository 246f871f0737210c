import { type Configuration, isConfiguration, Quorum, quorumOf } from './configuration.ts';
import { type Entry, Log, type Position, type Vote } from './log.ts';
import type { Envelope, InstallSnapshot, Message, ReadGrant, Ready } from './messages.ts';
import type { Progress } from './progress.ts';
import { CommittedEntryConflictError } from './safety-errors.ts';

export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

/** What a node starts with: the content of its disk, and its configuration. */
export interface InitialState {
  readonly id: string;
  /** The configuration in force at the base. */
  readonly configuration: Configuration;
  readonly vote: Vote;
  /** Where the log begins: the entry just before its first. */
  readonly base: Position;
  /** The last entry in the newest snapshot, if there is one. Everything up to there is applied. It is not before the base. */
  readonly snapshot?: Position;
  /** The entries after the base, all durable. */
  readonly entries: readonly Entry[];
  /** The highest index known to be committed. The first `ready` returns the entries up to there for applying. */
  readonly commit: number;
  /** This node was a member once. Its log may no longer show that. */
  readonly wasMember?: boolean;
}

/** A configuration, and the index of its log entry. */
export interface IndexedConfiguration {
  readonly index: number;
  readonly configuration: Configuration;
}

/** A leader transfers leadership to another node (thesis §3.10). */
export interface LeadershipTransfer {
  readonly to: string;
  /** Ticks since the transfer began. */
  ticks: number;
  /** The other node was told to begin its election. */
  isTimeoutNowSent: boolean;
}

/** Bytes of applied entries that stay in memory, for followers that do not have them yet. */
const MAX_CACHE_BYTES = 8 * 1_048_576;

/**
 * The state of Figure 2, which all chapters share, and what they want to send and to store in this turn. It decides
 * nothing. It checks the rules that no chapter may break: terms and the commit index never go back, and a committed entry
 * is never removed.
 */
export class State {
  readonly id: string;
  readonly log: Log;
  role: Role = 'follower';
  /** The leader of this term, as far as this node knows. */
  leader: string | null = null;
  /** At the leader: what it knows of every other node. */
  readonly progress = new Map<string, Progress>();
  /** At the leader, while it transfers leadership. It appends no new commands meanwhile. */
  transfer: LeadershipTransfer | undefined;
  /** False at a leader that a majority does not answer. In stage 5 it goes on leading. From stage 6 on, it steps down. */
  hasQuorum = true;
  /** The memory of this node is full. When too many nodes are full, the leader refuses changes that add data. */
  isFull = false;
  /** The highest index that the host has applied to the state machine (`lastApplied` in Figure 2). */
  lastApplied: number;
  /**
   * At the leader: once this entry is committed, the leader knows everything that was committed before it led (§8). It is the
   * leader's no-op. Before stage 6 there is none, and it is the last entry that the log had at the start.
   */
  termStartIndex = 0;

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
  /** The last batch that `ready` has returned, the one that has the vote, and the last that is durable. */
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

  constructor({
    id,
    configuration,
    vote,
    base,
    snapshot = base,
    entries,
    commit: commitIndex,
    wasMember,
  }: InitialState) {
    this.id = id;
    this.#wasMember = wasMember === true;
    this.#vote = vote;
    this.log = new Log(base, entries);
    this.#snapshot = snapshot;
    this.#commitIndex = Math.max(commitIndex, snapshot.index);
    this.#savedCommitIndex = this.#commitIndex;
    this.#applyingIndex = snapshot.index;
    this.lastApplied = snapshot.index;
    this.#durableIndex = this.log.last.index;
    this.#setConfigurations([{ index: base.index, configuration }, ...configurationsIn(entries)]);
    if (this.#commitIndex > this.log.last.index)
      throw new Error('broken invariant: committed beyond the end of the log');
    if (this.log.last.term > vote.term)
      throw new Error(`broken invariant: an entry of term ${this.log.last.term}, and a vote of ${vote.term}`);
  }

  /** The configuration at the base, and those in the log after it, oldest first. */
  get configurations(): readonly IndexedConfiguration[] {
    return this.#configurations;
  }

  /** Whether an earlier committed configuration had this node as a member. The log may no longer show that. */
  get wasMember(): boolean {
    return this.#wasMember;
  }

  /** The latest configuration in the log. It counts, committed or not (§6). */
  get configuration(): Configuration {
    return this.#latestConfiguration.configuration;
  }

  /** The index of its log entry, or of the base. */
  get configurationIndex(): number {
    return this.#latestConfiguration.index;
  }

  /** The index of the latest committed configuration. It can no longer be rolled back. */
  get committedConfigurationIndex(): number {
    return this.#indexedConfigurationAt(this.#commitIndex).index;
  }

  /** The latest committed configuration. */
  get committedConfiguration(): Configuration {
    return this.#indexedConfigurationAt(this.#commitIndex).configuration;
  }

  get #latestConfiguration(): IndexedConfiguration {
    const latest = this.#configurations.at(-1);
    if (latest === undefined) throw new Error('broken invariant: a node without a configuration');
    return latest;
  }

  /** The voters whose majority decides. */
  get quorum(): Quorum {
    return this.#quorum;
  }

  /** All other nodes that get the log: voters and learners. */
  get peers(): readonly string[] {
    return this.#peers;
  }

  get term(): number {
    return this.#vote.term;
  }

  /** The candidate that has this node's vote in this term. */
  get votedFor(): string | null {
    return this.#vote.votedFor;
  }

  get commitIndex(): number {
    return this.#commitIndex;
  }

  /** Whether the term and the vote are on the disk. */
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

  /** The host has not applied all entries that it got. It gets no more until it has. */
  get isApplying(): boolean {
    return this.lastApplied < this.#applyingIndex;
  }

  /** The last entry in the newest snapshot of this node; 0 and 0 without one. */
  get snapshot(): Position {
    return this.#snapshot;
  }

  /** The configuration at an entry, for a snapshot of everything up to there. */
  configurationAt(index: number): Configuration {
    return this.#indexedConfigurationAt(index).configuration;
  }

  #indexedConfigurationAt(index: number): IndexedConfiguration {
    const found = this.#configurations.findLast(indexed => indexed.index <= index);
    if (found === undefined) throw new Error(`broken invariant: ${index} lies before the log's base`);
    return found;
  }

  /** Enters a term, or votes in it. Messages that depend on that are sent when it is durable. */
  setTermAndVote(term: number, votedFor: string | null): void {
    const isSecondVote = term === this.term && this.votedFor !== null && votedFor !== this.votedFor;
    if (term < this.term || isSecondVote) {
      throw new Error(
        `broken invariant: ${this.id} voted for ${this.votedFor} in term ${this.term}, and now for ${votedFor} in ${term}`,
      );
    }
    if (term > this.term) this.leader = null;
    this.#vote = { term, votedFor };
    this.#voteMark = this.#mark + 1;
  }

  /**
   * Throws when the leader has another entry at an index that is committed here. A committed entry never changes (§5.4), so
   * the leader and its followers have lost it. This node may be the last to have it, and must not overwrite it.
   */
  checkCommitted(leader: string, { index, term }: Position): void {
    const { id, commitIndex, log } = this;
    if (index > commitIndex) return;
    // For compacted entries only the term of the last is known. The terms before it are not higher.
    const isConflict = index < log.base.index ? term > log.base.term : log.termAt(index) !== term;
    if (isConflict) throw new CommittedEntryConflictError(id, leader, { index, term }, commitIndex);
  }

  append(entries: readonly Entry[]): void {
    this.log.append(entries);
    // Not `push(...entries)`: there may be more entries than a call can have arguments.
    for (const entry of entries) this.#unsavedEntries.push(entry);
    const configurations = configurationsIn(entries);
    if (configurations.length > 0) this.#setConfigurations([...this.#configurations, ...configurations]);
  }

  /** Removes the entries from an index on, which conflict with the leader's log (§5.3). They were never committed. */
  truncate(from: number): void {
    if (from <= this.#commitIndex)
      throw new Error(`broken invariant: ${from} is committed and cannot be truncated`);
    if (this.role === 'leader' && from <= this.log.last.index)
      throw new Error(`broken invariant: ${this.id} leads, and would remove ${from} from its own log`);
    this.log.truncate(from);
    this.#durableIndex = Math.min(this.#durableIndex, from - 1);
    for (const batch of this.#pendingBatches) batch.last = Math.min(batch.last, from - 1);
    this.#unsavedEntries = this.#unsavedEntries.filter(entry => entry.index < from);
    if (this.configurationIndex >= from)
      this.#setConfigurations(this.#configurations.filter(indexed => indexed.index < from));
  }

  /** This node has made a snapshot of everything up to an entry. */
  compact(snapshot: Position): void {
    const { index, term } = snapshot;
    if (index <= this.#snapshot.index) return;
    if (index > this.#applyingIndex)
      throw new Error(
        `broken invariant: ${index} is compacted, and no more than ${this.#applyingIndex} is applied`,
      );
    if (this.log.termAt(index) !== term)
      throw new Error(`broken invariant: a snapshot of ${index} in term ${term} is not of this log`);
    this.#snapshot = snapshot;
  }

  /** Removes the entries up to an index from the log. A snapshot has them. */
  compactLog(base: number): void {
    if (base > this.#snapshot.index)
      throw new Error(`broken invariant: the log would begin after ${base}, beyond the snapshot`);
    if (base <= this.log.base.index) return;
    this.log.compact(base);
    this.#setConfigurations(
      this.#configurations.slice(this.#configurations.findLastIndex(({ index }) => index <= base)),
    );
  }

  /**
   * Installs a durable snapshot from the leader, which has more than this node. If the log has the last entry of the
   * snapshot, the entries after it stay; otherwise the whole log is discarded (§7). Returns whether the log on the disk
   * continues; if not, it restarts after the snapshot.
   */
  restore(snapshot: Position, configuration: Configuration): boolean {
    const { index, term } = snapshot;
    if (index <= this.#commitIndex || this.role === 'leader')
      throw new Error(`broken invariant: ${this.id} would go back to ${index} from ${this.#commitIndex}`);
    const logMatches = this.log.termAt(index) === term;
    const laterConfigurations = logMatches
      ? this.#configurations.filter(indexed => indexed.index > index)
      : [];
    this.#setConfigurations([{ index, configuration }, ...laterConfigurations]);
    // If that entry is not written yet, the log on the disk may have another in its place, and must restart.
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

  /** Replaces the configurations. The latest counts from now on. */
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
      throw new Error(`broken invariant: ${index} is committed but not in the log`);
    if (index > this.#commitIndex) this.#commitIndex = index;
  }

  /** Sends a message at once. It must not depend on anything that is not durable yet. */
  send(to: string, message: Message): void {
    this.#messages.push({ to, message });
  }

  /** Sends a message when everything up to now is durable: a vote, or an acknowledgement of entries. */
  sendWhenDurable(to: string, message: Message): void {
    this.#messagesAfterSync.push({ to, message });
  }

  /** Allows the host to answer the reads with a number. */
  grantRead(read: ReadGrant): void {
    this.#reads.push(read);
  }

  /** Passes a piece of a snapshot to the host. */
  receiveChunk(chunk: InstallSnapshot): void {
    this.#snapshotChunks.push(chunk);
  }

  /** Everything up to a mark is durable. */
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
   * The last entry that every node has. Entries up to there are removed from memory at once, so that V8 frees them cheaply,
   * as young objects.
   */
  get #minMatchIndex(): number {
    let minMatchIndex = Number.POSITIVE_INFINITY;
    if (this.role === 'leader')
      for (const { matchIndex } of this.progress.values())
        minMatchIndex = Math.min(minMatchIndex, matchIndex);
    return minMatchIndex;
  }

  /** Returns what the host has to do after this turn, and forgets it. */
  ready(): Ready {
    const vote = this.#voteMark > this.#mark ? this.#vote : undefined;
    const entries = this.#unsavedEntries;
    const begins = this.#logResetPosition;
    const commit = this.#commitIndex === this.#savedCommitIndex ? undefined : this.#commitIndex;
    if (vote !== undefined || begins !== undefined || entries.length > 0) {
      this.#mark += 1;
      this.#pendingBatches.push({ mark: this.#mark, last: this.log.last.index });
    }
    const applyingIndex = this.isApplying ? this.#applyingIndex : this.#commitIndex;
    const committed = this.log.range(this.#applyingIndex + 1, applyingIndex);
    this.log.evictThrough(Math.min(this.#applyingIndex, this.#minMatchIndex));
    this.log.shrinkCache(this.#applyingIndex, MAX_CACHE_BYTES);
    const ready = {
      mark: this.#mark,
      committed,
      vote,
      begins,
      entries,
      commit,
      messages: this.#messages,
      answers: this.#messagesAfterSync,
      reads: this.#reads,
      pieces: this.#snapshotChunks,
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
