import { createHash } from 'node:crypto';
import { isConfiguration } from '../../src/raft/configuration.ts';
import { isNonNegativeInteger, type Position } from '../../src/raft/log.ts';
import { parseJson } from '../../src/wire/json.ts';
import { admitWithoutMargin, isAboutToAbort } from '../memory/heap-too-small.ts';
import { type Heap, UNLIMITED_HEAP } from '../ports/memory.ts';
import type { SnapshotHeader, SnapshotStream } from '../ports/storage.ts';
import { FutureFormatError, MAX_FEATURE_LEVEL } from '../state/command-levels.ts';
import { featureLevelOfImage, ImageReader, ImageSizer, isUnstartedImage } from '../state/image.ts';
import type { Store } from '../state/store.ts';
import { runToCompletion, type Work } from '../state/work.ts';
import { DataDirectoryError } from './disk-errors.ts';
import { type FileSystem, withFile } from './file-system.ts';
import { CorruptLineError, decodeRecords, RecordReader } from './record.ts';
import { RecordBuffer } from './record-buffer.ts';

/** Bytes of a file that are read, and parsed, at a time. */
const READ_BUFFER_BYTES = 262_144;

/** A snapshot that was read completely, and is valid. */
interface ParsedSnapshot<State> {
  readonly head: SnapshotHeader;
  readonly state: State;
  readonly hash: string;
}

export type LoadedSnapshot = ParsedSnapshot<Store>;

/**
 * Serialises a snapshot, a few lines at a time. The same uncompressed format is used on disk, for InstallSnapshot and
 * for backups. Each line is a record, as in the log (see `record.ts`):
 * - a header with the format, the position and the configuration (`SnapshotHeader`);
 * - the records of the state (see `serializeStore`);
 * - a footer with the number of preceding lines and their SHA-256.
 */
export class SnapshotSource implements SnapshotStream {
  readonly #header: SnapshotHeader;
  readonly #records: Iterator<unknown>;
  /** The first record of the state. It is read ahead, because the header needs its feature level. */
  #firstRecord: unknown;
  readonly #hash = createHash('sha256');
  readonly #block = new RecordBuffer();
  #lineCount = 0;
  #finalHash: string | undefined;

  constructor(head: SnapshotHeader, records: Iterator<unknown>) {
    this.#header = head;
    this.#records = records;
  }

  /** The SHA-256 in the footer; undefined until the footer has been produced. */
  get hash(): string | undefined {
    return this.#finalHash;
  }

  read(isEnough: (bytes: number) => boolean): string {
    return this.readBytes(isEnough).toString();
  }

