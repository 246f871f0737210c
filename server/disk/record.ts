import { isAscii } from 'node:buffer';
import { crc32 } from 'node:zlib';
import { type Entry, isNonNegativeInteger, type Position, type Proposal } from '../../src/raft/log.ts';
import { hasLongValue, isObject, LONG_STRING_LENGTH, parseJson } from '../../src/wire/json.ts';
import { bytesOfLine } from '../memory/off-heap-text.ts';
import {
  endOfRecord,
  formatChecksum,
  isValidRecord,
  PREFIX_LENGTH,
  parseChecksum,
  writeChecksum,
} from './checksum.ts';
import { throwCorruption } from './disk-errors.ts';
import type { FileSystem } from './file-system.ts';
import { parseLong } from './long-record.ts';

/**
 * The record format of every file in the data directory: one record is one line.
 *
 *     a1b2c3d4 [7,2,{"op":"set",…}]
 *
 * Eight hex digits are the CRC-32 of the JSON text that follows the space. In the log the JSON is one of these:
 * - `[index, term, command]`: an entry. It replaces the entry of the same index, and all after it.
 * - `{"commit": index}`: every entry up to there is committed.
 * - `{"begin": [index, term]}`: the log restarts after a snapshot, and all earlier entries are discarded.
 *
 * `vote.ndjson`, `node.json` and the snapshots consist of the same records with other JSON.
 */

/** Encodes a record, without its newline. */
export function encodeRecord(content: unknown): string {
  return withChecksum(JSON.stringify(content));
}

function withChecksum(json: string): string {
  return `${formatChecksum(crc32(json))} ${json}`;
}

/** Undefined if the line is not a valid record. */
export function decodeRecord(line: string): unknown {
  const expected = parseChecksum(line);
  if (expected === undefined) return undefined;
  const json = line.slice(PREFIX_LENGTH);
  return crc32(json) === expected ? parseJson(json) : undefined;
}

/** Reports a corrupt line within a batch of lines. */
export class CorruptLineError extends Error {
  /** The byte offset at which the line starts. */
  readonly offset: number;

  constructor(reason: string, offset: number) {
    super(reason);
    this.offset = offset;
  }
}

/**
 * Decodes newline-terminated records with a single `JSON.parse`, which takes half the time of one call each. Throws a
 * `CorruptLineError` for the first corrupt line. With `hasOuterChecksum`, another checksum covers the lines, so only
 * the first and the last are verified.
 */
export function decodeRecords(lines: Buffer, hasOuterChecksum = false): readonly unknown[] {
  const json = Buffer.from(lines);
  let count = 0;
  for (let start = 0, end = 0; start < lines.length; start = end + 1) {
    end = lines.indexOf(NEWLINE, start);
    const isChecked = !hasOuterChecksum || start === 0 || end === lines.length - 1;
    if (isChecked && !isValidRecord(lines, start, end)) throw new CorruptLineError(WRONG_CHECKSUM, start);
    // Overwrite the checksums to turn the lines into one JSON array.
    for (let index = start; index < start + PREFIX_LENGTH; index += 1) json[index] = SPACE;
    json[start] = start === 0 ? OPENING_BRACKET : COMMA;
    count += 1;
  }
  json[lines.length - 1] = CLOSING_BRACKET;
  const values = parseJson(json.toString(isAscii(json) ? 'latin1' : 'utf8'));
  if (Array.isArray(values) && values.length === count) return values;
  throw new CorruptLineError(`one of the ${count} records from here on is not JSON`, 0);
}

/**
 * The record of an entry. It is encoded only once: the leader's log, the messages to followers and their logs all use
 * the same text.
 */
export function encodeEntryLine(entry: Entry): string {
  const { index, term, bytes } = entry;
  entry.line ??=
    bytes === undefined
      ? encodeRecord([index, term, entry.command])
      : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length - 1).toString();
  return entry.line;
}

/**
 * Encodes a command as the entry at a position. Batches and memory limits count `size`, so it is measured and not
 * estimated: escapes and multibyte characters make a record several times as long as its strings.
 */
export function encodeProposal(index: number, term: number, command: object): Proposal {
  if (hasLongValue(command)) {
    const bytes = encodeLongRecord([index, term, command]);
    return { command, size: bytes.length - 1, line: undefined, bytes };
  }
  const json = JSON.stringify([index, term, command]);
  // Add up the sizes of the line's parts. Measuring the whole line would make V8 copy the parts into one string.
  return {
    command,
    size: PREFIX_LENGTH + Buffer.byteLength(json),
    line: withChecksum(json),
    bytes: undefined,
  };
}

export interface EncodedRecords {
  readonly lines: readonly string[];
  /** All lines in one string, without the last newline. */
  readonly text: string;
}

const NO_RECORDS: EncodedRecords = { lines: [], text: '' };
let lastEncoded: { first: Entry; last: Entry; records: EncodedRecords } | undefined;

/**
 * The records of consecutive entries of one log. The latest result is cached, since a leader usually writes the same
 * entries that it sends to its followers. The first and the last entry serve as the cache key.
 */
