import type { Entry, Proposal } from '../../src/raft/log.ts';
import type {
  AppendEntries,
  AppendEntriesAccepted,
  AppendEntriesRejected,
  Message,
} from '../../src/raft/messages.ts';
import { Progress } from '../../src/raft/progress.ts';
import type { State } from '../../src/raft/state.ts';

/** Bytes of entries in one message. */
const MAX_BATCH_BYTES = 262_144;
/** Messages, and bytes of entries, that may be sent to one node without an answer. */
const MAX_INFLIGHT_MESSAGES = 128;
const MAX_INFLIGHT_BYTES = 4 * 1_048_576;
/** Bytes of entries in a message that will perhaps be refused. */
const MAX_PROBE_BYTES = 4_096;
/** Entries that are read from the disk for one message. */
const MAX_ENTRIES_PER_DISK_READ = 4_096;

export interface ReplicationOptions {
  /**
   * Stages 4 and 5, where the leader never changes. After a crash it leads again, in the same term. If it had sent an entry
   * and then lost it, another entry could get the same index and term. So it sends entries only when they are durable on its
   * own disk. An elected leader comes back as a follower, and need not wait.
   */
  readonly hasFixedLeader: boolean;
  /** Called for a node that needs entries which this log does not have. By default that is a broken invariant. */
  readonly onSnapshotNeeded?: (progress: Progress) => void;
}

/**
 * Log replication (§5.3).
 *
 * The problem: in stage 2 the leader sent each change by itself. A node that missed one was different for ever.
 *
 * The rule: all changes form one sequence, the log, and every log becomes equal to the leader's. Each message names the
 * entry just before the entries that it brings. A follower without that entry refuses. Then the leader goes back, until it
 * finds an entry that both logs have, and replaces what the follower has after it.
 *
 * So two logs that have an entry with the same index and term are equal up to that entry (the Log Matching Property). One
 * number, `match`, is all that the leader has to know about a follower's log. An entry that is on a majority of the disks is
 * committed: it cannot be lost or replaced, and may be applied.
 *
 * This is correct only if each term has one leader, and if a follower answers only when the entries are durable.
 */
export class Replication {
  readonly #state: State;
  readonly #hasFixedLeader: boolean;
  readonly #onSnapshotNeeded: (progress: Progress) => void;

  constructor(state: State, { hasFixedLeader, onSnapshotNeeded = throwTooFarBehind }: ReplicationOptions) {
    this.#state = state;
    this.#hasFixedLeader = hasFixedLeader;
    this.#onSnapshotNeeded = onSnapshotNeeded;
  }

  /** Begins to lead. The other logs are unknown, so the search for the last common entry starts at the end of this log. */
  becomeLeader(): void {
    const { log, progress, peers } = this.#state;
    this.#state.termStartIndex = log.last.index;
    progress.clear();
    for (const id of peers) progress.set(id, new Progress(log.last.index + 1));
    // A cluster of one node: what is on the disk is committed, and no answer will come that says so.
    this.advanceCommitIndex();
  }

  /** Handles the messages of this chapter, and ignores all others. */
  step(from: string, message: Message): void {
    switch (message.type) {
      case 'append':
        this.#onAppendEntries(from, message);
        return;
      case 'appended':
        this.#onAppendAccepted(from, message);
        return;
      case 'append-refused':
        this.#onAppendRejected(from, message);
    }
  }

  /** At the leader: appends commands to the log, and returns the index of the first. */
  propose(proposals: readonly Proposal[]): number {
    const { log, term, role } = this.#state;
    if (role !== 'leader') throw new Error(`broken invariant: ${this.#state.id} proposes and does not lead`);
    const firstIndex = log.last.index + 1;
    const entries = proposals.map(
      ({ command, size, line, bytes }, offset): Entry => ({
        index: firstIndex + offset,
        term,
        command,
        size,
        line,
        bytes,
      }),
    );
    this.#state.append(entries);
    return firstIndex;
  }

  /** Sends new entries to all nodes. Called once a turn, so all commands of the turn travel in one message. */
  broadcast(): void {
    for (const [id, progress] of this.#state.progress) {
      if (progress.mode === 'probe') this.#probe(id, progress);
      else if (progress.mode === 'stream') this.#stream(id, progress);
    }
  }

  /** The connection to a node is open again, or messages to it may be lost: compares the logs again. */
  restartProbe(id: string): void {
    const progress = this.#state.progress.get(id);
    // While the search goes on, `match` is 0. Starting there would send the whole log to a node that was away for a moment.
    progress?.becomeProbe(progress.mode === 'probe' ? progress.nextIndex : progress.matchIndex + 1);
  }

