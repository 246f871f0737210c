import { SimDirectory } from './sim-directory.ts';
import type { SimDisk } from './sim-disk.ts';
import { SimFile } from './sim-file.ts';

/** An entry on a disk: its term, and the checksum of its record. */
export interface DurableEntry {
  readonly term: number;
  readonly checksum: string;
}

/** How far a file has been read. */
interface FileCursor {
  readonly file: SimFile;
  offset: number;
}

/**
 * The durable data of a node: its log entries, snapshots and votes. They are parsed from the simulated disk independently of
 * the production code, so a bug in the node cannot hide an acknowledgement of unsynced data.
 */
export class DurableLog {
  readonly #disk: SimDisk;
  readonly #path: string;
  /** The index before the first entry: log index n is stored at `#entries[n - 1 - base]`. */
  base = 0;
  #entries: DurableEntry[] = [];
  #segments: FileCursor[] = [];
  #nextSegment = 0;
  #log: SimDirectory | undefined;
  #logVersion = 0;
  #snapshots: SimDirectory | undefined;
  #snapshotsVersion = 0;
  /** The last index that the newest snapshot covers; 0 without a snapshot. */
  snapshot = 0;
  #vote: FileCursor | undefined;
  /** The highest index that was ever durable. */
  highestIndex = 0;
  /** The term that the node will have after a crash. */
  term = 0;
  readonly #votes = new Map<number, string>();

  constructor(disk: SimDisk, path: string) {
    this.#disk = disk;
    this.#path = path;
  }

  get last(): number {
    return Math.max(this.base + this.#entries.length, this.snapshot);
  }

  entryAt(index: number): DurableEntry | undefined {
    return this.#entries[index - 1 - this.base];
  }

  /** Whether the disk has a committed entry, in the log or in a snapshot. */
  hasEntry(index: number, { term, checksum }: DurableEntry): boolean {
    if (index <= this.snapshot) return true;
    const entry = this.entryAt(index);
    return entry?.term === term && entry.checksum === checksum;
  }

  /** The candidate that the node voted for in a term, if the vote is durable. */
  voteIn(term: number): string | undefined {
    return this.#votes.get(term);
  }

  /** Called after a power loss: reads the disk from the beginning. */
  reset(): void {
    this.#segments = [];
    this.#log = undefined;
    this.#snapshots = undefined;
    this.snapshot = 0;
    this.#vote = undefined;
  }

  /** Reads what has become durable since the last call. */
  update(): void {
    const data = this.#disk.root.durable.get(this.#path.slice(1));
    if (!(data instanceof SimDirectory)) return;
    const vote = data.durable.get('vote.ndjson');
    if (vote instanceof SimFile) this.#readVotes(vote);
    const snapshots = data.durable.get('snapshots');
    if (snapshots instanceof SimDirectory) this.#listSnapshots(snapshots);
    const log = data.durable.get('log');
    if (log instanceof SimDirectory) this.#readLog(log);
  }

  #readVotes(file: SimFile): void {
    if (this.#vote?.file !== file) this.#vote = { file, offset: 0 };
    for (const json of readNewLines(this.#vote)) {
      const { term, vote } = JSON.parse(json.slice(9)) as { term: number; vote: string | null };
      this.term = term;
      if (vote !== null) this.#votes.set(term, vote);
    }
  }

  /** A snapshot counts only when its directory entry and its whole content are durable. */
  #listSnapshots(snapshots: SimDirectory): void {
    if (this.#snapshots === snapshots && this.#snapshotsVersion === snapshots.version) return;
    this.#snapshots = snapshots;
    this.#snapshotsVersion = snapshots.version;
    const complete = [...snapshots.durable].filter(([name, file]) => isCompleteSnapshot(name, file));
    this.snapshot = Math.max(0, ...complete.map(([name]) => Number.parseInt(name, 10)));
    this.highestIndex = Math.max(this.highestIndex, this.snapshot);
  }

  #readLog(log: SimDirectory): void {
    if (this.#log !== log || this.#logVersion !== log.version) this.#listSegments(log);
    for (let offset = this.#nextSegment; offset < this.#segments.length; offset += 1) {
      const segment = this.#segments[offset];
      if (segment === undefined) return;
      this.#nextSegment = offset;
      if (segment.file.synced > segment.offset)
        for (const line of readNewLines(segment)) this.#parseRecord(line);
      // A segment with an unsynced tail leaves a gap, so the later segments do not count as durable.
      if (segment.offset < segment.file.size) return;
    }
  }

  #listSegments(log: SimDirectory): void {
    this.#log = log;
    this.#logVersion = log.version;
    const names = [...log.durable.keys()].sort();
    const files = names.map(name => log.durable.get(name)).filter(item => item instanceof SimFile);
    const [first] = files;
    const removedCount = this.#segments.findIndex(({ file }) => file === first);
    const remaining = this.#segments.slice(Math.max(removedCount, 0));
    const base = Number.parseInt(names[0] ?? '1', 10) - 1;
    if (removedCount === -1 || remaining.some(({ file }, offset) => file !== files[offset])) {
      this.#segments = [];
      this.#entries = [];
      this.#nextSegment = 0;
      this.base = base;
    } else {
      this.#segments = remaining;
      this.#nextSegment = Math.max(0, this.#nextSegment - removedCount);
      if (base > this.base) {
        this.#entries.splice(0, base - this.base);
        this.base = base;
      }
    }
    for (const file of files.slice(this.#segments.length)) this.#segments.push({ file, offset: 0 });
  }

  #parseRecord(line: string): void {
    if (line.startsWith('{"begin"', 9)) {
      const { begin } = JSON.parse(line.slice(9)) as { begin: [number, number] };
      this.base = begin[0];
      this.#entries = [];
      return;
    }
    if (line[9] !== '[') return;
    const comma = line.indexOf(',', 10);
    const index = Number(line.slice(10, comma));
    const term = Number(line.slice(comma + 1, line.indexOf(',', comma + 1)));
    const offset = index - 1 - this.base;
    if (offset > this.#entries.length || offset < 0) return; // the entry is not contiguous with the log
    this.#entries.length = offset;
    this.#entries.push({ term, checksum: line.slice(0, 8) });
    this.highestIndex = Math.max(this.highestIndex, index);
  }
}

function isCompleteSnapshot(name: string, file: SimFile | SimDirectory): boolean {
  if (!/^\d+-\d+\.ndjson$/.test(name) || !(file instanceof SimFile) || file.synced < file.size) return false;
  const lines = file.syncedText(0).split('\n');
  const last = lines.at(-2)?.slice(9) ?? '{}';
  return lines.at(-1) === '' && (JSON.parse(last) as { lines?: number }).lines === lines.length - 2;
}

/** The complete lines that have become durable since the last read. */
function readNewLines(cursor: FileCursor): string[] {
  const text = cursor.file.syncedText(cursor.offset);
  const end = text.lastIndexOf('\n');
  if (end === -1) return [];
  cursor.offset += end + 1;
  return text.slice(0, end).split('\n');
}
