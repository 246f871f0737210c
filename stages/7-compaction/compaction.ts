/**
 * Takes, sends and installs snapshots (§7).
 *
 * A snapshot must be durable before the entries that it covers are deleted. Here both happen in one atomic step: the log
 * file is replaced by a new one, whose first record holds the snapshot, the vote, and the entries after the snapshot.
 */
import { renameSync, writeFileSync } from 'node:fs';
import type { Entry as KeyEntry, Keyspace } from '../../src/kv/keyspace.ts';
import type { Configuration } from '../../src/raft/configuration.ts';
import type { Chapters, LogCore } from '../../src/raft/core.ts';
import type { Position } from '../../src/raft/log.ts';
import type { InstallSnapshot, Message, Ready } from '../../src/raft/messages.ts';
import type { InitialState } from '../../src/raft/state.ts';
import type { Flags } from '../2-naive-replication/flags.ts';
import { type LogFile, type LogRecord, replay } from '../4-log-replication/log-file.ts';

/** Small, so that you can watch it happen. */
const ENTRIES_PER_SNAPSHOT = 100;

/** Everything that the entries up to `last` have established. */
interface Snapshot {
  readonly last: Position;
  readonly configuration: Configuration;
  readonly rev: number;
  readonly keys: readonly (readonly [string, KeyEntry])[];
}

interface FirstRecord extends LogRecord {
  readonly snapshot?: Snapshot;
}

type Core = LogCore & Pick<Chapters, 'snapshots'>;

/** At startup: loads the snapshot into `keys`, if the file has one, and returns the state that follows it. */
export function recoverWithSnapshot(flags: Flags, logFile: LogFile, keys: Keyspace): InitialState {
  const records: FirstRecord[] = logFile.recover();
  const snapshot = records[0]?.snapshot;
  if (snapshot === undefined) return replay(flags, records);
  load(snapshot, keys);
  return { ...replay(flags, records, snapshot.last), configuration: snapshot.configuration };
}

function load(snapshot: Snapshot, keys: Keyspace): void {
  keys.rev = snapshot.rev;
  keys.tree.clear();
  for (const [key, entry] of snapshot.keys) {
    keys.order.registerKey(key);
    keys.tree.set(key, { entry });
  }
}

export class Compaction {
  readonly #raft: Core;
  readonly #logFile: LogFile;
  readonly #keys: Keyspace;

  constructor(raft: Core, logFile: LogFile, keys: Keyspace) {
    this.#raft = raft;
    this.#logFile = logFile;
    this.#keys = keys;
  }

  afterCycle({ snapshotChunks }: Ready): void {
    for (const message of snapshotChunks) this.#install(message);
    const { lastApplied, snapshot } = this.#raft.state;
    if (lastApplied - snapshot.index >= ENTRIES_PER_SNAPSHOT) this.#compact();
  }

  /**
   * The core has no keys, so it leaves an InstallSnapshot empty. This fills in the whole state as one chunk. The current
   * state serves as well as the snapshot that the core has named: it covers at least the same entries.
   */
  withSnapshot(message: Message): Message {
    if (message.type !== 'install') return message;
    const snapshot = this.#capture();
    const { index: lastIndex, term: lastTerm } = snapshot.last;
    return { ...message, lastIndex, lastTerm, chunk: [JSON.stringify(snapshot)] };
  }

  #capture(): Snapshot {
    const { state } = this.#raft;
    const index = state.lastApplied;
    return {
      last: { index, term: state.log.termAt(index) as number },
      configuration: state.configurationAt(index),
      rev: this.#keys.rev,
      keys: [...this.#keys.entries('')],
    };
  }

  #compact(): void {
    const { snapshots, state } = this.#raft;
    const previousIndex = state.snapshot.index;
    const snapshot = this.#capture();
    this.#replaceLogFile(snapshot);
    snapshots.compact(snapshot.last);
    // A follower that is only a little behind should get entries, so the leader keeps up to one more interval in memory.
    snapshots.compactLog(snapshot.last.index, { minIndex: previousIndex, isHeldFor: () => true });
  }

  #install({ chunk }: InstallSnapshot): void {
    const { snapshots } = this.#raft;
    const snapshot: Snapshot = JSON.parse(chunk.join(''));
    // A snapshot that arrives late must not take this node back.
    if (!snapshots.needsSnapshot(snapshot.last)) return;
    // The core decides which entries survive. Its acknowledgement leaves in the next cycle, when the file is durable.
    // The new file has only those entries, so nothing remains to be done for that cycle's `resetTo`.
    snapshots.restore(snapshot.last, snapshot.configuration);
    this.#replaceLogFile(snapshot);
    load(snapshot, this.#keys);
  }

  /** Write, fsync, rename, fsync: a crash at any point leaves either the whole old file or the whole new one. */
  #replaceLogFile(snapshot: Snapshot): void {
    const { term, votedFor, log } = this.#raft.state;
    const entries = log.range(snapshot.last.index + 1, log.last.index);
    const record: FirstRecord = { snapshot, vote: { term, votedFor }, entries };
    const { path } = this.#logFile;
    writeFileSync(`${path}.new`, `${JSON.stringify(record)}\n`, { flush: true });
    renameSync(`${path}.new`, path);
    this.#logFile.syncDirectory();
  }
}
