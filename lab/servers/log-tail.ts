import { closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { MAX_VIEW_ENTRIES } from '../../server/replica/view.ts';
import type { Entry, Position, Vote } from '../../src/raft/log.ts';

/** The fields of a line in log.ndjson that the lab shows (see stages/4-log-replication/log-file.ts). */
interface LogLine {
  readonly vote?: Vote;
  readonly entries?: readonly Entry[];
  readonly snapshot?: { readonly last: Position };
}

/** Enough of a file's start to include the position of its snapshot. */
const HEAD_BYTES = 128;

/** Follows a small server's log file, like `tail -f`, and keeps the vote and the latest entries. */
export class LogTail {
  readonly #path: string;
  #head = Buffer.alloc(0);
  #offset = 0;
  vote: Vote | undefined;
  entries: Entry[] = [];
  /** The last index of the snapshot with which the file starts; 0 if it has none. */
  snapshotIndex = 0;

  constructor(path: string) {
    this.#path = path;
  }

  get lastIndex(): number {
    return this.entries.at(-1)?.index ?? this.snapshotIndex;
  }

  /** Reads the complete lines that were appended since the last call. */
  update(): void {
    let file: number;
    try {
      file = openSync(this.#path, 'r');
    } catch {
      return; // a student may delete the directory of a running node
    }
    try {
      const { size } = fstatSync(file);
      // Compaction replaces the file. Its inode does not show that, since the number may be reused at once.
      const head = read(file, 0, HEAD_BYTES);
      if (size < this.#offset || !head.subarray(0, this.#head.length).equals(this.#head)) this.#reset();
      const bytes = read(file, this.#offset, size - this.#offset);
      const length = bytes.lastIndexOf('\n') + 1;
      this.#offset += length;
      this.#head = head.subarray(0, this.#offset);
      for (const line of bytes.toString('utf8', 0, length).split('\n').slice(0, -1)) this.#readLine(line);
    } finally {
      closeSync(file);
    }
  }

  #reset(): void {
    this.#offset = 0;
    this.vote = undefined;
    this.entries = [];
    this.snapshotIndex = 0;
  }

  #readLine(line: string): void {
    try {
      const { vote, entries = [], snapshot }: LogLine = JSON.parse(line);
      this.vote = vote ?? this.vote;
      this.snapshotIndex = snapshot?.last.index ?? this.snapshotIndex;
      const firstNewIndex = entries[0]?.index ?? Number.POSITIVE_INFINITY;
      const kept = this.entries.filter(({ index }) => index < firstNewIndex);
      this.entries = [...kept, ...entries].slice(-MAX_VIEW_ENTRIES);
    } catch {
      // The file was edited by hand. The server reports that when it next starts.
    }
  }
}

function read(file: number, position: number, length: number): Buffer<ArrayBuffer> {
  const buffer = Buffer.alloc(length);
  return buffer.subarray(0, readSync(file, buffer, 0, length, position));
}
