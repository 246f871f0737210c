import type {
  Batch,
  LogExtent,
  RecoveredState,
  SnapshotChunk,
  SnapshotHeader,
  SnapshotInfo,
  SnapshotReceiver,
  SnapshotStorage,
  SnapshotStream,
  Storage,
  StorageListener,
} from '../../../server/ports/storage.ts';
import { ImageReader } from '../../../server/state/image.ts';
import type { Store } from '../../../server/state/store.ts';
import { runToCompletion, type Work } from '../../../server/state/work.ts';
import { BrokenInvariantError } from '../../../src/raft/invariant-error.ts';
import type { Entry, Position, Proposal, Vote } from '../../../src/raft/log.ts';

const SYNC_LATENCY_MS = 4;

/** Runs a callback after a delay, unless the node has stopped by then. */
type Schedule = (delayMs: number, run: () => void) => void;

interface LogContents {
  vote: Vote;
  base: Position;
  entries: Entry[];
  commit: number;
}

/**
 * The disk of a simulated node, in memory. What is written becomes durable a few milliseconds later, one sync at a time. A
 * crash loses the rest.
 *
 * The web page uses this in place of the real journal on a `SimDisk`, which would add `Buffer`, SHA-256 and most of
 * server/disk to its first load.
 */
export class MemoryStorage implements Storage<Store> {
  listener: StorageListener | undefined;
  readonly isFull = false;
  readonly snapshots: MemorySnapshots;
  readonly #schedule: Schedule;
  #durable: LogContents = {
    vote: { term: 0, votedFor: null },
    base: { index: 0, term: 0 },
    entries: [],
    commit: 0,
  };
  /** Includes writes that are not durable yet. */
  #written: LogContents = copyOf(this.#durable);
  #unsyncedBatches: Batch[] = [];
  #isSyncing = false;

  constructor(schedule: Schedule) {
    this.#schedule = schedule;
    this.snapshots = new MemorySnapshots(schedule);
  }

  encode(index: number, term: number, command: object): Proposal {
    return { command, size: new TextEncoder().encode(JSON.stringify([index, term, command])).length };
  }

  write(batch: Batch): void {
    applyBatch(this.#written, batch);
    this.#unsyncedBatches.push(batch);
    this.#sync();
  }

  #sync(): void {
    if (this.#isSyncing || this.#unsyncedBatches.length === 0) return;
    this.#isSyncing = true;
    // Writes that arrive during this sync go into the next batch.
    const batches = this.#unsyncedBatches;
    this.#unsyncedBatches = [];
    this.#schedule(SYNC_LATENCY_MS, () => {
      this.#isSyncing = false;
      for (const batch of batches) applyBatch(this.#durable, batch);
      this.listener?.onDurable(batches.at(-1)?.mark ?? 0);
      this.#sync();
    });
  }

  read(from: number, to: number, bytes: number): readonly Entry[] {
    const { base, entries } = this.#written;
    const found: Entry[] = [];
    let size = 0;
    for (const entry of entries.slice(from - base.index - 1, to - base.index)) {
      size += entry.size;
      if (found.length > 0 && size > bytes) break;
      found.push(entry);
    }
    return found;
  }

  get extent(): LogExtent {
    const { base, entries } = this.#written;
    const bytes = entries.reduce((sum, { size }) => sum + size, 0);
    return { first: base.index + 1, last: base.index + entries.length, bytes };
  }

  compact(base: Position): void {
    for (const contents of [this.#written, this.#durable]) {
      if (base.index <= contents.base.index) continue;
      contents.entries.splice(0, base.index - contents.base.index);
      contents.base = base;
    }
  }

  indexWithinBytes(bytes: number): number {
    const { base, entries } = this.#written;
    let remainingBytes = bytes;
    const offset = entries.findLastIndex(({ size }) => {
      remainingBytes -= size;
      return remainingBytes < 0;
    });
    return base.index + offset + 1;
  }

  async close(): Promise<void> {}

  crash(): void {
    this.listener = undefined;
    this.#unsyncedBatches = [];
    this.#isSyncing = false;
  }

  /** Returns what a node reads on startup. `store` is the state in the node's newest snapshot. */
  recover(): { readonly recovered: RecoveredState; readonly store: Store | undefined } {
    const snapshot = this.snapshots.newest;
    const durable = this.#durable;
    if (snapshot !== undefined) {
      const { index, term } = snapshot.head;
      const { base, entries } = durable;
      const logTerm = index === base.index ? base.term : entries[index - base.index - 1]?.term;
      // The node may have crashed after storing the leader's snapshot, but before resetting its log.
      if (logTerm !== term) Object.assign(durable, { base: { index, term }, entries: [] });
      durable.commit = Math.max(durable.commit, index);
    }
    this.#written = copyOf(durable);
    const { vote, base, commit } = durable;
    const recoveredLog = { vote, base, entries: [...durable.entries], commit };
    if (snapshot === undefined) return { recovered: recoveredLog, store: undefined };
    const { index, term, configuration } = snapshot.head;
    return {
      recovered: { ...recoveredLog, snapshot: { index, term }, configuration },
      store: runToCompletion(this.snapshots.load(snapshot.head)),
    };
  }
}

function copyOf(contents: LogContents): LogContents {
  return { ...contents, entries: [...contents.entries] };
}

function applyBatch(contents: LogContents, { vote, resetTo, entries, commit }: Batch): void {
  if (vote !== undefined) contents.vote = vote;
  if (resetTo !== undefined) {
    contents.base = resetTo;
    contents.entries = [];
    contents.commit = resetTo.index;
  }
  const first = entries[0];
  if (first !== undefined) {
    contents.entries.length = first.index - contents.base.index - 1;
    contents.entries.push(...entries);
  }
  contents.commit = Math.max(contents.commit, commit ?? 0);
}

