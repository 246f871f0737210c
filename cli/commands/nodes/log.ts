import { basename } from 'node:path';
import { DataDirectory, type DirectoryIdentity } from '../../../server/disk/data-directory.ts';
import { corruptionError, DataDirectoryError, errorCodeOf } from '../../../server/disk/disk-errors.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { readVoteFile } from '../../../server/disk/journal.ts';
import {
  commitFromRecord,
  entryFromRecord,
  isTornWrite,
  RecordReader,
  resetFromRecord,
} from '../../../server/disk/record.ts';
import { readStartupState } from '../../../server/disk/recovery.ts';
import { listSegments } from '../../../server/disk/segmented-log.ts';
import { listSnapshots } from '../../../server/disk/snapshot-files.ts';
import { readSnapshotHeader } from '../../../server/disk/snapshot-format.ts';
import type { SnapshotHeader } from '../../../server/ports/storage.ts';
import { describeSystemError, isSystemError } from '../../../src/files/system-errors.ts';
import type { Vote } from '../../../src/raft/log.ts';
import { parseJson } from '../../../src/wire/json.ts';
import { defineCommand, UsageError } from '../../program/command-spec.ts';
import { exitOnOutputError, printError } from '../../program/output.ts';

const FLUSH_THRESHOLD_CHARS = 65_536;
const MAX_READ_ATTEMPTS = 3;

/** A `JSON.stringify` replacer that redacts password hashes, because the output may be shared. */
function redactPasswordHash(name: string, value: unknown): unknown {
  return name === 'hash' ? '…' : value;
}

class BufferedOutput {
  #buffered = '';

  writeLine(text: string): void {
    this.#buffered += `${text}\n`;
  }

  /** Writes the buffer if it exceeds `minChars`, and waits until it is written. */
  async flush(minChars = 0): Promise<void> {
    const text = this.#buffered;
    if (text.length <= minChars) return;
    this.#buffered = '';
    await new Promise<void>(resolve => {
      process.stdout.write(text, () => resolve());
    });
  }
}

/** Prints the records of a log in the order in which they were written. */
class LogPrinter {
  readonly #output = new BufferedOutput();
  readonly #from: number;
  readonly #isJson: boolean;
  #lastIndex = 0;
  /** The first corruption found. */
  corruption: DataDirectoryError | undefined;

  constructor(from: number, isJson: boolean) {
    this.#from = from;
    this.#isJson = isJson;
  }

  printNode({ node, cluster }: DirectoryIdentity, vote: Vote | undefined): void {
    if (this.#isJson) return;
    const nodeLabel = `node ${node}, ${cluster === null ? 'no cluster' : `cluster ${cluster}`}`;
    this.#output.writeLine(
      `${nodeLabel}: ${vote === undefined ? 'its vote cannot be read' : describeVote(vote)}`,
    );
  }

  /** Prints a one-line summary of the snapshot that replaces the start of the log. */
  printSnapshot({ index, term, base }: SnapshotHeader): void {
    if (this.#isJson) return;
    const tail = base.index < index ? `; entries from ${base.index + 1} on are kept for followers` : '';
    this.#output.writeLine(`a snapshot replaces the log up to entry ${index} of term ${term}${tail}`);
  }

  finish(): Promise<void> {
    return this.#output.flush();
  }

  /** Prints a segment, skipping corrupt records and a torn last one. */
  async printSegment(path: string, fd: number, isLast: boolean): Promise<void> {
    const reader = new RecordReader(REAL_FILE_SYSTEM, fd);
    while (reader.next()) {
      if (reader.isValid) this.#printRecord(reader);
      else this.#reportCorruption(path, reader, 'the checksum of this record does not match its text');
      await this.#output.flush(FLUSH_THRESHOLD_CHARS);
    }
    if (reader.trailingBytes.length === 0) return;
    if (!isLast || !isTornWrite(reader.trailingBytes)) {
      this.#reportCorruption(path, reader, 'this record is incomplete, but is not the last one');
      return;
    }
    await this.#output.flush();
    printError(
      `log: ${path}: the record at byte ${reader.offset} is incomplete: the node is writing it, or stopped while writing it`,
    );
  }

  #reportCorruption(path: string, { offset }: RecordReader, problem: string): void {
    this.corruption ??= corruptionError(path, offset, problem);
    if (!this.#isJson) this.#output.writeLine(`          corrupt at byte ${offset} of ${basename(path)}`);
  }

  #printRecord(reader: RecordReader): void {
    const json = reader.json;
    const content = parseJson(json);
    const entry = entryFromRecord(content, reader.size);
    const logStart = resetFromRecord(content);
    const index = entry?.index ?? commitFromRecord(content) ?? logStart?.index ?? this.#from;
    if (logStart !== undefined) this.#lastIndex = logStart.index;
    if (entry !== undefined) this.#advanceTo(entry.index);
    if (index < this.#from) return;
    if (this.#isJson) {
      this.#output.writeLine(json);
    } else if (entry !== undefined) {
      const command =
        entry.command === null
          ? 'no-op'
          : escapeC1Controls(JSON.stringify(entry.command, redactPasswordHash));
      this.#output.writeLine(`${String(index).padStart(8)}  term ${entry.term}  ${command}`);
    } else {
      this.#output.writeLine(`          ${describeRecord(content) ?? escapeC1Controls(json)}`);
    }
  }

  #advanceTo(index: number): void {
    if (index <= this.#lastIndex && this.#lastIndex >= this.#from && !this.#isJson) {
      this.#output.writeLine(`          replaced from ${index} on`);
    }
    this.#lastIndex = index;
  }
}

