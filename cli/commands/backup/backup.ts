import { ClientError, connect } from '../../../client/client.ts';
import { resolveAddress, type Targets } from '../../../client/connection/addresses.ts';
import { type BackupReply, streamBackup } from '../../../client/tooling/cluster/backup.ts';
import { loadBackup } from '../../../server/disk/backup-file.ts';
import { errorCodeOf } from '../../../server/disk/disk-errors.ts';
import { NULL_STATE_BUILDER, SnapshotReader } from '../../../server/disk/snapshot-format.ts';
import { describeSystemError, isSystemError } from '../../../src/files/system-errors.ts';
import { type Address, formatAddress } from '../../../src/wire/address.ts';
import { withFileErrors } from '../../files/atomic-file.ts';
import { clientFor, sendRequest, targetsOf } from '../../program/command-context.ts';
import { CONNECTION_FLAGS, defineCommand, type Invocation, QUIET_FLAG } from '../../program/command-spec.ts';
import {
  exitOnOutputError,
  formatCount,
  print,
  printError,
  quoteIfNeeded,
  writeToStandardError,
} from '../../program/output.ts';
import { PROGRESS_FLAG, ProgressReporter } from '../../program/progress.ts';
import { formatLocalTime } from '../../program/times.ts';
import { type BackupOutput, openOutput } from './backup-output.ts';

const DEFAULT_BACKUP_TIMEOUT_MS = 3_600_000;
const PING_TIMEOUT_MS = 5_000;
/** The shorter timeout used when there are other nodes to try. */
const FAILOVER_PING_TIMEOUT_MS = 2_000;

export const backup = defineCommand({
  name: 'backup',
  about: 'saves a consistent snapshot of the whole store to a file',
  usage: 'backup FILE | backup --check FILE',
  details: `The backup contains every write that was acknowledged before it started. It is compressed if FILE
ends with .gz. With -, it goes to standard output, and is complete only if the exit status is 0.

Use raftline restore to create a cluster from a backup.`,
  examples: ['raftline backup all.ndjson.gz', 'raftline backup --check all.ndjson.gz'],
  flags: {
    check: { type: 'boolean', about: 'verify a backup file, which needs about as much memory as a node' },
    ...CONNECTION_FLAGS,
    timeout: {
      type: 'milliseconds',
      about: `timeout in milliseconds (default: ${DEFAULT_BACKUP_TIMEOUT_MS})`,
    },
    quiet: QUIET_FLAG,
    json: { type: 'boolean', about: 'print the reply, with the hash, as JSON' },
    ...PROGRESS_FLAG,
  },
  arity: [1, 1],
  contactsNode: ({ flags }) => !flags.check,
  async run(invocation) {
    const [file = ''] = invocation.args;
    if (invocation.flags.check) return verifyBackupFile(file, invocation);
    const timeout = invocation.flags.timeout ?? DEFAULT_BACKUP_TIMEOUT_MS;
    /** Prints messages. They must not go to standard output when the backup is written there. */
    let printMessage = print;
    try {
      await assertSingleCluster(invocation);
      const output = openOutput(file);
      if (output.isStandardOutput) printMessage = async line => writeToStandardError(`${line}\n`);
      else exitOnOutputError();
      // At a terminal, the progress would be printed in the middle of the backup.
      const hidesProgress = output.isStandardOutput && process.stdout.isTTY === true;
      const progress = hidesProgress ? undefined : new ProgressReporter(invocation.flags.progress);
      const { reply, bytes, besidePath } = await writeOrDiscard(output, () =>
        fetchFromAnyNode(targetsOf(invocation), timeout, output, progress),
      ).finally(() => progress?.end()); // clears the progress line for the result
      if (besidePath !== undefined) {
        const problem = `${quoteIfNeeded(file)} is a backup of another cluster, so it stays, and the new backup is in ${quoteIfNeeded(besidePath)}`;
        printError(
          `backup: ${problem}: if the cluster has lost its data, restore the old file; otherwise move it away`,
        );
        return 1;
      }
      await recordBackup(invocation);
      const message = `${file}: revision ${reply.rev}, ${formatCount(bytes, 'byte')}, hash ${reply.hash}`;
      if (invocation.flags.json) await printMessage(JSON.stringify(reply));
      else if (!invocation.flags.quiet) await printMessage(message);
      return 0;
    } catch (error) {
      if (error instanceof ClientError && error.line !== undefined && invocation.flags.json)
        await printMessage(error.line);
      if (error instanceof ClientError || !isSystemError(error)) throw error;
      if (errorCodeOf(error) !== 'ENOENT') error.path = file;
      printError(`backup: ${describeSystemError(error, file)}`);
      return 2;
    }
  },
});

/** Records the backup in the cluster, for monitoring. A failure does not affect the backup. */
async function recordBackup(invocation: Invocation): Promise<void> {
  await using client = clientFor({ ...invocation, flags: { ...invocation.flags, timeout: PING_TIMEOUT_MS } });
  try {
    await sendRequest({ client }, 'note-backup', {});
  } catch (error) {
    if (!(error instanceof ClientError)) throw error;
    printError(
      `backup: the backup is complete, but the cluster did not record its completion: ${error.message}`,
    );
  }
}

