import { type BigIntStats, constants, createWriteStream, fstatSync, openSync, statSync } from 'node:fs';
import { basename, sep } from 'node:path';
import { finished } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { isSuccessorOf } from '../../../client/tooling/cluster/lineage.ts';
import { readBackupLineage } from '../../../server/disk/backup-file.ts';
import { FILE_MODE } from '../../../server/disk/file-system.ts';
import { AtomicFile } from '../../files/atomic-file.ts';
import { UsageError } from '../../program/command-spec.ts';
import { ignoreWriteErrors, quoteIfNeeded } from '../../program/output.ts';

const STDOUT_FD = 1;
const BACKUP_EXTENSION = /(\.\w+)?(\.gz)?$/;

export interface BackupOutput {
  /** Whether the backup goes to standard output, in which case messages must go elsewhere. */
  readonly isStandardOutput?: boolean;
  /** Whether something was written that cannot be taken back, so that the download cannot restart. */
  readonly isIrreversible?: boolean;
  write(bytes: Buffer): Promise<void> | void;
  /** Discards what was written. */
  restart?(): void;
  /** Finalises the output after a successful download. Resolves with the path used instead, if the file had to stay. */
  commit(): Promise<string | undefined>;
  /** Cleans up after a failed download. */
  discard(): void;
}

/** Opens the output before any node is contacted. Throws a UsageError or a system error. */
export function openOutput(path: string): BackupOutput {
  if (path === '' || path.endsWith('/') || path.endsWith(sep))
    throw new UsageError(`backup: ${quoteIfNeeded(path)} does not name a file`);
  const stats = path === '-' ? undefined : statSync(path, { bigint: true, throwIfNoEntry: false });
  if (stats?.isDirectory())
    throw new UsageError(`backup: ${quoteIfNeeded(path)} is a directory: name a file`);
  if (path === '-' || isStandardOutput(stats))
    return new StreamOutput(process.stdout, { isStandardOutput: true });
  if (stats === undefined || stats.isFile()) {
    const file = new FileOutput(path);
    return path.endsWith('.gz') ? new GzipOutput(file) : file;
  }
  const fd = openSync(path, constants.O_WRONLY | constants.O_APPEND);
  return new StreamOutput(createWriteStream(path, { fd }), { isStandardOutput: false });
}

function isStandardOutput(file: BigIntStats | undefined): boolean {
  if (file === undefined) return false;
  try {
    const { dev, ino } = fstatSync(STDOUT_FD, { bigint: true });
    return dev === file.dev && ino === file.ino;
  } catch {
    return false; // a program in the background of Windows may have no standard output
  }
}

/** Replaces a file, unless that may be the last copy of another cluster's data. */
class FileOutput implements BackupOutput {
  readonly #file: AtomicFile;

  constructor(path: string) {
    this.#file = new AtomicFile(path, FILE_MODE);
  }

  write(bytes: Buffer): void {
    this.#file.write(bytes);
  }

  restart(): void {
    this.#file.restart();
  }

  async commit(): Promise<string | undefined> {
    const { path, tempPath } = this.#file;
    const [stored, fetched = {}] = await Promise.all([readBackupLineage(path), readBackupLineage(tempPath)]);
    const mayReplace =
      stored === undefined || stored.origin === fetched.origin || isSuccessorOf(fetched, stored);
    // The name depends only on the cluster, so that a nightly job does not fill the disk.
    const besidePath = mayReplace ? undefined : withInfix(path, fetched.origin ?? 'new');
    this.#file.commit({ path: besidePath });
    return besidePath;
  }

  discard(): void {
    this.#file.discard();
  }
}

/** `all.ndjson.gz` becomes `all.INFIX.ndjson.gz`. */
function withInfix(path: string, infix: string): string {
  const [extension = ''] = BACKUP_EXTENSION.exec(basename(path)) ?? [];
  return `${path.slice(0, path.length - extension.length)}.${infix}${extension}`;
}

/** Compresses the backup into a file. */
class GzipOutput implements BackupOutput {
  readonly #file: FileOutput;
  #gzip = createGzip();
  #pumping: Promise<void>;

  constructor(file: FileOutput) {
    this.#file = file;
    this.#pumping = this.#pump();
  }

  async #pump(): Promise<void> {
    for await (const chunk of this.#gzip) this.#file.write(chunk);
  }

  async write(bytes: Buffer): Promise<void> {
    // An error in writing the file must also end this wait.
    const accepted = new Promise<void>(resolve => this.#gzip.write(bytes, () => resolve()));
    await Promise.race([accepted, this.#pumping]);
  }

  restart(): void {
    this.#file.restart();
    this.#pumping.catch(() => {});
    this.#gzip.destroy();
    this.#gzip = createGzip();
    this.#pumping = this.#pump();
  }

  async commit(): Promise<string | undefined> {
    this.#gzip.end();
    await this.#pumping;
    return this.#file.commit();
  }

  discard(): void {
    this.#pumping.catch(() => {});
    this.#gzip.destroy();
    this.#file.discard();
  }
}

/** An output that is not a regular file, such as a pipe. Lines are written as they arrive, and cannot be taken back. */
class StreamOutput implements BackupOutput {
  readonly isStandardOutput: boolean;
  readonly #stream: NodeJS.WritableStream;
  isIrreversible = false;

  constructor(stream: NodeJS.WritableStream, { isStandardOutput }: { readonly isStandardOutput: boolean }) {
    this.isStandardOutput = isStandardOutput;
    this.#stream = stream;
    // Ignore the event, because the failed write reports the same error.
    ignoreWriteErrors(stream);
  }

  async write(bytes: Buffer): Promise<void> {
    this.isIrreversible = true;
    await new Promise<void>((resolve, reject) => {
      this.#stream.write(bytes, error => (error ? reject(error) : resolve()));
    });
  }

  async commit(): Promise<undefined> {
    if (!this.isStandardOutput) await finished(this.#stream.end());
  }

  discard(): void {
    if (!this.isStandardOutput) this.#stream.end();
  }
}