interface SnapshotFile {
  readonly head: SnapshotHeader;
  readonly lines: readonly string[];
  readonly extent: SnapshotInfo;
}

/** The snapshots of a simulated node. The lines are JSON, without the checksums of a real file. */
class MemorySnapshots implements SnapshotStorage<Store> {
  latest: SnapshotInfo | undefined;
  readonly #schedule: Schedule;
  readonly #files = new Map<string, SnapshotFile>();
  #writeGeneration = 0;

  constructor(schedule: Schedule) {
    this.#schedule = schedule;
  }

  get newest(): SnapshotFile | undefined {
    return [...this.#files.values()].sort((a, b) => b.extent.index - a.extent.index)[0];
  }

  /** Snapshots are never corrupted here, so no entries are retained for falling back to the previous snapshot. */
  get logRetentionIndex(): number {
    return this.latest?.index ?? 0;
  }

  openStream(head: SnapshotHeader, records: Iterator<unknown>): SnapshotStream {
    const lines = encodeSnapshot(head, records);
    const text = {
      hash: undefined as string | undefined,
      read: (isEnough: (characters: number) => boolean) => {
        let read = '';
        while (lines.length > 0 && (read === '' || !isEnough(read.length))) read += `${lines.shift()}\n`;
        if (lines.length === 0) text.hash = snapshotName(head);
        return read;
      },
    };
    return text;
  }

  write(
    head: SnapshotHeader,
    records: Iterator<unknown>,
    done: (written: SnapshotInfo | undefined) => void,
  ): void {
    const lines = encodeSnapshot(head, records);
    this.#writeGeneration += 1;
    const generation = this.#writeGeneration;
    this.#schedule(SYNC_LATENCY_MS, () => {
      // Cancel the write if the leader has sent a newer snapshot meanwhile.
      if (generation !== this.#writeGeneration) done(undefined);
      else done(this.#storeFile(head, lines));
    });
  }

  #storeFile(head: SnapshotHeader, lines: readonly string[]): SnapshotInfo {
    const snapshotInfo = {
      index: head.index,
      term: head.term,
      bytes: totalChars(lines),
      hash: snapshotName(head),
    };
    this.#files.set(snapshotName(head), { head, lines, extent: snapshotInfo });
    return snapshotInfo;
  }

  cancelWrite(): void {
    this.#writeGeneration += 1;
  }

  promote(snapshotInfo: SnapshotInfo): void {
    this.latest = snapshotInfo;
  }

  prune(needed: readonly Position[]): void {
    const retained = [this.latest, ...needed].map(position => position && snapshotName(position));
    for (const [name, { extent }] of this.#files)
      if (!retained.includes(name) && extent.index <= (this.latest?.index ?? 0)) this.#files.delete(name);
  }

  readChunk(position: Position, offset: number, maxBytes: number): SnapshotChunk | undefined {
    const file = this.#files.get(snapshotName(position));
    if (file === undefined) return undefined;
    const { lines, extent } = file;
    const chunk: string[] = [];
    let end = 0;
    for (const line of lines) {
      if (end >= offset + maxBytes) break;
      if (end >= offset) chunk.push(line);
      end += line.length + 1;
    }
    return { lines: chunk, end, bytes: extent.bytes, hash: extent.hash };
  }

  receive(position: Position, hash: string): MemoryIncoming {
    return new MemoryIncoming(position, hash);
  }

  save(incoming: MemoryIncoming, done: (snapshotInfo: SnapshotInfo) => void): void {
    const { header, lines } = incoming;
    if (header === undefined) throw new BrokenInvariantError('an incomplete snapshot is saved');
    incoming.isSaving = true;
    this.#schedule(SYNC_LATENCY_MS, () => done(this.#storeFile(header, lines)));
  }

  *load(position: Position): Work<Store> {
    const image = new ImageReader();
    for (const line of this.#files.get(snapshotName(position))?.lines.slice(1, -1) ?? []) {
      image.addRecord(JSON.parse(line));
      yield;
    }
    return image.finish();
  }

  discard(): void {}
}

class MemoryIncoming implements SnapshotReceiver {
  readonly position: Position;
  readonly hash: string;
  isSaving = false;
  readonly stateBytes = 0;
  header: SnapshotHeader | undefined;
  readonly lines: string[] = [];

  constructor(position: Position, hash: string) {
    this.position = position;
    this.hash = hash;
  }

  get size(): number {
    return totalChars(this.lines);
  }

  append(lines: readonly string[]): boolean {
    this.lines.push(...lines);
    const isComplete = JSON.parse(this.lines.at(-1) ?? '{}').lines === this.lines.length - 1;
    if (isComplete) this.header = JSON.parse(this.lines[0] ?? '');
    return true;
  }
}

/** Encodes a snapshot as a header line, the state records, and a trailer with the line count. */
function encodeSnapshot(head: SnapshotHeader, records: Iterator<unknown>): string[] {
  const lines = [JSON.stringify(head)];
  for (let next = records.next(); next.done !== true; next = records.next())
    lines.push(JSON.stringify(next.value));
  return [...lines, JSON.stringify({ lines: lines.length })];
}

function totalChars(lines: readonly string[]): number {
  return lines.reduce((sum, { length }) => sum + length + 1, 0);
}

function snapshotName({ index, term }: Position): string {
  return `${index}-${term}`;
}