  /** Searches for the last common entry, with one message at a time. */
  #probe(id: string, progress: Progress): void {
    if (progress.isWaiting) return;
    progress.isWaiting = true;
    this.#sendEntries(id, progress);
  }

  /** The last entry that this leader may send. */
  get #lastSendableIndex(): number {
    const { log, durableIndex } = this.#state;
    return this.#hasFixedLeader ? durableIndex : log.last.index;
  }

  #stream(id: string, progress: Progress): void {
    const { commitIndex } = this.#state;
    while (
      progress.mode === 'stream' &&
      progress.nextIndex <= this.#lastSendableIndex &&
      progress.inFlight < MAX_INFLIGHT_MESSAGES &&
      progress.inFlightBytes < MAX_INFLIGHT_BYTES &&
      !progress.isWaiting
    ) {
      this.#sendEntries(id, progress);
    }
    // A new commit index travels with the next entries. Without any, it needs a message of its own.
    if (
      progress.mode === 'stream' &&
      progress.inFlight === 0 &&
      progress.sentCommitIndex < Math.min(commitIndex, progress.matchIndex)
    ) {
      this.#sendEntries(id, progress);
    }
  }

  /** Sends the next entries. Without any, the message still compares the logs, and brings the commit index. */
  #sendEntries(id: string, progress: Progress): void {
    const { log, term, commitIndex } = this.#state;
    const { nextIndex } = progress;
    const prevIndex = nextIndex - 1;
    const prevTerm = log.termAt(prevIndex);
    if (prevTerm === undefined) {
      this.#onSnapshotNeeded(progress);
      return;
    }
    progress.sentCommitIndex = commitIndex;
    if (progress.mode === 'stream' && nextIndex <= log.last.index && nextIndex < log.firstCachedIndex) {
      // The entries are no longer in memory: the host reads a batch from the disk, and tells `progress` how much it sent.
      progress.isWaiting = true;
      const to = Math.min(log.firstCachedIndex - 1, nextIndex + MAX_ENTRIES_PER_DISK_READ - 1);
      const stored = { from: nextIndex, to };
      this.#state.send(id, {
        type: 'append',
        term,
        prevIndex,
        prevTerm,
        commit: commitIndex,
        entries: [],
        stored,
      });
      return;
    }
    const isProbe = progress.mode === 'probe';
    const entries = log.cachedEntries(
      nextIndex,
      this.#lastSendableIndex,
      isProbe ? MAX_PROBE_BYTES : MAX_BATCH_BYTES,
    );
    const lastEntry = entries.at(-1);
    if (lastEntry !== undefined && !isProbe) {
      progress.onEntriesSent(
        lastEntry.index,
        entries.reduce((sum, entry) => sum + entry.size, 0),
      );
    }
    this.#state.send(id, { type: 'append', term, prevIndex, prevTerm, commit: commitIndex, entries });
  }

  /** At a follower: receives entries (Figure 2, "AppendEntries RPC, receiver implementation"). */
  #onAppendEntries(
    from: string,
    { prevIndex, prevTerm, entries, commit: leaderCommit }: AppendEntries,
  ): void {
    const state = this.#state;
    const { log, term } = state;
    // In a correct cluster no leader contradicts what is committed here. This node would rather stop than overwrite it.
    state.checkCommitted(from, { index: prevIndex, term: prevTerm });
    for (const entry of entries) {
      if (entry.index > state.commitIndex) break;
      state.checkCommitted(from, entry);
    }
    // An old message. Everything up to the commit index is equal in this log and in the leader's.
    if (prevIndex < log.base.index) {
      state.sendWhenDurable(from, { type: 'appended', term, match: state.commitIndex });
      return;
    }
    if (log.termAt(prevIndex) !== prevTerm) {
      const hint = log.findConflictByTerm(prevIndex, prevTerm);
      const hintTerm = log.termAt(hint) ?? 0;
      state.sendWhenDurable(from, { type: 'append-refused', term, prevIndex, hint, hintTerm });
      return;
    }
    // Entries that match stay. If they were truncated, an old message could remove newer entries (§5.3).
    const firstNewOffset = entries.findIndex(entry => log.termAt(entry.index) !== entry.term);
    if (firstNewOffset !== -1) {
      state.truncate(prevIndex + 1 + firstNewOffset);
      state.append(entries.slice(firstNewOffset));
    }
    const matchIndex = prevIndex + entries.length;
    // Not beyond the entries of this message: later ones may come from another leader.
    state.commitTo(Math.min(leaderCommit, matchIndex));
    state.sendWhenDurable(from, { type: 'appended', term, match: matchIndex });
  }

  #onAppendAccepted(from: string, { match: matchIndex }: AppendEntriesAccepted): void {
    const progress = this.#state.progress.get(from);
    if (progress === undefined) return;
    // No node confirms entries that its leader does not have, unless a disk has forgotten some (see `Contradiction`).
    if (matchIndex > this.#state.log.last.index) return;
    progress.acknowledge(matchIndex);
    progress.mode = 'stream';
    this.advanceCommitIndex();
  }

  #onAppendRejected(from: string, { prevIndex, hint, hintTerm }: AppendEntriesRejected): void {
    const progress = this.#state.progress.get(from);
    if (progress === undefined || prevIndex <= progress.matchIndex) return; // an old answer
    if (progress.mode === 'probe' && prevIndex !== progress.nextIndex - 1) return; // an old answer
    const { log } = this.#state;
    // The last common entry lies before this log.
    if (hint < log.base.index || prevIndex <= log.base.index) this.#onSnapshotNeeded(progress);
    else progress.becomeProbe(log.findConflictByTerm(hint, hintTerm) + 1);
  }

  /** Commits what is durable on a majority, this node included. */
  advanceCommitIndex(): void {
    const state = this.#state;
    const { log } = state;
    const index = state.quorum.majorityValue(id =>
      id === state.id ? state.durableIndex : (state.progress.get(id)?.matchIndex ?? 0),
    );
    // Only an entry of the leader's own term is committed by counting. It commits all entries before it (§5.4.2, Figure 8).
    if (index <= state.commitIndex || log.termAt(index) !== state.term) return;
    state.commitTo(index);
  }
}

function throwTooFarBehind({ matchIndex }: Progress): never {
  throw new Error(
    `broken invariant: a node needs entry ${matchIndex + 1}, and the leader's log begins later`,
  );
}
