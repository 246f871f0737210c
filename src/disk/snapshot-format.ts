import { createHash } from 'node:crypto';
import { FutureFormat, LEVEL } from '../state/command-levels.ts';
import { ImageReader, levelOfState } from '../state/image.ts';
import type { Store } from '../state/store.ts';
import type { SnapshotHead, SnapshotText } from '../ports/storage.ts';
import { isConfiguration } from '../raft/configuration.ts';
import { isCount, type Position } from '../raft/log.ts';
import { LONG_TEXT } from '../wire/text.ts';
import { DataError } from './disk-errors.ts';
import type { FileSystem } from './file-system.ts';
import { decodeRecords, encodeRecord, LineFault, parseJson, RecordReader } from './record.ts';

/** Characters of lines that are collected before they are hashed in one call. */
const HASH_BLOCK = 65_536;
/** Bytes of a file that are read, and parsed, at a time. */
const READ_SIZE = 262_144;

/** A snapshot that was read completely, and is valid. */
interface Loaded<State> {
  readonly head: SnapshotHead;
  readonly state: State;
  readonly hash: string;
}

export type LoadedSnapshot = Loaded<Store>;

/** The SHA-256 of all lines before the last. */
class LinesHash {
  readonly #hash = createHash('sha256');
  #pending = '';

  add(line: string): void {
    this.#pending += line;
    this.#pending += '\n';
    if (this.#pending.length >= HASH_BLOCK) this.#flush();
  }

  get digest(): string {
    this.#flush();
    return this.#hash.copy().digest('hex');
  }

  #flush(): void {
    this.#hash.update(this.#pending);
    this.#pending = '';
  }
}

/**
 * Writes the text of a snapshot, a few lines at a time. The same text is a file on the disk, a message to a follower and
 * a backup. It is not compressed. Each line is a record, as in the log (see `record.ts`):
 * - The first has the format, the position and the members: a `SnapshotHead`.
 * - Then come the records of the state (see `imageOf`).
 * - The last has the number of the lines before it, and their SHA-256.
 */
export class SnapshotSource implements SnapshotText {
  readonly #head: SnapshotHead;
  readonly #records: Iterator<unknown>;
  /** The first record of the state. It is read early, since the head needs its level. */
  #first: unknown;
  readonly #hash = new LinesHash();
  #lines = 0;
  #result: string | undefined;

  constructor(head: SnapshotHead, records: Iterator<unknown>) {
    this.#head = head;
    this.#records = records;
  }

  /** The SHA-256 in the last line. */
  get hash(): string | undefined {
    return this.#result;
  }

  read(isEnough: (characters: number) => boolean): string {
    let text = '';
    while (this.#result === undefined) {
      text += this.#next();
      text += '\n';
      if (isEnough(text.length)) break;
    }
    return text;
  }

