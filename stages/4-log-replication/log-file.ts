/**
 * What a node must not forget (Figure 2, "Persistent state"), in one append-only file. Each line is what one Ready cycle
 * had to persist:
 *
 *     {"vote":{"term":1,"votedFor":"n1"},"entries":[]}
 *     {"entries":[{"index":1,"term":1,"command":{"op":"set","key":"/app/db","value":"pg"},"size":41}]}
 */
import {
  accessSync,
  appendFileSync,
  closeSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readFileSync,
  truncateSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { initialConfiguration } from '../../src/raft/configuration.ts';
import type { Entry, Position, Vote } from '../../src/raft/log.ts';
import type { InitialState } from '../../src/raft/state.ts';
import { stop } from '../0-kv/stop.ts';
import type { Flags } from '../2-naive-replication/flags.ts';
import { checkStageOfData } from './later-stages.ts';

export interface LogRecord {
  readonly vote: Vote | undefined;
  /** They replace any earlier entries from the first one's index on. */
  readonly entries: readonly Entry[];
}

export class LogFile {
  readonly path: string;

  constructor(directory: string) {
    this.path = join(directory, 'log.ndjson');
    try {
      mkdirSync(directory, { recursive: true });
      appendFileSync(this.path, '');
    } catch (error) {
      stop(`cannot use --data ${directory}: ${(error as Error).message}`);
    }
    this.syncDirectory();
  }

  /**
   * Returns once the record is durable: `flush` calls fsync. An error stops the node. After a failed fsync the kernel may
   * have dropped the data, so a retry that succeeds would prove nothing.
   */
  append(record: LogRecord): void {
    accessSync(this.path); // appending would create a deleted file again, without its earlier records
    appendFileSync(this.path, `${JSON.stringify(record)}\n`, { flush: true });
  }

  /** Reads the file at startup. A crash can leave half a line at its end, which was never acknowledged and is cut off. */
  recover(): LogRecord[] {
    const bytes = readFileSync(this.path);
    truncateSync(this.path, bytes.lastIndexOf('\n') + 1);
    // A process that was killed between write and fsync leaves a record that is readable, but not durable yet.
    appendFileSync(this.path, '', { flush: true });
    const lines = bytes.toString().split('\n').slice(0, -1);
    return lines.map((line, offset) => {
      try {
        return JSON.parse(line);
      } catch {
        return stop(`line ${offset + 1} of ${this.path} is corrupt, so this node may have lost entries`);
      }
    });
  }

  /** A file's name is stored in its directory, which needs an fsync of its own. Windows offers none. */
  syncDirectory(): void {
    if (process.platform === 'win32') return;
    const directory = openSync(dirname(this.path), 'r');
    fsyncSync(directory);
    closeSync(directory);
  }
}

/** The state that the records lead to. `base` is the position before the first entry. */
export function replay(
  flags: Flags,
  records: readonly LogRecord[],
  base: Position = { index: 0, term: 0 },
): InitialState {
  checkStageOfData(flags, records);
  const { id, nodes, voters } = flags;
  let vote: Vote = { term: 0, votedFor: null };
  const entries: Entry[] = [];
  for (const record of records) {
    vote = record.vote ?? vote;
    for (const entry of record.entries) entries.splice(entry.index - base.index - 1, Infinity, entry);
  }
  const configuration = initialConfiguration(nodes.filter(node => voters.includes(node.id)));
  // The commit index is not stored. The node learns it again, and rebuilds its keys by applying the log.
  return { id, configuration, vote, base, entries, commit: 0, keepsLogInMemory: true };
}
