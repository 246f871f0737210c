import { BrokenInvariantError } from '../../src/raft/invariant-error.ts';
import type { Entry, Proposal } from '../../src/raft/log.ts';
import type {
  AppendEntries,
  AppendEntriesAccepted,
  AppendEntriesRejected,
  Message,
} from '../../src/raft/messages.ts';
import { Progress } from '../../src/raft/progress.ts';
import type { State } from '../../src/raft/state.ts';
import { isAppendDue, sendLossCheck, takeBatch, withStoredRange } from './flow-control.ts';

export interface ReplicationOptions {
  /**
   * True in stages 4 and 5. After a crash, a fixed leader resumes in the same term. Had it sent an entry and then
   * lost it, it could give a different entry the same index and term, so it sends only entries that are durable on
   * its own disk. An elected leader restarts as a follower, and can write and send in parallel.
   */
  readonly hasFixedLeader: boolean;
  /** Called when a follower needs entries that have been compacted. Throws by default. */
  readonly onSnapshotNeeded?: (progress: Progress) => void;
}

/**
 * Log replication (§5.3).
 *
 * The problem: in stage 2 the leader sent each write independently, so a node that missed one diverged forever.
 *
 * The rule: all writes form one sequence, the log, and every log converges on the leader's. Each AppendEntries names
 * the entry that precedes the ones it carries, and a follower that lacks that entry rejects it. The leader then backs
 * up until it finds an entry that both logs share, and overwrites the follower's log from there.
 *
 * So two logs that have an entry with the same index and term are identical up to that entry (the Log Matching
 * Property), and one number, `matchIndex`, is all that the leader needs to know about a follower. An entry that is
 * durable on a majority is committed: it can no longer be lost or replaced, and may be applied.
 *
 * This is correct only if each term has one leader, and if followers acknowledge entries only once they are durable.
 *
 * The methods follow Figure 2 of the paper. How much is sent at a time is an optimisation, in flow-control.ts.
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

  // Figure 2, "AppendEntries RPC": the receiver.

  /** Step 1, the comparison of terms, is `checkTerm` in stage 6. Until then there is only one term. */
  #onAppendEntries(from: string, request: AppendEntries): void {
    const { prevIndex, prevTerm, entries, commit: leaderCommit } = request;
    const state = this.#state;
    const { log, term } = state;
    this.#checkCommittedEntries(from, request);
    // A stale message about entries that stage 7 has compacted. The logs are known to match up to the commit index.
    if (prevIndex < log.base.index) {
      state.sendWhenDurable(from, { type: 'appended', term, match: state.commitIndex });
      return;
    }
    // Step 2: the consistency check. The hint lets the leader skip a whole term with each rejection (§5.3).
    if (log.termAt(prevIndex) !== prevTerm) {
      const hint = log.findConflictByTerm(prevIndex, prevTerm);
      const hintTerm = log.termAt(hint) ?? 0;
      state.sendWhenDurable(from, { type: 'append-refused', term, prevIndex, hint, hintTerm });
      return;
    }
    // Steps 3 and 4: truncate only at a conflict, and append what is new. Otherwise a delayed message could remove
    // newer entries (§5.3).
    const firstNewOffset = entries.findIndex(entry => log.termAt(entry.index) !== entry.term);
    if (firstNewOffset !== -1) {
      state.truncate(prevIndex + 1 + firstNewOffset);
      state.append(entries.slice(firstNewOffset));
    }
    const matchIndex = prevIndex + entries.length;
    // Step 5: follow the leader's commit index. Entries beyond this message are unverified: they may come from an
    // earlier leader.
    state.commitTo(Math.min(leaderCommit, matchIndex));
    state.sendWhenDurable(from, { type: 'appended', term, match: matchIndex });
  }

  // Figure 2, "Rules for Servers": leaders.

  /** The followers' logs are unknown to a new leader, so probing starts at the end of its own. */
  becomeLeader(): void {
    const { log, progress, peers } = this.#state;
    this.#state.termStartIndex = log.last.index;
    progress.clear();
    for (const id of peers) progress.set(id, new Progress(log.last.index + 1));
    // In a single-node cluster, durable entries are already committed, and no response will trigger the check.
    this.advanceCommitIndex();
  }

  /** Leader only: appends commands to the log and returns the index of the first. */
  propose(proposals: readonly Proposal[]): number {
    const { log, term, role } = this.#state;
    if (role !== 'leader') throw new BrokenInvariantError(`only the leader can propose`);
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

  /** Sends each follower what it lacks. Called once per Ready cycle, which batches the proposals of that cycle. */
  broadcast(): void {
    const { progress: progressByNode, commitIndex } = this.#state;
    for (const [id, progress] of progressByNode) {
      while (isAppendDue(progress, this.#lastSendableIndex, commitIndex)) this.#sendEntries(id, progress);
    }
  }

  /**
   * Sends one AppendEntries, with entries from the follower's `nextIndex` on. Even an empty one runs the consistency
   * check and carries the commit index.
   */
  #sendEntries(id: string, progress: Progress): void {
    const { log, commitIndex } = this.#state;
    const { nextIndex } = progress;
    if (log.termAt(nextIndex - 1) === undefined) {
      this.#onSnapshotNeeded(progress);
      return;
    }
    progress.sentCommitIndex = commitIndex;
    const entries = takeBatch(log, progress, this.#lastSendableIndex);
    this.#state.send(id, withStoredRange(this.#makeAppendEntries(nextIndex, entries), log, progress));
  }

  /** The request for entries that start at `nextIndex`. */
  #makeAppendEntries(nextIndex: number, entries: readonly Entry[]): AppendEntries {
    const { log, term, commitIndex: commit } = this.#state;
    const prevIndex = nextIndex - 1;
    return { type: 'append', term, prevIndex, prevTerm: log.termAt(prevIndex) as number, commit, entries };
  }

  /** Raises the follower's `matchIndex` and `nextIndex`. */
  #onAppendAccepted(from: string, { match: matchIndex }: AppendEntriesAccepted): void {
    const progress = this.#state.progress.get(from);
    if (progress === undefined) return;
    // Possible only if the leader's disk has lost entries (see `CommittedEntryConflictError`).
    if (matchIndex > this.#state.log.last.index) return;
    progress.acknowledge(matchIndex);
    progress.mode = 'stream';
    this.advanceCommitIndex();
  }

  /** Moves the follower's `nextIndex` back, so that the next `broadcast` retries with earlier entries. */
  #onAppendRejected(from: string, { prevIndex, hint, hintTerm }: AppendEntriesRejected): void {
    const progress = this.#state.progress.get(from);
    if (progress === undefined || prevIndex <= progress.matchIndex) return; // stale response
    if (progress.mode === 'probe' && prevIndex !== progress.nextIndex - 1) return; // stale response
    const { log } = this.#state;
    // The last common entry has been compacted.
    if (hint < log.base.index || prevIndex <= log.base.index) {
      this.#onSnapshotNeeded(progress);
      return;
    }
    // Figure 2 goes back by one entry. The hint can save many round trips (§5.3).
    progress.becomeProbe(log.findConflictByTerm(hint, hintTerm) + 1);
  }

  /** Commits what is durable on a majority, this node included. */
  advanceCommitIndex(): void {
    const state = this.#state;
    const { log } = state;
    const index = state.quorum.majorityValue(id =>
      id === state.id ? state.durableIndex : (state.progress.get(id)?.matchIndex ?? 0),
    );
    // Only entries of the current term are committed by counting replicas; earlier ones follow (§5.4.2, Figure 8).
    if (index <= state.commitIndex || log.termAt(index) !== state.term) return;
    state.commitTo(index);
  }

  // Beyond Figure 2: a leader that is not elected, lost messages, and lost disks.

  /** The last entry that this leader may send. */
  get #lastSendableIndex(): number {
    const { log, durableIndex } = this.#state;
    return this.#hasFixedLeader ? durableIndex : log.last.index;
  }

  /** Probes a follower again after a reconnect, or when messages to it may have been lost. */
  restartProbe(id: string): void {
    const progress = this.#state.progress.get(id);
    // While probing, `matchIndex` may still be 0. Restarting there would resend the whole log after a brief outage.
    progress?.becomeProbe(progress.mode === 'probe' ? progress.nextIndex : progress.matchIndex + 1);
  }

  /** Called when a follower has acknowledged nothing for a while. */
  checkForLoss(id: string, progress: Progress): void {
    if (!progress.isReachable || !sendLossCheck(this.#state, id, progress)) this.restartProbe(id);
  }

  /** A correct leader never contradicts a committed entry. If this one does, stop rather than overwrite it. */
  #checkCommittedEntries(leader: string, { prevIndex, prevTerm, entries }: AppendEntries): void {
    const state = this.#state;
    state.checkCommitted(leader, { index: prevIndex, term: prevTerm });
    for (const entry of entries) {
      if (entry.index > state.commitIndex) break;
      state.checkCommitted(leader, entry);
    }
  }
}

function throwTooFarBehind({ matchIndex }: Progress): never {
  throw new BrokenInvariantError(`a follower needs entry ${matchIndex + 1}, which the leader has compacted`);
}
