import type { Entry, Position } from '../../src/raft/log.ts';
import type { Envelope, Message } from '../../src/raft/messages.ts';
import type { State } from '../../src/raft/state.ts';
import { violated } from '../checks/violation.ts';
import { type DurableState, hasEntry, lastIndexOf } from './model-disk.ts';

interface LastChecked {
  readonly term: number;
  readonly role: string;
  readonly commit: number;
  readonly entries: readonly Entry[];
  /** The last entry and the base of the node's log. While both objects stay identical, the log is unchanged. */
  readonly last: Position;
  readonly base: Position;
}

/** All entries of a log. The logs of a test are small, so all of them are in memory. */
export function entriesOf({ log }: State): readonly Entry[] {
  return log.range(log.base.index + 1, log.last.index);
}

function assertProperty(isTrue: boolean, property: string, details: string): asserts isTrue {
  if (!isTrue) violated(property, details);
}

/**
 * Checks the properties of Figure 3, and the rules that they depend on, over the whole history of a cluster. It includes
 * crashed nodes, replaced entries and lost messages.
 */
export class CoreInvariants {
  readonly #leaders = new Map<number, string>();
  /** The candidate that each node voted for in each term. */
  readonly #votes = new Map<string, string>();
  /** All entries that were ever in any log, by index and term. */
  readonly #entries = new Map<string, { readonly text: string; readonly prevTerm: number }>();
  /** For each committed index: the entry's term, and the term in which a node first knew that it was committed. */
  readonly #committed = new Map<number, { readonly term: number; readonly committedInTerm: number }>();
  readonly #applied = new Map<number, string>();
  readonly #lastChecked = new Map<string, LastChecked>();

  get highestCommit(): number {
    return this.#committed.size;
  }

  /** Called when a node has crashed. Entries that were only in its memory are forgotten, as if they had never existed. */
  onCrash(id: string, disks: ReadonlyMap<string, DurableState>): void {
    const lost = this.#lastChecked.get(id)?.entries ?? [];
    this.#lastChecked.delete(id);
    const logs = [...this.#lastChecked.values(), ...disks.values()].map(({ entries }) => entries);
    for (const { index, term } of lost) {
      const isStored = logs.some(entries => entryAt(entries, index)?.term === term);
      if (!isStored && !this.#committed.has(index)) this.#entries.delete(`${index}:${term}`);
    }
  }

  /** Whether a node has not changed since the last check. */
  isUnchanged({ id, term, role, commitIndex: commit, log }: State): boolean {
    const checked = this.#lastChecked.get(id);
    const isSameLog = checked?.last === log.last && checked.base === log.base;
    return isSameLog && checked.term === term && checked.role === role && checked.commit === commit;
  }

  check(state: State, running: Iterable<State>, disks: ReadonlyMap<string, DurableState>): void {
    const { id, term, role, commitIndex: commit } = state;
    const before = this.#lastChecked.get(id);
    const entries = entriesOf(state);
    if (before !== undefined) {
      assertProperty(
        term >= before.term,
        'monotonic term',
        `the term of ${id} went from ${before.term} to ${term}`,
      );
      assertProperty(
        commit >= before.commit,
        'monotonic commit',
        `the commit index of ${id} went from ${before.commit} to ${commit}`,
      );
      const isSameLeadership = role === 'leader' && before.role === 'leader' && before.term === term;
      const isAppendOnly = before.entries.every(
        entry => entry.index <= state.log.base.index || entryAt(entries, entry.index) === entry,
      );
      assertProperty(
        !isSameLeadership || isAppendOnly,
        'Leader Append-Only',
        `${id} replaced its own entries`,
      );
    }
    this.#checkLog(state, entries, before?.entries ?? []);
    this.#checkLeader(state);
    this.#checkCommit(state, running, disks);
    const { last, base } = state.log;
    this.#lastChecked.set(id, { term, role, commit, entries, last, base });
  }

  /** Log Matching: entries with the same index and term are equal, and so are the terms of the preceding entries. */
  #checkLog({ id, log }: State, entries: readonly Entry[], before: readonly Entry[]): void {
    for (const [offset, entry] of entries.entries()) {
      if (entryAt(before, entry.index) === entry) continue;
      const name = `${entry.index}:${entry.term}`;
      const text = JSON.stringify(entry.command);
      const prevTerm = entries[offset - 1]?.term ?? log.base.term;
      const recorded = this.#entries.get(name) ?? { text, prevTerm };
      const description = `entry ${entry.index} of term ${entry.term} at ${id}`;
      assertProperty(
        recorded.text === text,
        'Log Matching',
        `${description} is ${text}, and in another log ${recorded.text}`,
      );
      const others = `an entry of term ${prevTerm}, and in another log one of term ${recorded.prevTerm}`;
      assertProperty(recorded.prevTerm === prevTerm, 'Log Matching', `${description} follows ${others}`);
      this.#entries.set(name, recorded);
    }
  }

  #checkLeader({ id, term, role, log }: State): void {
    if (role !== 'leader') return;
    const recorded = this.#leaders.get(term) ?? id;
    assertProperty(recorded === id, 'Election Safety', `${recorded} and ${id} both lead term ${term}`);
    this.#leaders.set(term, id);
    for (const [index, committed] of this.#committed) {
      if (committed.committedInTerm > term || index < log.base.index) continue;
      const isStored = log.termAt(index) === committed.term;
      assertProperty(
        isStored,
        'Leader Completeness',
        `${id} leads term ${term} without committed entry ${index}`,
      );
    }
  }

