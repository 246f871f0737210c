import { type BigIntStats, constants, createWriteStream, fstatSync, openSync, statSync } from 'node:fs';
import { sep } from 'node:path';
import { finished } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { placesOf, type Targets } from '../../client/addresses.ts';
import { type BackupReply, backUp } from '../../client/backup.ts';
import { ClientError, connect } from '../../client/client.ts';
import { loadBackup } from '../../src/disk/backup-file.ts';
import { codeOf } from '../../src/disk/disk-errors.ts';
import { FILE_MODE } from '../../src/disk/file-system.ts';
import { NO_IMAGE, SnapshotReader } from '../../src/disk/snapshot-format.ts';
import { type Address, formatAddress } from '../../src/wire/address.ts';
import { isSystemError, systemWords } from '../../src/wire/errors.ts';
import { OPS } from '../../src/wire/ops.ts';
import { clientFor, targetsOf } from '../program/client-verb.ts';
import { complain, count, endWithOutput, PROGRESS_FLAG, Progress, print, quoted } from '../program/output.ts';
import { localTime } from '../program/times.ts';
import { type Call, CONNECTION_FLAGS, QUIET_FLAG, UsageError, type Verb } from '../program/verb.ts';
import { Draft, withFile } from './files.ts';

/** The default timeout of a backup, in milliseconds. */
const TIMEOUT = 3_600_000;
/** Milliseconds that a node has to answer a first request. After that, another node is asked. */
const ANSWER_TIMEOUT = 5_000;
/** The same, if there are other nodes to ask. */
const SILENCE = 2_000;

export const backup: Verb = {
  name: 'backup',
  about: 'saves the whole store, as of one moment, to a file',
  usage: 'backup FILE | backup --check FILE',
  details: `The first node that answers sends the backup, and continues to work meanwhile. The backup has every change that was
acknowledged before. The file gets its name only when it is complete and on the disk. If the name ends with .gz, the file
is compressed. With - the backup goes to standard output; it is complete only if the exit status is 0. raftline restore
makes a new cluster from a backup.

With --check no node is asked. The FILE is read to its end, and every record is checked. The output says what the backup has. If
something is wrong, the message names the place, and the exit status is 2.

  raftline backup "backup-$(date +%F).ndjson.gz"
  raftline backup --check backup-2026-12-24.ndjson.gz
  raftline backup - | ssh archive 'cat > backup.ndjson'`,
  flags: {
    check: { type: 'boolean', about: 'read a backup to its end, and say what is in it' },
    ...CONNECTION_FLAGS,
    timeout: { type: 'milliseconds', about: `milliseconds that it may take (${TIMEOUT})` },
    quiet: QUIET_FLAG,
    json: { type: 'boolean', about: 'print the reply, with the hash, as JSON' },
    ...PROGRESS_FLAG,
  },
  words: [1, 1],
  asksNode: ({ flags }) => flags.check !== true,
  async run(call) {
    const [file = ''] = call.words;
    if (call.flags.check) return check(file, call);
    const timeout = typeof call.flags.timeout === 'number' ? call.flags.timeout : TIMEOUT;
    /** Prints messages. They must not go to standard output when the backup is written there. */
    let say = print;
    try {
      await rejectTwoClusters(call);
      const output = openOutput(file);
      if (output.isStandardOutput) say = async line => void process.stderr.write(`${line}\n`);
      else endWithOutput();
      // At a terminal, the progress would be printed in the middle of the backup.
      const isQuiet = output.isStandardOutput && process.stdout.isTTY === true;
      const progress = isQuiet ? undefined : new Progress(call.flags.progress === true);
      const { reply, bytes } = await filled(output, () =>
        fetchFromAny(targetsOf(call), timeout, output, progress),
      ).finally(() => progress?.end()); // clears the progress line for the result
      await noteBackup(call);
      const words = `${file}: revision ${reply.rev}, ${count(bytes, 'byte')}, hash ${reply.hash}`;
      if (call.flags.json) await say(JSON.stringify(reply));
      else if (!call.flags.quiet) await say(words);
      return 0;
    } catch (error) {
      if (error instanceof ClientError && error.line !== undefined && call.flags.json) await say(error.line);
      if (error instanceof ClientError || !isSystemError(error)) throw error;
      if (codeOf(error) !== 'ENOENT') error.path = file;
      complain(`backup: ${systemWords(error, file)}`);
      return 2;
    }
  },
};

