import type { Entry, Proposal } from '../../src/raft/log.ts';
import type { Append, Appended, AppendRefused, Message } from '../../src/raft/messages.ts';
import { Progress } from '../../src/raft/progress.ts';
import type { State } from '../../src/raft/state.ts';

/** Bytes of entries in one message. */
const BATCH_BYTES = 262_144;
/** Messages, and bytes of entries, that may be sent to one node without an answer. */
const WINDOW = 128;
const WINDOW_BYTES = 4 * 1_048_576;
/** Bytes of entries in a message that will perhaps be refused. */
const PROBE_BYTES = 4_096;
/** Entries that are read from the disk for one message. */
const STORED_ENTRIES = 4_096;

export interface ReplicationOptions {
  /**
   * Stages 4 and 5, where the leader never changes. After a crash it leads again, in the same term. If it had sent an entry
   * and then lost it, another entry could get the same index and term. So it sends entries only when they are durable on its
   * own disk. An elected leader comes back as a follower, and need not wait.
   */
  readonly isLeaderGiven: boolean;
  /** Called for a node that needs entries which this log does not have. By default that is a broken invariant. */
  readonly onBehind?: (progress: Progress) => void;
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
  readonly #isLeaderGiven: boolean;
  readonly #onBehind: (progress: Progress) => void;

  constructor(state: State, { isLeaderGiven, onBehind = tooFarBehind }: ReplicationOptions) {
    this.#state = state;
    this.#isLeaderGiven = isLeaderGiven;
    this.#onBehind = onBehind;
  }

  /** Begins to lead. The other logs are unknown, so the search for the last common entry starts at the end of this log. */
  lead(): void {
    const { log, progress, peers } = this.#state;
    this.#state.leadsFrom = log.last.index;
    progress.clear();
    for (const id of peers) progress.set(id, new Progress(log.last.index + 1));
    // A cluster of one node: what is on the disk is committed, and no answer will come that says so.
    this.commit();
  }

  /** Handles the messages of this chapter, and ignores all others. */
  step(from: string, message: Message): void {
    switch (message.type) {
      case 'append':
        this.#onAppend(from, message);
        return;
      case 'appended':
        this.#onAppended(from, message);
        return;
      case 'append-refused':
        this.#onRefused(from, message);
    }
  }

  /** At the leader: appends commands to the log, and returns the index of the first. */
  propose(proposals: readonly Proposal[]): number {
    const { log, term, role } = this.#state;
    if (role !== 'leader') throw new Error(`broken invariant: ${this.#state.id} proposes and does not lead`);
    const first = log.last.index + 1;
    const entries = proposals.map(
      ({ command, size, line, bytes }, at): Entry => ({
        index: first + at,
        term,
        command,
        size,
        line,
        bytes,
      }),
    );
    this.#state.append(entries);
    return first;
  }

  /** Sends new entries to all nodes. Called once a turn, so all commands of the turn travel in one message. */
  broadcast(): void {
    for (const [id, progress] of this.#state.progress) {
      if (progress.mode === 'probe') this.#probe(id, progress);
      else if (progress.mode === 'stream') this.#stream(id, progress);
    }
  }

  /** The connection to a node is open again, or messages to it may be lost: compares the logs again. */
  probeAgain(id: string): void {
    const progress = this.#state.progress.get(id);
    // While the search goes on, `match` is 0. Starting there would send the whole log to a node that was away for a moment.
    progress?.probe(progress.mode === 'probe' ? progress.next : progress.match + 1);
  }