function describeVote({ term, votedFor }: Vote): string {
  return `term ${term}, ${votedFor === null ? 'no vote' : `voted for ${votedFor}`}`;
}

/** Describes a record that is not an entry; undefined for an unknown one. */
function describeRecord(content: unknown): string | undefined {
  const logStart = resetFromRecord(content);
  if (logStart !== undefined)
    return `the log restarts after a snapshot of entry ${logStart.index} of term ${logStart.term}`;
  const commit = commitFromRecord(content);
  return commit === undefined ? undefined : `committed up to ${commit}`;
}

/** Makes JSON safe for a terminal: escapes the control characters that JSON itself does not escape. */
function escapeC1Controls(json: string): string {
  return json.replace(/[\x7f-\x9f]/g, char => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** Opens a file, calls `use`, and closes it. Undefined if the file does not exist. */
async function withOpenFile<T>(path: string, use: (fd: number) => T | Promise<T>): Promise<T | undefined> {
  let fd: number;
  try {
    fd = REAL_FILE_SYSTEM.open(path, 'r');
  } catch (error) {
    if (errorCodeOf(error) !== 'ENOENT') throw error;
    return undefined;
  }
  try {
    return await use(fd);
  } finally {
    REAL_FILE_SYSTEM.close(fd);
  }
}

async function printLog(path: string, requestedFrom: number | undefined, isJson: boolean): Promise<number> {
  const directory = new DataDirectory(REAL_FILE_SYSTEM, path);
  const identity = directory.readIdentity();
  if (identity === undefined) {
    printError(
      `log: ${path} is not a data directory: it has no node.json; use the same --data as for raftline serve`,
    );
    return 2;
  }
  const head = await newestSnapshotHeader(directory);
  const from = requestedFrom ?? (head?.base.index ?? 0) + 1;
  const printer = new LogPrinter(from, isJson);
  printer.printNode(identity, await tryReadVote(directory));
  if (head !== undefined) printer.printSnapshot(head);
  await printSegments(directory, from, printer);
  await printer.finish();
  // Startup verification checks more than individual records, so its error takes precedence.
  const corruption =
    catchCorruption(() => directory.assertNotOutvoted(identity)) ??
    catchCorruption(() => verifyStartup(directory)) ??
    printer.corruption;
  if (corruption === undefined) return 0;
  printError(`log: ${corruption.message}`);
  return 1;
}

async function printSegments({ log }: DataDirectory, from: number, printer: LogPrinter): Promise<void> {
  const segments = listSegments(REAL_FILE_SYSTEM, log);
  for (const [index, segment] of segments.entries()) {
    const next = segments[index + 1];
    // Skip a segment that ends before `from`, as shown by the first index of the next segment.
    if (next !== undefined && next.first <= from) continue;
    // A running node may have removed the segment in the meantime.
    await withOpenFile(segment.path, fd => printer.printSegment(segment.path, fd, next === undefined));
  }
}

async function tryReadVote({ vote }: DataDirectory): Promise<Vote | undefined> {
  try {
    return await withOpenFile(vote, fd => readVoteFile(REAL_FILE_SYSTEM, vote, fd).last);
  } catch (error) {
    if (!(error instanceof DataDirectoryError)) throw error;
    return undefined;
  }
}

/**
 * Reads the data directory as a starting node would, and throws on corruption. A running node may change files during
 * the read, so the read is retried before an error is thrown.
 */
function verifyStartup(directory: DataDirectory): void {
  for (let attempt = 1; ; attempt += 1) {
    try {
      readStartupState(REAL_FILE_SYSTEM, directory, { keepsCommands: false });
      return;
    } catch (error) {
      if (attempt === MAX_READ_ATTEMPTS) throw error;
    }
  }
}

function catchCorruption(read: () => void): DataDirectoryError | undefined {
  try {
    read();
    return undefined;
  } catch (error) {
    if (!(error instanceof DataDirectoryError)) throw error;
    return error;
  }
}

async function newestSnapshotHeader({ snapshots }: DataDirectory): Promise<SnapshotHeader | undefined> {
  for (const { path } of listSnapshots(REAL_FILE_SYSTEM, snapshots).snapshots) {
    const head = await withOpenFile(path, fd => readSnapshotHeader(REAL_FILE_SYSTEM, fd));
    if (head !== undefined) return head;
    printError(
      `log: ${path} has no valid snapshot header; skipping it. At startup, the node tries to recover without it`,
    );
  }
  return undefined;
}

export const log = defineCommand({
  name: 'log',
  about: 'prints the log of a running or stopped node',
  usage: 'log --data DIR [--from N] [--json]',
  details: `Prints one line per record, in the order of writing. The command only reads, so it is safe on a
running node. If corrupt or missing data would keep the node from starting, log prints what is readable and
the reason, and exits with 1.`,
  examples: ['raftline log --data /var/lib/raftline'],
  flags: {
    data: { type: 'string', value: 'DIR', about: 'the data directory of the node' },
    from: { type: 'integer', value: 'N', about: 'start at entry N' },
    json: { type: 'boolean', about: 'print the JSON text of each record' },
  },
  arity: [0, 0],
  async run({ flags }) {
    exitOnOutputError();
    const { data, from, json = false } = flags;
    if (!data) throw new UsageError('log: missing option --data: give the data directory of a node');
    try {
      return await printLog(data, from, json);
    } catch (error) {
      printError(
        `log: ${isSystemError(error) ? describeSystemError(error, data) : (error as Error).message}`,
      );
      return error instanceof DataDirectoryError ? 1 : 2;
    }
  },
});