  #checkCommit(state: State, running: Iterable<State>, disks: ReadonlyMap<string, DurableState>): void {
    for (let index = this.#committed.size + 1; index <= state.commitIndex; index += 1) {
      const term = state.log.termAt(index) ?? 0;
      this.#committed.set(index, { term, committedInTerm: state.term });
      const isStoredAt = (id: string) => {
        const disk = disks.get(id);
        return disk !== undefined && hasEntry(disk, index, term);
      };
      assertProperty(
        state.quorum.hasMajority(isStoredAt),
        'durability',
        `${state.id} committed ${index} without a majority's disks`,
      );
      for (const other of running) if (other.term >= state.term) this.#checkLeader(other);
    }
    for (let index = Math.max(1, state.log.base.index); index <= state.commitIndex; index += 1) {
      const isSame = this.#committed.get(index)?.term === state.log.termAt(index);
      assertProperty(isSame, 'State Machine Safety', `${state.id} committed another entry ${index}`);
    }
  }

  checkApplied(id: string, { index, term, command }: Entry): void {
    const text = `${term} ${JSON.stringify(command)}`;
    const recorded = this.#applied.get(index) ?? text;
    assertProperty(
      recorded === text,
      'State Machine Safety',
      `${id} applied ${text} at ${index}, where it was ${recorded}`,
    );
    this.#applied.set(index, text);
  }

  /** A message that is sent without waiting for a sync must not depend on unsynced data. */
  checkSent(id: string, { message }: Envelope): void {
    const isVote = message.type === 'vote' && message.granted && !message.pre;
    const isDurable = !isVote && message.type !== 'appended' && !isRealVoteRequest(message);
    assertProperty(
      isDurable,
      'durable answers',
      `${id} sent ${JSON.stringify(message)} without waiting for its disk`,
    );
  }

  /** When a message that waited for the disk is sent, its data must be durable. */
  checkDurableSend(id: string, { to, message }: Envelope, disk: DurableState): void {
    const { type, term } = message;
    const { vote } = disk;
    const isOnDisk = (id: string) => vote.term > term || (vote.term === term && vote.votedFor === id);
    if (type === 'vote' && message.granted && !message.pre) {
      assertProperty(isOnDisk(to), 'durable votes', `${id} sent ${to} a vote that is not durable`);
      this.#recordVote(id, term, to);
    } else if (isRealVoteRequest(message)) {
      assertProperty(
        isOnDisk(id),
        'durable votes',
        `${id} campaigns in term ${term} before its own vote is durable`,
      );
      this.#recordVote(id, term, id);
    } else if (type === 'appended' && vote.term === term) {
      const isStored = message.match <= lastIndexOf(disk);
      assertProperty(
        isStored,
        'durable entries',
        `${id} acknowledged entry ${message.match}, which is not durable`,
      );
    }
  }

  #recordVote(id: string, term: number, candidate: string): void {
    const key = `${id} ${term}`;
    const recorded = this.#votes.get(key) ?? candidate;
    assertProperty(
      recorded === candidate,
      'one vote a term',
      `${id} voted in ${term} for ${recorded} and ${candidate}`,
    );
    this.#votes.set(key, candidate);
  }
}

function entryAt(entries: readonly Entry[], index: number): Entry | undefined {
  return entries[index - (entries[0]?.index ?? 0)];
}

function isRealVoteRequest(message: Message): boolean {
  return message.type === 'request-vote' && !message.pre;
}