export function encodeEntries(entries: readonly Entry[]): EncodedRecords {
  const first = entries[0];
  const last = entries.at(-1);
  if (first === undefined || last === undefined) return NO_RECORDS;
  if (lastEncoded?.first === first && lastEncoded.last === last) return lastEncoded.records;
  const lines = entries.map(encodeEntryLine);
  lastEncoded = { first, last, records: { lines, text: lines.join('\n') } };
  return lastEncoded.records;
}

/** Whether any entry is long enough for its encoded record to be worth caching. */
export function hasLongEntry(entries: readonly Entry[]): boolean {
  return entries.some(({ size }) => size >= LONG_STRING_LENGTH);
}

/** The record of a long entry with its newline. A leader encodes it only once, for all followers and its own log. */
export function encodeEntryBytes(entry: Entry): Uint8Array {
  const { index, term, line } = entry;
  entry.bytes ??= line === undefined ? encodeLongRecord([index, term, entry.command]) : bytesOfLine(line);
  entry.line = undefined; // free the string, which is rarely needed again and slows down the GC
  return entry.bytes;
}

const CHECKSUM_PLACEHOLDER = ' '.repeat(PREFIX_LENGTH);

/** A record with its newline. */
function encodeLongRecord(content: unknown): Buffer {
  const bytes = bytesOfLine(CHECKSUM_PLACEHOLDER + JSON.stringify(content));
  writeChecksum(bytes, 0, bytes.length - 1);
  return bytes;
}

/**
 * Decodes an entry from its record; undefined if the line is not a valid entry record. For a long ASCII line, also pass
 * the line and its newline as `bytes`. The entry keeps that buffer, so it can be logged without re-encoding.
 */
export function parseEntry(line: string, bytes?: Buffer): Entry | undefined {
  const entry =
    bytes === undefined
      ? entryFromRecord(decodeRecord(line), Buffer.byteLength(line))
      : entryFromRecord(decodeLong(bytes), line.length);
  if (entry === undefined) return undefined;
  // Copy a small slice, which would otherwise keep its whole receive buffer alive.
  if (bytes !== undefined)
    entry.bytes = bytes.length * 2 < bytes.buffer.byteLength ? Buffer.from(bytes) : bytes;
  else if (line.length < LONG_STRING_LENGTH) entry.line = line;
  else entry.bytes = bytesOfLine(line);
  return entry;
}

function decodeLong(bytes: Buffer): unknown {
  const end = bytes.length - 1;
  if (!isValidRecord(bytes, 0, end)) return undefined;
  try {
    return parseLong(bytes.subarray(PREFIX_LENGTH, end));
  } catch {
    return undefined;
  }
}

export function entryFromRecord(content: unknown, size: number): Entry | undefined {
  if (!Array.isArray(content) || content.length !== 3) return undefined;
  const [index, term, command] = content as [unknown, unknown, unknown];
  if (!isNonNegativeInteger(index) || !isNonNegativeInteger(term) || index === 0) return undefined;
  return { index, term, command, size, line: undefined, bytes: undefined };
}

export function commitFromRecord(content: unknown): number | undefined {
  if (!isObject(content)) return undefined;
  const { commit, ...otherFields } = content as Record<string, unknown>;
  return isNonNegativeInteger(commit) && Object.keys(otherFields).length === 0 ? commit : undefined;
}

/** The record that resets the log to a snapshot that it does not match (§7). */
export function encodeResetRecord({ index, term }: Position): string {
  return encodeRecord({ begin: [index, term] });
}

export function resetFromRecord(content: unknown): Position | undefined {
  const { begin, ...otherFields } = (content ?? {}) as Record<string, unknown>;
  if (!Array.isArray(begin) || begin.length !== 2 || Object.keys(otherFields).length > 0) return undefined;
  const [index, term] = begin as [unknown, unknown];
  return isNonNegativeInteger(index) && isNonNegativeInteger(term) ? { index, term } : undefined;
}

const NEWLINE = 0x0a;
const NUL = 0x00;
const SPACE = 0x20;
const OPENING_BRACKET = 0x5b;
const CLOSING_BRACKET = 0x5d;
const COMMA = 0x2c;

const WRONG_CHECKSUM = 'the checksum of this record does not match its text';

/** Reads the records of a file in order, through one buffer that grows to the size of the largest record. */
export class RecordReader {
  readonly #files: FileSystem;
  readonly #fd: number;
  readonly #endOffset: number;
  #buffer: Buffer;
  /** Where the buffer starts in the file. */
  #position: number;
  #filledBytes = 0;
  /** Most text is ASCII, which decodes faster as `latin1`. */
  #isAscii = false;
  /** The current line in the buffer, without its newline. */
  #lineStart = 0;
  #lineEnd = -1;

  /** Reads the bytes from `from` to `endOffset`. */
  constructor(
    files: FileSystem,
    fd: number,
    from = 0,
    bufferBytes = 1_048_576,
    endOffset: number = Number.POSITIVE_INFINITY,
  ) {
    this.#files = files;
    this.#fd = fd;
    this.#endOffset = endOffset;
    this.#position = from;
    this.#buffer = Buffer.allocUnsafe(bufferBytes);
  }