  /** Searches for the last common entry, with one message at a time. */
  #probe(id: string, progress: Progress): void {
    if (progress.isWaiting) return;
    progress.isWaiting = true;
    this.#sendEntries(id, progress);
  }

  /** The last entry that this leader may send. */
  get #sendable(): number {
    const { log, durable } = this.#state;
    return this.#isLeaderGiven ? durable : log.last.index;
  }

  #stream(id: string, progress: Progress): void {
    const { commit } = this.#state;
    while (
      progress.mode === 'stream' &&
      progress.next <= this.#sendable &&
      progress.inFlight < WINDOW &&
      progress.inFlightBytes < WINDOW_BYTES &&
      !progress.isWaiting
    ) {
      this.#sendEntries(id, progress);
    }
    // A new commit index travels with the next entries. Without any, it needs a message of its own.
    if (
      progress.mode === 'stream' &&
      progress.inFlight === 0 &&
      progress.toldCommit < Math.min(commit, progress.match)
    ) {
      this.#sendEntries(id, progress);
    }
  }

  /** Sends the next entries. Without any, the message still compares the logs, and brings the commit index. */
  #sendEntries(id: string, progress: Progress): void {
    const { log, term, commit } = this.#state;
    const { next } = progress;
    const prevIndex = next - 1;
    const prevTerm = log.termAt(prevIndex);
    if (prevTerm === undefined) {
      this.#onBehind(progress);
      return;
    }
    progress.toldCommit = commit;
    if (progress.mode === 'stream' && next <= log.last.index && next < log.firstCached) {
      // The entries are no longer in memory: the host reads a batch from the disk, and tells `progress` how much it sent.
      progress.isWaiting = true;
      const to = Math.min(log.firstCached - 1, next + STORED_ENTRIES - 1);
      const stored = { from: next, to };
      this.#state.send(id, { type: 'append', term, prevIndex, prevTerm, commit, entries: [], stored });
      return;
    }
    const isProbe = progress.mode === 'probe';
    const entries = log.cached(next, this.#sendable, isProbe ? PROBE_BYTES : BATCH_BYTES);
    const last = entries.at(-1);
    if (last !== undefined && !isProbe) {
      progress.sent(
        last.index,
        entries.reduce((sum, entry) => sum + entry.size, 0),
      );
    }
    this.#state.send(id, { type: 'append', term, prevIndex, prevTerm, commit, entries });
  }

  /** At a follower: receives entries (Figure 2, "AppendEntries RPC, receiver implementation"). */
  #onAppend(from: string, { prevIndex, prevTerm, entries, commit }: Append): void {
    const state = this.#state;
    const { log, term } = state;
    // In a correct cluster no leader contradicts what is committed here. This node would rather stop than overwrite it.
    state.checkCommitted(from, { index: prevIndex, term: prevTerm });
    for (const entry of entries) {
      if (entry.index > state.commit) break;
      state.checkCommitted(from, entry);
    }
    // An old message. Everything up to the commit index is equal in this log and in the leader's.
    if (prevIndex < log.base.index) {
      state.sendDurable(from, { type: 'appended', term, match: state.commit });
      return;
    }
    if (log.termAt(prevIndex) !== prevTerm) {
      const hint = log.lastWithin(prevIndex, prevTerm);
      const hintTerm = log.termAt(hint) ?? 0;
      state.sendDurable(from, { type: 'append-refused', term, prevIndex, hint, hintTerm });
      return;
    }
    // Entries that match stay. If they were truncated, an old message could remove newer entries (§5.3).
    const fresh = entries.findIndex(entry => log.termAt(entry.index) !== entry.term);
    if (fresh !== -1) {
      state.truncate(prevIndex + 1 + fresh);
      state.append(entries.slice(fresh));
    }
    const match = prevIndex + entries.length;
    // Not beyond the entries of this message: later ones may come from another leader.
    state.commitTo(Math.min(commit, match));
    state.sendDurable(from, { type: 'appended', term, match });
  }

  #onAppended(from: string, { match }: Appended): void {
    const progress = this.#state.progress.get(from);
    if (progress === undefined) return;
    // No node confirms entries that its leader does not have, unless a disk has forgotten some (see `Contradiction`).
    if (match > this.#state.log.last.index) return;
    progress.arrived(match);
    progress.mode = 'stream';
    this.commit();
  }

  #onRefused(from: string, { prevIndex, hint, hintTerm }: AppendRefused): void {
    const progress = this.#state.progress.get(from);
    if (progress === undefined || prevIndex <= progress.match) return; // an old answer
    if (progress.mode === 'probe' && prevIndex !== progress.next - 1) return; // an old answer
    const { log } = this.#state;
    // The last common entry lies before this log.
    if (hint < log.base.index || prevIndex <= log.base.index) this.#onBehind(progress);
    else progress.probe(log.lastWithin(hint, hintTerm) + 1);
  }

  /** Commits what is durable on a majority, this node included. */
  commit(): void {
    const state = this.#state;
    const { log } = state;
    const index = state.quorum.reached(id =>
      id === state.id ? state.durable : (state.progress.get(id)?.match ?? 0),
    );
    // Only an entry of the leader's own term is committed by counting. It commits all entries before it (§5.4.2, Figure 8).
    if (index <= state.commit || log.termAt(index) !== state.term) return;
    state.commitTo(index);
  }
}

function tooFarBehind({ match }: Progress): never {
  throw new Error(`broken invariant: a node needs entry ${match + 1}, and the leader's log begins later`);
}