  /** Like `read`. The bytes are valid until the next call. */
  readBytes(isEnough: (bytes: number) => boolean): Buffer {
    const block = this.#block;
    block.clear();
    if (this.#finalHash !== undefined) return block.bytes;
    for (let content = this.#nextRecord(); content !== undefined; content = this.#nextRecord()) {
      block.add(JSON.stringify(content));
      this.#lineCount += 1;
      if (!isEnough(block.size)) continue;
      this.#hash.update(block.bytes);
      return block.bytes;
    }
    this.#finalHash = this.#hash.update(block.bytes).digest('hex');
    block.add(JSON.stringify({ lines: this.#lineCount, sha256: this.#finalHash }));
    return block.bytes;
  }

  #nextRecord(): unknown {
    if (this.#lineCount === 1) return this.#firstRecord;
    const { done, value } = this.#records.next();
    if (this.#lineCount > 0) return done === true ? undefined : value;
    // The feature level is stored as `format`, so that versions that do not support it reject the file.
    this.#firstRecord = value;
    const level = featureLevelOfImage(value);
    // A freshly restored state is *unstarted*: its revisions must still skip ahead (see `new-cluster.ts`). Versions
    // before 0.15.0 would not skip them, so such a snapshot gets a higher `format`, which those versions reject.
    const format = isUnstartedImage(value) ? { format: level + 1, unstarted: true } : { format: level };
    return { ...format, ...this.#header };
  }
}

/** Consumes the records of a snapshot. `ImageReader` is the usual implementation. */
interface StateBuilder<State> {
  addRecord(record: unknown): void;
  finish(): State;
}

/** Discards the records, for a snapshot that is only validated. */
export const NULL_STATE_BUILDER: StateBuilder<undefined> = { addRecord() {}, finish: () => undefined };

/**
 * Parses and validates the lines of a snapshot. Throws a `CorruptLineError` at the first corrupt or misplaced line.
 *
 * The SHA-256 in the footer detects any corruption. The per-line checksums locate it, but are slower, so a reader
 * without `verifiesEachLine` skips them and may detect corruption only at the end.
 */
export class SnapshotReader<State> {
  readonly #builder: StateBuilder<State>;
  readonly #verifiesEachLine: boolean;
  readonly #hash = createHash('sha256');
  #header: SnapshotHeader | undefined;
  #lineCount = 0;
  #loaded: ParsedSnapshot<State> | undefined;

  constructor(builder: StateBuilder<State>, { verifiesEachLine = true } = {}) {
    this.#builder = builder;
    this.#verifiesEachLine = verifiesEachLine;
  }

  /** The snapshot, once its last line was added. */
  get loaded(): ParsedSnapshot<State> | undefined {
    return this.#loaded;
  }

  /** Adds the next lines, each with its newline. It is fastest with a few hundred lines at a time. */
  add(lines: Buffer): void {
    const records = decodeRecords(lines, !this.#verifiesEachLine);
    const endsWithFooter = isFooter(records.at(-1));
    this.#hash.update(endsWithFooter ? lines.subarray(0, offsetOfLine(lines, records.length - 1)) : lines);
    let index = 0;
    try {
      for (; index < records.length; index += 1) this.#addRecord(records[index]);
    } catch (error) {
      if (error instanceof FutureFormatError) throw error;
      throw new CorruptLineError((error as Error).message, offsetOfLine(lines, index));
    }
  }

  #addRecord(record: unknown): void {
    if (this.#loaded !== undefined) throw new Error('there is a record after the last one');
    if (isFooter(record)) this.#loaded = this.#finish(record);
    else {
      this.#lineCount += 1;
      if (this.#header === undefined) this.#header = parseSnapshotHeader(record);
      else this.#builder.addRecord(record);
    }
  }

  #finish({ lines, sha256 }: SnapshotFooter): ParsedSnapshot<State> {
    if (this.#header === undefined) throw new Error('its first record is not a snapshot header');
    if (lines !== this.#lineCount) throw new Error(`it has ${this.#lineCount} lines instead of ${lines}`);
    const hash = this.#hash.copy().digest('hex');
    if (hash !== sha256) throw new Error('the SHA-256 in its last record does not match its lines');
    return { head: this.#header, state: this.#builder.finish(), hash };
  }
}

function offsetOfLine(lines: Buffer, lineIndex: number): number {
  let offset = 0;
  for (let index = 0; index < lineIndex; index += 1) offset = lines.indexOf('\n', offset) + 1;
  return offset;
}

interface SnapshotFooter {
  readonly lines: number;
  readonly sha256: string;
}

function isFooter(record: unknown): record is SnapshotFooter {
  if (typeof record !== 'object' || record === null || Array.isArray(record)) return false;
  return (
    'lines' in record &&
    isNonNegativeInteger(record.lines) &&
    'sha256' in record &&
    typeof record.sha256 === 'string'
  );
}

/** Throws if the record is not a valid header. */
function parseSnapshotHeader(content: unknown): SnapshotHeader {
  const { format, index, term, configuration, base, unstarted } = (content ?? {}) as Record<string, unknown>;
  if (typeof format === 'number' && format > MAX_FEATURE_LEVEL + Number(unstarted === true)) {
    throw new FutureFormatError(
      `it has format ${format}, but this version reads format ${MAX_FEATURE_LEVEL}`,
    );
  }
  const isHeader =
    isNonNegativeInteger(format) &&
    format > 0 &&
    isNonNegativeInteger(index) &&
    index > 0 &&
    isNonNegativeInteger(term);
  if (!isHeader || !isConfiguration(configuration) || !isPosition(base) || base.index > index) {
    throw new Error('its first record does not name the last entry of the snapshot');
  }
  return { index, term, configuration, base };
}

function isPosition(value: unknown): value is Position {
  const { index, term } = (value ?? {}) as Record<string, unknown>;
  return isNonNegativeInteger(index) && isNonNegativeInteger(term);
}

/** What is wrong with a snapshot file, and at which byte. */
export interface SnapshotFault {
  readonly path: string;
  readonly offset: number;
  readonly reason: string;
}

export type SnapshotLoadResult =
  { readonly loaded: LoadedSnapshot; readonly bytes: number } | { readonly fault: SnapshotFault };

/**
 * Reads and validates a snapshot file. Returns corruption as a fault, but throws if a later version wrote the file. For
 * `maxStoreBytes`, see `ImageReader`.
 */
export function loadSnapshot(
  files: FileSystem,
  path: string,
  maxStoreBytes?: number,
  heap: Heap = UNLIMITED_HEAP,
): SnapshotLoadResult {
  return withFile(files, path, 'r', fd => {
    const load = (verifiesEachLine: boolean): SnapshotLoadResult => {
      const steps = () => loadInSteps(files, fd, path, verifiesEachLine, maxStoreBytes);
      const file = runWithinHeap(steps, heap);
      if (file !== undefined) return file;
      admitWithoutMargin(heap, estimateStateBytes(files, fd, path));
      return runToCompletion(steps());
    };
    // Skip the checksums of the lines at first. If the file is corrupt, read it again with them to locate the fault.
    const file = load(false);
    return 'fault' in file ? load(true) : file;
  });
}

/**
 * Runs the work, or returns undefined if the heap is about to run out. It takes a function that starts the work, so
 * that no caller holds a reference to the partial result, which can then be garbage-collected.
 */
function runWithinHeap<Result>(start: () => Work<Result>, heap: Heap): Result | undefined {
  const work = start();
  for (let step = work.next(); ; step = work.next()) {
    if (step.done) return step.value;
    if (isAboutToAbort(heap)) return undefined;
  }
}

/** The memory that the state in a snapshot file needs. */
function estimateStateBytes(files: FileSystem, fd: number, path: string): number {
  const records = new RecordReader(files, fd, 0, READ_BUFFER_BYTES);
  const sizer = new ImageSizer();
  const reader = new SnapshotReader(sizer, { verifiesEachLine: false });
  for (let lines = records.nextLines(); lines !== undefined; lines = records.nextLines())
    if (addLines(path, { lines, offset: records.offset }, reader) !== undefined) break;
  return sizer.bytes;
}

/** Without `verifiesEachLine`, loading is faster, but a fault may not name the corrupt line. */
export function* loadInSteps(
  files: FileSystem,
  fd: number,
  path: string,
  verifiesEachLine: boolean,
  maxStoreBytes: number | undefined,
): Work<SnapshotLoadResult> {
  const records = new RecordReader(files, fd, 0, READ_BUFFER_BYTES);
  const reader = new SnapshotReader(new ImageReader(maxStoreBytes), { verifiesEachLine });
  for (let lines = records.nextLines(); lines !== undefined; lines = records.nextLines()) {
    const fault = addLines(path, { lines, offset: records.offset }, reader);
    if (fault !== undefined) return { fault };
    yield;
  }
  return finishLoad(path, reader, records.offset, records.trailingBytes.length);
}

/**
 * Reads and validates a snapshot that arrives in chunks, for example from a pipe. The final newline may be missing.
 * `name` is used in errors.
 */
export async function readSnapshot(chunks: AsyncIterable<Buffer>, name: string): Promise<SnapshotLoadResult> {
  const reader = new SnapshotReader(new ImageReader());
  /** The bytes after the last newline. They are joined only once, since a line may span many chunks. */
  let partialLine: Buffer[] = [];
  let offset = 0;
  const addTrimmedLine = (bytes: Buffer) => {
    // A record ends with a bracket. Spaces and carriage returns after it come from programs that copy text.
    const line = bytes.toString('utf8').trimEnd();
    return line === '' ? undefined : addLines(name, { lines: Buffer.from(`${line}\n`), offset }, reader);
  };
  for await (const chunk of chunks) {
    const newline = chunk.lastIndexOf('\n');
    if (newline === -1) {
      partialLine.push(chunk);
      continue;
    }
    const lines = Buffer.concat([...partialLine, chunk.subarray(0, newline + 1)]);
    partialLine = [chunk.subarray(newline + 1)];
    if (hasCleanLineEnds(lines)) {
      const fault = addLines(name, { lines, offset }, reader);
      if (fault !== undefined) return { fault };
      offset += lines.length;
      continue;
    }
    for (let start = 0; start < lines.length;) {
      const end = lines.indexOf('\n', start) + 1;
      const fault = addTrimmedLine(lines.subarray(start, end));
      if (fault !== undefined) return { fault };
      offset += end - start;
      start = end;
    }
  }
  const rest = Buffer.concat(partialLine);
  // Ignore a fault in an unterminated last line, so that `finishLoad` reports truncation rather than a bad checksum.
  return finishLoad(name, reader, offset, addTrimmedLine(rest) === undefined ? 0 : rest.length);
}

/** Whether every line ends with its record's closing bracket, without trailing white space. */
function hasCleanLineEnds(lines: Buffer): boolean {
  for (let end = lines.indexOf('\n'); end !== -1; end = lines.indexOf('\n', end + 1)) {
    const last = lines[end - 1];
    if (last !== 0x5d && last !== 0x7d) return false;
  }
  return true;
}

/** The result for a snapshot whose complete lines are all valid. */
function finishLoad(
  path: string,
  { loaded }: SnapshotReader<Store>,
  offset: number,
  trailingBytes: number,
): SnapshotLoadResult {
  if (loaded === undefined) return { fault: { path, offset, reason: 'it ends before its last record' } };
  if (trailingBytes > 0) return { fault: { path, offset, reason: 'there is data after its last record' } };
  return { loaded, bytes: offset };
}

/** Undefined if the first line is corrupt. */
export function readSnapshotHeader(files: FileSystem, fd: number): SnapshotHeader | undefined {
  const records = new RecordReader(files, fd, 0, 65_536);
  if (!records.next() || !records.isValid) return undefined;
  try {
    return parseSnapshotHeader(parseJson(records.json));
  } catch {
    return undefined;
  }
}

function addLines(
  path: string,
  { lines, offset }: { readonly lines: Buffer; readonly offset: number },
  reader: SnapshotReader<unknown>,
): SnapshotFault | undefined {
  try {
    reader.add(lines);
    return undefined;
  } catch (error) {
    const reason = (error as Error).message;
    if (error instanceof FutureFormatError) {
      const message = `${path}: ${reason}: use the version of raftline that wrote it, or a later one. Nothing was changed.`;
      throw new DataDirectoryError('future', message, path, offset);
    }
    if (!(error instanceof CorruptLineError)) throw error;
    return { path, offset: offset + error.offset, reason };
  }
}