  /** Moves to the next line; false when no whole line is left. */
  next(): boolean {
    this.#lineStart = this.#lineEnd + 1;
    let from = this.#lineStart;
    for (;;) {
      const newline = this.#buffer.indexOf(NEWLINE, from);
      if (newline !== -1 && newline < this.#filledBytes) {
        this.#lineEnd = newline;
        return true;
      }
      const scannedBytes = this.#filledBytes - this.#lineStart;
      if (!this.#fillBuffer()) {
        this.#lineEnd = this.#lineStart - 1;
        return false;
      }
      from = this.#lineStart + scannedBytes;
    }
  }

  /** Moves past all lines that are in the buffer, and returns them; undefined when no whole line is left. */
  nextLines(): Buffer | undefined {
    if (!this.next()) return undefined;
    const start = this.#lineStart;
    this.#lineEnd = this.#buffer.lastIndexOf(NEWLINE, this.#filledBytes - 1);
    return this.#buffer.subarray(start, this.#lineEnd + 1);
  }

  /** Where the line starts in the file; after the last line, where the bytes without a newline start. */
  get offset(): number {
    return this.#position + this.#lineStart;
  }

  /** Where the next line starts in the file. */
  get end(): number {
    return this.#position + this.#lineEnd + 1;
  }

  /** Bytes of the line without its newline. */
  get size(): number {
    return this.#lineEnd - this.#lineStart;
  }

  /** Whether the line is a record with a matching checksum. */
  get isValid(): boolean {
    return isValidRecord(this.#buffer, this.#lineStart, this.#lineEnd);
  }

  /** Whether the record is a JSON array, which in the log means an entry: all other log records are objects. */
  get isArray(): boolean {
    return this.#buffer[this.#lineStart + PREFIX_LENGTH] === OPENING_BRACKET;
  }

  /** The text of the record, without its checksum. */
  get json(): string {
    return this.#decodeFrom(this.#lineStart + PREFIX_LENGTH);
  }

  /** The record as it is in the file. */
  get line(): string {
    return this.#decodeFrom(this.#lineStart);
  }

  #decodeFrom(start: number): string {
    const end = this.#lineEnd;
    return this.#buffer.toString(this.#isAscii ? 'latin1' : 'utf8', start, end);
  }

  /** The bytes after the last newline, once `next` has returned false. */
  get trailingBytes(): Buffer {
    return this.#buffer.subarray(this.#lineStart, this.#filledBytes);
  }

  /** Reads more of the file into the buffer; false at the end of the file. */
  #fillBuffer(): boolean {
    if (this.#lineStart > 0) {
      this.#buffer.copyWithin(0, this.#lineStart, this.#filledBytes);
      this.#position += this.#lineStart;
      this.#filledBytes -= this.#lineStart;
      this.#lineStart = 0;
    }
    if (this.#filledBytes === this.#buffer.length) {
      const larger = Buffer.allocUnsafe(this.#buffer.length * 2);
      this.#buffer.copy(larger, 0, 0, this.#filledBytes);
      this.#buffer = larger;
    }
    const position = this.#position + this.#filledBytes;
    const capacity = Math.min(this.#buffer.length - this.#filledBytes, this.#endOffset - position);
    const bytesRead = this.#files.read(this.#fd, this.#buffer, this.#filledBytes, capacity, position);
    this.#filledBytes += bytesRead;
    this.#isAscii = isAscii(this.#buffer.subarray(0, this.#filledBytes));
    return bytesRead > 0;
  }
}

/**
 * Whether the bytes after the last newline come from an interrupted write. Such a write leaves the start of a
 * record. NULs may follow, if the file had grown but the data never reached the disk.
 *
 * Only such a tail may be cut off. A record is acknowledged only after its newline is durable, so a record without a
 * newline was never acknowledged. Anything else is corruption, and must be reported:
 * - A record with a newline and a wrong checksum may have been acknowledged. A flipped bit in the last record looks
 *   just like that (Protocol-Aware Recovery, FAST'18, §3.3.3).
 * - An interrupted write never leaves a whole record that is followed by a byte other than a newline.
 */
export function isTornWrite(rest: Buffer): boolean {
  let length = rest.length;
  while (length > 0 && rest[length - 1] === NUL) length -= 1;
  const end = endOfRecord(rest.subarray(0, length));
  return end === undefined || end === length;
}

/**
 * Reads a whole file that may end in a torn record, and returns the offset at which the last whole record ends.
 * `onRecord` is called for each record. Throws if the file is corrupt.
 */
export function readRecords(
  reader: RecordReader,
  file: string,
  onRecord: (reader: RecordReader) => void,
): number {
  while (reader.next()) {
    if (!reader.isValid) throwCorruption(file, reader.offset, WRONG_CHECKSUM);
    onRecord(reader);
  }
  if (!isTornWrite(reader.trailingBytes))
    throwCorruption(file, reader.offset, 'only the newline of this record is missing');
  return reader.offset;
}