  #next(): string {
    const content = this.#content();
    if (content === undefined) {
      this.#result = this.#hash.digest;
      return encodeRecord({ lines: this.#lines, sha256: this.#result });
    }
    const line = encodeRecord(content, isLongKey(content));
    this.#hash.add(line);
    this.#lines += 1;
    return line;
  }

  #content(): unknown {
    if (this.#lines === 1) return this.#first;
    const { done, value } = this.#records.next();
    if (this.#lines > 0) return done === true ? undefined : value;
    // In the file the level is called `format`, so that every version that does not know this level refuses the file.
    this.#first = value;
    return { format: levelOfState(value), ...this.#head };
  }
}

/** Whether a record of the state is a key with a long value. */
function isLongKey(content: unknown): boolean {
  const value = Array.isArray(content) ? content[1] : undefined;
  return typeof value === 'string' && value.length >= LONG_TEXT;
}

/** What the records of a snapshot are for: an `ImageReader` builds the state from them. */
interface Image<State> {
  take(record: unknown): void;
  finish(): State;
}

/** For a snapshot that is only checked. */
export const NO_IMAGE: Image<undefined> = { take() {}, finish: () => undefined };

/**
 * Reads the lines of a snapshot, and checks them. Throws a `LineFault` at the first line that is damaged or out of place, and
 * says what is wrong.
 *
 * The SHA-256 at the end shows whether all lines are as they were written. The checksum of each line shows which line is
 * damaged, and takes longer. A reader that is not exact leaves it out, and may find damage only at the end.
 */
export class SnapshotReader<State> {
  readonly #image: Image<State>;
  readonly #isExact: boolean;
  readonly #hash = createHash('sha256');
  #head: SnapshotHead | undefined;
  #lines = 0;
  #loaded: Loaded<State> | undefined;

  constructor(image: Image<State>, { isExact = true }: { readonly isExact?: boolean } = {}) {
    this.#image = image;
    this.#isExact = isExact;
  }

  /** The snapshot, once its last line was added. */
  get loaded(): Loaded<State> | undefined {
    return this.#loaded;
  }

  /** Adds the next lines, each with its newline. It is fastest with a few hundred lines at a time. */
  add(lines: Buffer): void {
    const records = decodeRecords(lines, !this.#isExact);
    const isEnd = isFoot(records.at(-1));
    this.#hash.update(isEnd ? lines.subarray(0, beginOfLine(lines, records.length - 1)) : lines);
    let at = 0;
    try {
      for (; at < records.length; at += 1) this.#take(records[at]);
    } catch (error) {
      if (error instanceof FutureFormat) throw error;
      throw new LineFault((error as Error).message, beginOfLine(lines, at));
    }
  }

  #take(record: unknown): void {
    if (this.#loaded !== undefined) throw new Error('there is a record after the last one');
    if (isFoot(record)) this.#loaded = this.#end(record);
    else {
      this.#lines += 1;
      if (this.#head === undefined) this.#head = headOf(record);
      else this.#image.take(record);
    }
  }

  #end({ lines, sha256 }: Foot): Loaded<State> {
    if (this.#head === undefined) throw new Error('its first record is not that of a snapshot');
    if (lines !== this.#lines) throw new Error(`it has ${this.#lines} lines instead of ${lines}`);
    const hash = this.#hash.copy().digest('hex');
    if (hash !== sha256) throw new Error('the SHA-256 in its last record does not match its lines');
    return { head: this.#head, state: this.#image.finish(), hash };
  }
}

/** The byte at which a line begins, by its place among the lines. */
function beginOfLine(lines: Buffer, place: number): number {
  let begin = 0;
  for (let at = 0; at < place; at += 1) begin = lines.indexOf('\n', begin) + 1;
  return begin;
}

/** The last record of a snapshot. */
interface Foot {
  readonly lines: number;
  readonly sha256: string;
}

function isFoot(record: unknown): record is Foot {
  if (typeof record !== 'object' || record === null || Array.isArray(record)) return false;
  return (
    'lines' in record && isCount(record.lines) && 'sha256' in record && typeof record.sha256 === 'string'
  );
}

/** The head of a snapshot, from the value of its first line. Throws when that is no head. */
export function headOf(content: unknown): SnapshotHead {
  const { format, index, term, configuration, base } = (content ?? {}) as Record<string, unknown>;
  if (typeof format === 'number' && format > LEVEL) {
    throw new FutureFormat(`it has format ${format}, and this version reads format ${LEVEL}`);
  }
  const isHead = isCount(format) && format > 0 && isCount(index) && index > 0 && isCount(term);
  if (!isHead || !isConfiguration(configuration) || !isPosition(base) || base.index > index) {
    throw new Error('its first record does not name the last entry of the snapshot');
  }
  return { index, term, configuration, base };
}

function isPosition(value: unknown): value is Position {
  const { index, term } = (value ?? {}) as Record<string, unknown>;
  return isCount(index) && isCount(term);
}

/** What is wrong with a snapshot file, and at which byte. */
export interface SnapshotFault {
  readonly path: string;
  readonly offset: number;
  readonly what: string;
}

export type SnapshotFile =
  | { readonly loaded: LoadedSnapshot; readonly bytes: number }
  | { readonly fault: SnapshotFault };

/**
 * Reads a snapshot file and checks it. Throws only for a file that a later version wrote. `maxHistoryCharacters`: see
 * `ImageReader`.
 */
export function loadSnapshot(files: FileSystem, path: string, maxHistoryCharacters?: number): SnapshotFile {
  const fd = files.open(path, 'r');
  try {
    const file = loadFrom(files, fd, path, false, maxHistoryCharacters);
    return 'loaded' in file ? file : loadFrom(files, fd, path, true, maxHistoryCharacters);
  } finally {
    files.close(fd);
  }
}

/** `isExact`: a fault names the line that is damaged. */
function loadFrom(
  files: FileSystem,
  fd: number,
  path: string,
  isExact: boolean,
  maxHistoryCharacters: number | undefined,
): SnapshotFile {
  const records = new RecordReader(files, fd, 0, READ_SIZE);
  const reader = new SnapshotReader(new ImageReader(maxHistoryCharacters), { isExact });
  for (let lines = records.nextLines(); lines !== undefined; lines = records.nextLines()) {
    const fault = faultOf(path, { lines, offset: records.offset }, reader);
    if (fault !== undefined) return { fault };
  }
  return endOf(path, reader, records.offset, records.rest.length);
}

/**
 * Reads and checks a snapshot that arrives in chunks, for example from a pipe. The newline of the last line may be missing.
 * `name` is used in errors.
 */
export async function readSnapshot(chunks: AsyncIterable<Buffer>, name: string): Promise<SnapshotFile> {
  const reader = new SnapshotReader(new ImageReader());
  let rest: Buffer = Buffer.alloc(0);
  let offset = 0;
  const faultIn = (bytes: Buffer) => {
    // A record ends with a bracket. Spaces and carriage returns after it come from programs that copy text.
    const line = bytes.toString('utf8').trimEnd();
    return line === '' ? undefined : faultOf(name, { lines: Buffer.from(`${line}\n`), offset }, reader);
  };
  for await (const chunk of chunks) {
    // The rest of the last chunk has no newline.
    const newline = chunk.lastIndexOf('\n');
    if (newline === -1) {
      rest = Buffer.concat([rest, chunk]);
      continue;
    }
    const lines = Buffer.concat([rest, chunk.subarray(0, newline + 1)]);
    rest = chunk.subarray(newline + 1);
    if (isTidy(lines)) {
      const fault = faultOf(name, { lines, offset }, reader);
      if (fault !== undefined) return { fault };
      offset += lines.length;
      continue;
    }
    for (let start = 0; start < lines.length; ) {
      const end = lines.indexOf('\n', start) + 1;
      const fault = faultIn(lines.subarray(start, end));
      if (fault !== undefined) return { fault };
      offset += end - start;
      start = end;
    }
  }
  // If the last line is cut off, `endOf` says that the snapshot ends too early, and not that a checksum is wrong.
  return endOf(name, reader, offset, faultIn(rest) === undefined ? 0 : rest.length);
}

/** Whether each line ends with the bracket of its record. */
function isTidy(lines: Buffer): boolean {
  for (let end = lines.indexOf('\n'); end !== -1; end = lines.indexOf('\n', end + 1)) {
    const last = lines[end - 1];
    if (last !== 0x5d && last !== 0x7d) return false;
  }
  return true;
}

/** The result for a snapshot whose lines are all valid. `left`: the number of bytes after the last line. */
function endOf(path: string, { loaded }: SnapshotReader<Store>, offset: number, left: number): SnapshotFile {
  if (loaded === undefined) return { fault: { path, offset, what: 'it ends before its last record' } };
  if (left > 0) return { fault: { path, offset, what: 'there is data after its last record' } };
  return { loaded, bytes: offset };
}

/** Reads the head of a snapshot file; undefined when its first line is damaged. */
export function readHead(files: FileSystem, fd: number): SnapshotHead | undefined {
  const records = new RecordReader(files, fd, 0, 65_536);
  if (!records.next() || !records.isSound) return undefined;
  try {
    return headOf(parseJson(records.json));
  } catch {
    return undefined;
  }
}

function faultOf(
  path: string,
  { lines, offset }: { readonly lines: Buffer; readonly offset: number },
  reader: SnapshotReader<Store>,
): SnapshotFault | undefined {
  try {
    reader.add(lines);
    return undefined;
  } catch (error) {
    const what = (error as Error).message;
    if (error instanceof FutureFormat) {
      const words = `${path}: ${what}: use the version of raftline that wrote it, or a later one. Nothing was changed.`;
      throw new DataError('future', words, path, offset);
    }
    if (!(error instanceof LineFault)) throw error;
    return { path, offset: offset + error.offset, what };
  }
}
