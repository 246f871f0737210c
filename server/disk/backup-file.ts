import { createReadStream } from 'node:fs';
import { pipeline, Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { decodeText } from '../../src/files/text-stream.ts';
import { isConfiguration } from '../../src/raft/configuration.ts';
import { RaftlineError } from '../../src/wire/errors.ts';
import { DataDirectoryError } from './disk-errors.ts';
import { decodeRecord } from './record.ts';
import { type LoadedSnapshot, readSnapshot } from './snapshot-format.ts';

/** The start of each line of an export. No record of a backup starts like this. */
const EXPORT_LINE_PREFIX = '{"key":"';
/** The checksum at the start of a backup. */
const CHECKSUM_PATTERN = /^[0-9a-f]{8}/;
const GZIP_MAGIC = Buffer.from([0x1f, 0x8b]);
/** Far more than the first two records of a backup take. */
const MAX_HEADER_BYTES = 1_048_576;

/** A backup that was read to its end, and is valid. */
export interface LoadedBackup extends LoadedSnapshot {
  /** Its size in bytes, without compression. */
  readonly bytes: number;
}

/**
 * Reads and validates a whole backup, optionally gzipped, from a file or standard input (`-`). If it is invalid,
 * throws a `DataDirectoryError` that gives the location and ends with `hint`.
 */
export async function loadBackup(backup: string, hint: string): Promise<LoadedBackup> {
  const name = backup === '-' ? 'standard input' : backup;
  try {
    const input = backup === '-' ? process.stdin : createReadStream(backup);
    const text = transcodeToUtf8(gunzipIfNeeded(input), name);
    const { first: head, all: stream } = await peekStream(text, EXPORT_LINE_PREFIX.length);
    if (head.length === 0) throw new DataDirectoryError('damaged', `${name} is empty. ${hint}`, backup);
    if (head.toString('latin1').startsWith(EXPORT_LINE_PREFIX)) {
      const message = `${name} is the output of raftline export, not a backup: load it into a running cluster with raftline import`;
      throw new DataDirectoryError('unusable', message, backup);
    }
    const file = await readSnapshot(stream, name);
    if ('loaded' in file) return { ...file.loaded, bytes: file.bytes };
    const { offset, reason } = file.fault;
    const message = CHECKSUM_PATTERN.test(head.toString('latin1'))
      ? `${name} is corrupt at byte ${offset}: ${reason}. ${hint}`
      : `${name} does not look like a backup: is it the right file? ${hint}`;
    throw new DataDirectoryError('damaged', message, backup, offset);
  } catch (error) {
    const { code = '', message } = error as NodeJS.ErrnoException;
    if (error instanceof RaftlineError)
      throw new DataDirectoryError('damaged', `${message}. ${hint}`, backup);
    if (!code.startsWith('Z_')) throw error;
    throw new DataDirectoryError('damaged', `${name} is a corrupt gzip file: ${message}. ${hint}`, backup);
  }
}

/** Which cluster a backup is from; undefined unless the file starts with a readable header. The rest may be corrupt. */
export async function readBackupLineage(
  path: string,
): Promise<{ readonly origin?: string | undefined; readonly ancestors?: readonly string[] } | undefined> {
  const [header, image] = (await readFirstLines(path, 2)).map(line => decodeRecord(line.trimEnd()));
  const { configuration } = (header ?? {}) as Record<string, unknown>;
  if (!isConfiguration(configuration)) return undefined;
  const { ancestors } = (image ?? {}) as Record<string, unknown>;
  return { origin: configuration.origin, ancestors: Array.isArray(ancestors) ? ancestors : [] };
}

async function readFirstLines(path: string, count: number): Promise<string[]> {
  const chunks: Buffer[] = [];
  let [bytes, lines] = [0, 0];
  const file = createReadStream(path);
  try {
    for await (const chunk of transcodeToUtf8(gunzipIfNeeded(file), path)) {
      chunks.push(chunk);
      bytes += chunk.length;
      lines += chunk.toString('latin1').split('\n', count + 1).length - 1;
      if (bytes >= MAX_HEADER_BYTES || lines >= count) break;
    }
  } catch {
    // The file is missing, truncated or corrupt. What was read until then decides.
  } finally {
    file.destroy();
  }
  return Buffer.concat(chunks).toString().split('\n', count);
}

/** Yields the input, decompressed if it is gzipped. */
export async function* gunzipIfNeeded(input: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const { first: head, all: stream } = await peekStream(input, GZIP_MAGIC.length);
  const isGzip = head.subarray(0, GZIP_MAGIC.length).equals(GZIP_MAGIC);
  // The callback can ignore errors, because `pipeline` also destroys the gunzip stream, which makes iteration throw.
  yield* isGzip ? pipeline(Readable.from(stream), createGunzip(), () => {}) : stream;
}

/** Converts a backup to plain UTF-8: PowerShell redirects output as UTF-16, and some editors add a byte-order mark. */
async function* transcodeToUtf8(input: AsyncIterable<Buffer>, name: string): AsyncGenerator<Buffer> {
  const { first: head, all: stream } = await peekStream(input, 2);
  const [firstByte = 0, secondByte = 1] = head;
  if (firstByte < 0x80 && secondByte !== 0) yield* stream;
  else for await (const text of decodeText(stream, name)) yield Buffer.from(text);
}

/**
 * Peeks at the start of a stream: `first` has at least `length` bytes, unless the stream is shorter. `all` yields the
 * whole stream, including the peeked bytes.
 */
async function peekStream(
  input: AsyncIterable<Buffer>,
  length: number,
): Promise<{ readonly first: Buffer; readonly all: AsyncIterable<Buffer> }> {
  const chunks = input[Symbol.asyncIterator]();
  let first = Buffer.alloc(0);
  while (first.length < length) {
    const { done, value } = await chunks.next();
    if (done === true) break;
    first = Buffer.concat([first, value]);
  }
  async function* all() {
    yield first;
    yield* { [Symbol.asyncIterator]: () => chunks };
  }
  return { first, all: all() };
}