/** Tells the cluster that this backup is complete. If that fails, the backup is as good. */
async function noteBackup(call: Call): Promise<void> {
  const client = clientFor({ ...call, flags: { ...call.flags, timeout: ANSWER_TIMEOUT } });
  try {
    // During an upgrade, the cluster does not count the days since the last backup yet.
    const { level = 0 } = await client.status();
    if (level >= OPS['note-backup'].level) await client.request('note-backup', {});
  } catch (error) {
    if (!(error instanceof ClientError)) throw error;
    complain(`backup: the backup is complete, but the cluster did not note it: ${error.message}`);
  } finally {
    await client.close();
  }
}

/** Reads a backup to its end, and prints what it has. */
async function check(file: string, { flags }: Call): Promise<number> {
  endWithOutput();
  const { state, hash, bytes } = await withFile('backup', file, () =>
    loadBackup(file, 'Use another backup.'),
  );
  const { rev, size: keys } = state;
  const { date } = state.history.attributionOf(rev);
  const time = date === undefined ? undefined : new Date(date).toISOString();
  if (flags.json) await print(JSON.stringify({ rev, time, keys, bytes, sha256: hash }));
  else if (!flags.quiet) {
    const name = file === '-' ? 'standard input' : file;
    const parts = [`revision ${rev}`, count(keys, 'key'), count(bytes, 'byte')];
    if (time !== undefined) parts.push(`last change ${localTime(time)}`);
    await print(`${name}: ${parts.join(', ')}`);
  }
  return 0;
}

/** Fills the output and keeps it. If that fails, discards it. */
async function filled(output: BackupOutput, fill: () => Promise<Fetched>): Promise<Fetched> {
  try {
    const fetched = await fill();
    await output.keep();
    return fetched;
  } catch (error) {
    output.drop();
    throw error;
  }
}

interface Fetched {
  readonly reply: BackupReply;
  readonly bytes: number;
}

/**
 * Fetches the backup from the first node that can give one. If a node fails in the middle, begins again with the
 * next.
 */
async function fetchFromAny(
  { addresses, isGrpc, login, tls }: Targets,
  timeout: number,
  output: BackupOutput,
  progress: Progress | undefined,
): Promise<Fetched> {
  let failed: unknown;
  const places = await Promise.all(
    addresses.map(async address => {
      const found = await placesOf(address);
      return found.length === 0 ? [address] : found;
    }),
  );
  const asked = places.flat();
  const isAlone = asked.length === 1;
  const answerTimeout = Math.min(timeout, isAlone ? ANSWER_TIMEOUT : SILENCE);
  for (const address of asked) {
    try {
      await greet(address, isGrpc, answerTimeout);
      return await fetchFrom(backUp(address, timeout, { isGrpc, login, tls }), output, progress);
    } catch (error) {
      const mayTryAnother =
        error instanceof ClientError && (error.retry || error.code === 'NODE_UNREACHABLE');
      if (!mayTryAnother || !output.restart()) throw error;
      // Only the connection may have failed. Behind a load balancer, the next one may lead to another node.
      if (isAlone && failed === undefined && error.code === 'LEADER_LOST') asked.push(address);
      // What a node has answered says more than that another cannot be reached.
      const isAnswered = failed instanceof ClientError && failed.code !== 'NODE_UNREACHABLE';
      if (!isAnswered || error.code !== 'NODE_UNREACHABLE') failed = error;
    }
  }
  throw failed;
}

/** Throws if the addresses lead to two clusters. The download uses connections of its own, which do not check that. */
async function rejectTwoClusters(call: Call): Promise<void> {
  const { addresses } = targetsOf(call);
  if ((await Promise.all(addresses.map(address => placesOf(address)))).flat().length < 2) return;
  const client = clientFor(call);
  try {
    await client.ping();
  } catch (error) {
    if (!(error instanceof ClientError) || error.code === 'CLUSTER_MISMATCH') throw error;
  } finally {
    await client.close();
  }
}

/** Throws if a node does not answer. Without this check, a node that hangs would use up the timeout of the backup. */
async function greet(address: Address, isGrpc: boolean, timeout: number): Promise<void> {
  const client = connect(`${isGrpc ? 'grpc://' : ''}${formatAddress(address)}`, { failFast: true, timeout });
  try {
    await client.ping();
  } finally {
    await client.close();
  }
}

async function fetchFrom(
  chunks: ReturnType<typeof backUp>,
  output: BackupOutput,
  progress: Progress | undefined,
): Promise<Fetched> {
  const check = new SnapshotReader(NO_IMAGE);
  let bytes = 0;
  try {
    for (;;) {
      const { done, value } = await chunks.next();
      if (done === true) {
        if (check.loaded === undefined) throw new Error('the backup ends before its last line; try again');
        return { reply: value, bytes };
      }
      const chunk = Buffer.from(value);
      check.add(chunk);
      await output.write(chunk);
      bytes += chunk.length;
      progress?.tell(() => `${(bytes / 1_048_576).toFixed(1)} MiB`);
    }
  } finally {
    // A stream that is not read to its end would keep its connection open, and this process running.
    await chunks.return(undefined as never);
  }
}

