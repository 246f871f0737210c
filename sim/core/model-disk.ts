import { type Configuration, initialConfiguration } from '../../src/raft/configuration.ts';
import type { Entry, Position, Vote } from '../../src/raft/log.ts';
import type { Envelope, Ready } from '../../src/raft/messages.ts';

/** The data that survives a crash. */
export interface DurableState {
  readonly vote: Vote;
  /** Consecutive entries. If the log begins after a snapshot, they are the entries after it. */
  readonly entries: readonly Entry[];
  readonly commit: number;
  readonly snapshot?: ModelSnapshot;
}

/** A snapshot's metadata, without the store contents. `base` is the position after which the log starts. */
export interface ModelSnapshot extends Position {
  readonly configuration: Configuration;
  readonly base: Position;
}

/** Whether a disk has the entry with this index and term, in the log or in its snapshot. */
export function hasEntry({ entries, snapshot }: DurableState, index: number, term: number): boolean {
  // Only committed entries are compacted, so the entries in a snapshot are the same on every node.
  if (snapshot !== undefined && index <= snapshot.index) return true;
  return entries[index - (entries[0]?.index ?? 0)]?.term === term;
}

export function lastIndexOf({ entries, snapshot }: DurableState): number {
  return Math.max(entries.at(-1)?.index ?? 0, snapshot?.index ?? 0);
}

export const EMPTY_DISK: DurableState = { vote: { term: 0, votedFor: null }, entries: [], commit: 0 };

export function configurationWithVoters(ids: readonly string[]): Configuration {
  return initialConfiguration(ids.map(id => ({ id, address: `${id}:7001` })));
}

/** A disk whose log has entries with these terms. Entries with the same index and term are equal on every disk. */
export function diskWith(
  terms: readonly number[],
  { term, vote = null, commit = 0, size = 64 }: DiskOptions = {},
): DurableState {
  const entries = terms.map((entryTerm, offset) => ({
    index: offset + 1,
    term: entryTerm,
    command: `${offset + 1}:${entryTerm}`,
    size,
  }));
  return { vote: { term: term ?? terms.at(-1) ?? 0, votedFor: vote }, entries, commit };
}

export interface DiskOptions {
  /** Defaults to the term of the last entry. */
  readonly term?: number;
  readonly vote?: string | null;
  readonly commit?: number;
  /** The size of each entry in bytes. */
  readonly size?: number;
}

/**
 * The disk of a bare core. A crash loses everything that was not synced. Unlike `SimDisk` it holds entries, not bytes, so
 * that a test can state a log and choose the batch that is synced.
 */
export class ModelDisk {
  #durable: DurableState;
  #mark = 0;
  #pending: Ready[] = [];
  /** The commit index, durable or not. Entries up to this index must never be replaced. */
  #committed: number;

  constructor(durable: DurableState) {
    this.#durable = durable;
    this.#committed = durable.commit;
  }

  get durable(): DurableState {
    return this.#durable;
  }

  /** The number of batches that were written and not synced. */
  get pending(): number {
    return this.#pending.length;
  }

  /** Writes a Ready batch, and holds the responses that wait for its sync. */
  write(ready: Ready): void {
    const { resetTo, entries, commit = 0 } = ready;
    this.markCommitted(resetTo?.index ?? 0);
    const first = entries[0]?.index ?? Number.POSITIVE_INFINITY;
    if (first <= this.#committed) throw new Error(`entry ${first} would replace a committed one on the disk`);
    this.markCommitted(commit);
    this.#pending.push(ready);
  }

  markCommitted(index: number): void {
    this.#committed = Math.max(this.#committed, index);
  }

  /** Syncs the oldest batches. Returns the last durable mark, and the replies that may be sent. */
  sync(batches = this.#pending.length): {
    readonly mark: number;
    readonly messagesAfterSync: readonly Envelope[];
  } {
    const synced = this.#pending.splice(0, batches);
    for (const { mark, vote, resetTo, entries, commit } of synced) {
      const truncateFrom = entries[0] === undefined ? Number.POSITIVE_INFINITY : entries[0].index;
      const before = resetTo === undefined ? this.#durable.entries : [];
      this.#durable = {
        ...this.#durable,
        vote: vote ?? this.#durable.vote,
        entries: [...before.filter(({ index }) => index < truncateFrom), ...entries],
        commit: commit ?? this.#durable.commit,
      };
      this.#mark = mark;
    }
    return {
      mark: this.#mark,
      messagesAfterSync: synced.flatMap(({ messagesAfterSync }) => messagesAfterSync),
    };
  }

  /** Snapshots are durable immediately here, because a node never uses a snapshot before it is synced. */
  saveSnapshot(snapshot: ModelSnapshot): void {
    this.#durable = { ...this.#durable, snapshot };
  }

  /** Reduces the disk to what a node reads on startup: its snapshot, and the entries after it. */
  recover(): void {
    const { snapshot, entries, commit } = this.#durable;
    if (snapshot === undefined) return;
    const { index, term, base } = snapshot;
    const snapshotEntry = entries.find(entry => entry.index === index);
    const first = entries[0]?.index ?? Number.POSITIVE_INFINITY;
    const logMatchesSnapshot =
      snapshotEntry === undefined ? first === index + 1 : snapshotEntry.term === term;
    const from = logMatchesSnapshot && first <= base.index + 1 ? base : { index, term };
    this.#durable = {
      ...this.#durable,
      snapshot: { ...snapshot, base: from },
      entries: logMatchesSnapshot ? entries.filter(entry => entry.index > from.index) : [],
      commit: Math.max(commit, index),
    };
  }

  crash(): void {
    this.#pending = [];
    this.#mark = 0;
    this.#committed = Math.max(this.#durable.commit, this.#durable.snapshot?.index ?? 0);
  }
}