async function verifyBackupFile(file: string, { flags }: Invocation): Promise<number> {
  exitOnOutputError();
  const { state, hash, bytes } = await withFileErrors('backup', file, () =>
    loadBackup(file, 'Use another backup.'),
  );
  const { rev, size: keys } = state;
  const { date } = state.history.attributionOf(rev);
  const time = date === undefined ? undefined : new Date(date).toISOString();
  if (flags.json) await print(JSON.stringify({ rev, time, keys, bytes, sha256: hash }));
  else if (!flags.quiet) {
    const name = file === '-' ? 'standard input' : file;
    const parts = [`revision ${rev}`, formatCount(keys, 'key'), formatCount(bytes, 'byte')];
    if (time !== undefined) parts.push(`last change ${formatLocalTime(time)}`);
    await print(`${name}: ${parts.join(', ')}`);
  }
  return 0;
}

/** Writes the backup to the output and commits it, or discards it on failure. */
async function writeOrDiscard(
  output: BackupOutput,
  download: () => Promise<FetchResult>,
): Promise<FetchResult & { readonly besidePath: string | undefined }> {
  try {
    const fetched = await download();
    return { ...fetched, besidePath: await output.commit() };
  } catch (error) {
    output.discard();
    throw error;
  }
}

interface FetchResult {
  readonly reply: BackupReply;
  readonly bytes: number;
}

/** Fetches the backup from the first node that can serve it. If a node fails midway, restarts with the next. */
async function fetchFromAnyNode(
  { addresses, isGrpc, login, tls }: Targets,
  timeout: number,
  output: BackupOutput,
  progress: ProgressReporter | undefined,
): Promise<FetchResult> {
  let lastError: unknown;
  const resolved = await Promise.all(
    addresses.map(async address => {
      const candidatesForName = await resolveAddress(address);
      return candidatesForName.length === 0 ? [address] : candidatesForName;
    }),
  );
  const candidates = resolved.flat();
  const hasSingleAddress = candidates.length === 1;
  const pingTimeoutMs = Math.min(timeout, hasSingleAddress ? PING_TIMEOUT_MS : FAILOVER_PING_TIMEOUT_MS);
  for (const address of candidates) {
    try {
      await pingNode(address, isGrpc, pingTimeoutMs);
      return await verifyAndWriteChunks(
        streamBackup(address, timeout, { isGrpc, login, tls }),
        output,
        progress,
      );
    } catch (error) {
      const mayTryAnother =
        error instanceof ClientError && (error.retry || error.code === 'NODE_UNREACHABLE');
      if (!mayTryAnother || output.isIrreversible) throw error;
      output.restart?.();
      // Retry the only address once: the connection may have dropped, or a load balancer may pick another node.
      if (hasSingleAddress && lastError === undefined && error.code === 'LEADER_LOST')
        candidates.push(address);
      // Prefer a node's reply over a connection error from another node.
      const hasNodeError = lastError instanceof ClientError && lastError.code !== 'NODE_UNREACHABLE';
      if (!hasNodeError || error.code !== 'NODE_UNREACHABLE') lastError = error;
    }
  }
  throw lastError;
}

/** Throws if the addresses belong to two clusters. The download's own connections do not check for that. */
async function assertSingleCluster(invocation: Invocation): Promise<void> {
  const { addresses } = targetsOf(invocation);
  // If no name has resolved yet, the ping also waits for the first that does.
  if ((await Promise.all(addresses.map(address => resolveAddress(address)))).flat().length === 1) return;
  await using client = clientFor(invocation);
  try {
    await client.ping();
  } catch (error) {
    if (!(error instanceof ClientError) || error.code === 'CLUSTER_MISMATCH') throw error;
  }
}

/** Throws if a node does not respond. Without this ping, a hung node would block the backup until its timeout. */
async function pingNode(address: Address, isGrpc: boolean, timeout: number): Promise<void> {
  await using client = connect(`${isGrpc ? 'grpc://' : ''}${formatAddress(address)}`, {
    failFast: true,
    timeout,
  });
  await client.ping();
}

async function verifyAndWriteChunks(
  chunks: ReturnType<typeof streamBackup>,
  output: BackupOutput,
  progress: ProgressReporter | undefined,
): Promise<FetchResult> {
  const verifier = new SnapshotReader(NULL_STATE_BUILDER);
  let bytes = 0;
  try {
    for (;;) {
      const { done, value } = await chunks.next();
      if (done === true) {
        if (verifier.loaded === undefined) throw new Error('the backup stream is truncated; try again');
        return { reply: value, bytes };
      }
      const chunk = Buffer.from(value);
      verifier.add(chunk);
      await output.write(chunk);
      bytes += chunk.length;
      progress?.update(() => `${(bytes / 1_048_576).toFixed(1)} MiB`);
    }
  } finally {
    // Close the stream even if it was not fully read, or its connection would keep this process alive.
    await chunks.return(undefined as never);
  }
}