/** The descriptor of standard output. */
const STDOUT = 1;
/** Where a backup goes. */
export interface BackupOutput {
  /** Whether it is standard output. Then messages must go elsewhere. */
  readonly isStandardOutput: boolean;
  write(bytes: Buffer): Promise<void>;
  /** Deletes what was written, to begin again. False if that is impossible. */
  restart(): boolean;
  /** The backup is complete. */
  keep(): Promise<void>;
  /** The backup has failed. */
  drop(): void;
}

/** Opens the output. Throws a UsageError or an error of the system; no node has been asked yet. */
function openOutput(path: string): BackupOutput {
  if (path === '' || path.endsWith('/') || path.endsWith(sep))
    throw new UsageError(`backup: ${quoted(path)} does not name a file`);
  const found = path === '-' ? undefined : statSync(path, { bigint: true, throwIfNoEntry: false });
  if (found?.isDirectory()) throw new UsageError(`backup: ${quoted(path)} is a directory: name a file`);
  if (path === '-' || isStandardOutput(found))
    return new StreamOutput(process.stdout, { isStandardOutput: true });
  if (found === undefined || found.isFile()) {
    const output = new FileOutput(path);
    return path.endsWith('.gz') ? new GzipOutput(output) : output;
  }
  const fd = openSync(path, constants.O_WRONLY | constants.O_APPEND);
  return new StreamOutput(createWriteStream(path, { fd }), { isStandardOutput: false });
}

function isStandardOutput(file: BigIntStats | undefined): boolean {
  if (file === undefined) return false;
  try {
    const { dev, ino } = fstatSync(STDOUT, { bigint: true });
    return dev === file.dev && ino === file.ino;
  } catch {
    return false; // a program in the background of Windows may have no standard output
  }
}

/** A file. It gets its name only when it is complete and durable. */
class FileOutput implements BackupOutput {
  readonly isStandardOutput = false;
  readonly #draft: Draft;

  constructor(path: string) {
    this.#draft = new Draft(path, FILE_MODE);
  }

  async write(bytes: Buffer): Promise<void> {
    this.#draft.write(bytes);
  }

  restart(): boolean {
    this.#draft.restart();
    return true;
  }

  async keep(): Promise<void> {
    this.#draft.keep();
  }

  drop(): void {
    this.#draft.drop();
  }
}

/** Compresses the backup, and passes it to another output. */
class GzipOutput implements BackupOutput {
  readonly isStandardOutput = false;
  readonly #output: BackupOutput;
  #gzip = createGzip();
  #written: Promise<void>;

  constructor(output: BackupOutput) {
    this.#output = output;
    this.#written = this.#pump();
  }

  async #pump(): Promise<void> {
    for await (const chunk of this.#gzip) await this.#output.write(chunk);
  }

  async write(bytes: Buffer): Promise<void> {
    // An error of the output must end this wait, too.
    const taken = new Promise<void>(resolve => this.#gzip.write(bytes, () => resolve()));
    await Promise.race([taken, this.#written]);
  }

  restart(): boolean {
    if (!this.#output.restart()) return false;
    this.#written.catch(() => {});
    this.#gzip.destroy();
    this.#gzip = createGzip();
    this.#written = this.#pump();
    return true;
  }

  async keep(): Promise<void> {
    this.#gzip.end();
    await this.#written;
    await this.#output.keep();
  }

  drop(): void {
    this.#written.catch(() => {});
    this.#gzip.destroy();
    this.#output.drop();
  }
}

/** An output that is not a regular file, such as a pipe. Lines are written as they arrive, and cannot be taken back. */
class StreamOutput implements BackupOutput {
  readonly isStandardOutput: boolean;
  readonly #stream: NodeJS.WritableStream;
  #isBegun = false;

  constructor(stream: NodeJS.WritableStream, { isStandardOutput }: { readonly isStandardOutput: boolean }) {
    this.isStandardOutput = isStandardOutput;
    this.#stream = stream;
    // The failed write reports the same error.
    stream.on('error', () => {});
  }

  async write(bytes: Buffer): Promise<void> {
    this.#isBegun = true;
    await new Promise<void>((resolve, reject) => {
      this.#stream.write(bytes, error => (error ? reject(error) : resolve()));
    });
  }

  restart(): boolean {
    return !this.#isBegun;
  }

  async keep(): Promise<void> {
    if (!this.isStandardOutput) await finished(this.#stream.end());
  }

  drop(): void {
    if (!this.isStandardOutput) this.#stream.end();
  }
}
