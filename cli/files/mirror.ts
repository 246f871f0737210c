import { readFileSync } from 'node:fs';
import { ADDRESS_SEPARATORS } from '../../client/addresses.ts';
import { type Client, ClientError, type ClientOptions, connect } from '../../client/client.ts';
import { parseAddressUser, readPasswordFile } from '../../client/login.ts';
import { describeSystemError, isSystemError, RaftlineError } from '../../src/wire/errors.ts';
import { promptSecret } from '../access/access.ts';
import { keyPrefix } from '../keys/prefix.ts';
import {
  type CommandContext,
  clientCommand,
  reportNoResult,
  runUntilStopped,
} from '../program/command-context.ts';
import { type Invocation, UsageError } from '../program/command-spec.ts';
import { exitStatus, formatCount, print, printError, quoteIfNeeded } from '../program/output.ts';
import { compareWithSource } from './mirror-compare.ts';
import { countChangesSince, Mirror, MirrorConfigError, readPosition } from './mirroring.ts';
import { PrefixMapping } from './prefix-mapping.ts';

/** Milliseconds between two reports, if there is something to report. */
const REPORT_INTERVAL_MS = 60_000;

export const mirror = clientCommand({
  name: 'mirror',
  staysConnected: true,
  about: 'copies a prefix into another cluster, and follows its changes',
  usage: 'mirror PREFIX --to ADDRESS [--as PREFIX] [--status | --compare]',
  details: `Copies all keys that begin with PREFIX, and then each change, removals too. It continues until Ctrl-C, waits while one of the
clusters is away, and goes on where it was. So it can be started again at any time. If the cluster no longer knows what has changed
since, or was restored from a backup, the mirror compares the keys and writes the differences.

Keys with a lease are left out, such as locks and services, since nothing would remove their copies while the mirror is away. A key
that gets a lease leaves the copy.

The copy is for reading: the mirror does not notice changes that others make there. It keeps its position below /mirrors/ there. If
several mirrors make the same copy, one works and the others wait for their turn. Other keys that exist under the name of the copy
are replaced only with --overwrite.

--status says how far the copy is behind. --compare names each key that differs, and exits with 1 if there is one.

The flags --address, --user and --tls-… are for the cluster that is copied. Those with --to are for the other one.

  raftline mirror /app/ --to 10.1.0.1:7001,10.1.0.2:7001
  raftline mirror /app/ --to raftline://copier@10.1.0.1:7001 --as /copy/app/`,
  flags: {
    to: { type: 'string', value: 'A[,B…]', about: 'nodes of the other cluster (RAFTLINE_TO_ADDRESS)' },
    as: { type: 'string', value: 'PREFIX', about: 'the prefix of the copy; the same if not given' },
    status: { type: 'boolean', about: 'say how far the copy is behind, and end' },
    compare: { type: 'boolean', about: 'name the keys that differ, and end' },
    overwrite: { type: 'boolean', about: 'replace other keys that exist under the name of the copy' },
    'to-user': {
      type: 'string',
      value: 'NAME',
      about: 'log in there as this user (RAFTLINE_TO_USER), with RAFTLINE_TO_PASSWORD(_FILE)',
    },
    'to-tls-ca': {
      type: 'string',
      value: 'FILE',
      about: 'speak TLS there, and trust this authority (RAFTLINE_TO_TLS_CA)',
    },
    'to-tls-cert': { type: 'string', value: 'FILE', about: 'certificate for there (RAFTLINE_TO_TLS_CERT)' },
    'to-tls-key': { type: 'string', value: 'FILE', about: 'its key (RAFTLINE_TO_TLS_KEY)' },
    json: { type: 'boolean', about: 'print each report as a JSON object' },
  },
  arity: [1, 1],
  async perform(invocation, context) {
    const [prefixArg = ''] = invocation.args;
    const { as, status, compare } = invocation.flags;
    if (status && compare) throw new UsageError('mirror: give --status or --compare, not both');
    if (prefixArg === '' && as !== undefined)
      throw new UsageError('mirror: with --as, write / for all keys that begin with a slash');
    const mapping = new PrefixMapping(keyPrefix(prefixArg), keyPrefix(String(as ?? prefixArg)));
    const target = await connectToTarget(invocation);
    try {
      if (status) return await printStatus(invocation, context, target, mapping);
      if (compare) return await printDifferences(invocation, context, target, mapping);
      return await runMirror(invocation, context, target, mapping);
    } catch (error) {
      if (error instanceof MirrorConfigError) {
        printError(`mirror ${quoteIfNeeded(prefixArg)}: ${error.message}`);
        return 1;
      }
      const isTargetError = error instanceof ClientError && error.address === target.address;
      if (!isTargetError || error.address === context.client.address) throw error;
      // The usual advice is about --address and --user, which are for the other cluster.
      const advice = error.code === 'UNAUTHENTICATED' ? '; the user there is --to-user' : '';
      printError(`mirror ${quoteIfNeeded(prefixArg)}: --to ${target.address}: ${error.message}${advice}`);
      return exitStatus(error.code);
    } finally {
      await target.close();
    }
  },
});

async function runMirror(
  invocation: Invocation,
  context: CommandContext,
  target: Client,
  mapping: PrefixMapping,
): Promise<number> {
  const { client: source } = context;
  const name = `mirror ${quoteIfNeeded(mapping.from)}`;
  const printEvent = async (
    event: 'continues' | 'compared' | 'progress',
    report: Readonly<Record<string, unknown>>,
    message: string,
  ) => {
    if (invocation.flags.json)
      await print(JSON.stringify({ time: new Date().toISOString(), event, ...report }));
    else if (!invocation.flags.quiet) await print(`${new Date().toISOString()} ${message}`);
  };
  const runner = new Mirror({
    source,
    target,
    prefix: mapping,
    overwrites: invocation.flags.overwrite === true,
    events: {
      onWaiting: leaderName =>
        printError(`${name}: ${leaderName} makes this copy; this mirror waits for its turn`),
      onResumed: rev => void printEvent('continues', { rev }, `continues after revision ${rev}`),
      onResynced: changes => {
        const { written, removed } = changes;
        const message = `${describeComparison(changes)}, ${written} written, ${removed} removed`;
        void printEvent('compared', { ...changes, rev: runner.progress.rev }, message);
      },
      onRetry: error => printError(`${name}: ${error.message}; the mirror tries again`),
    },
  });
  let lastReported = '';
  const report = async () => {
    if (!runner.isActive) return;
    const { rev, written, removed } = runner.progress;
    const lag = await countChangesSince(source, mapping, { rev }).catch(() => null);
    const state = JSON.stringify([written, removed, lag]);
    if (state === lastReported) return;
    lastReported = state;
    const message = `revision ${rev}, ${formatCount(written, 'key')} written, ${removed} removed, ${describeLag(lag)}`;
    await printEvent('progress', { rev, written, removed, behind: lag ?? null }, message);
  };
  const timer = setInterval(() => void report(), REPORT_INTERVAL_MS);
  try {
    await runUntilStopped(context, stopSignal => runner.run(stopSignal));
    return 0;
  } finally {
    clearInterval(timer);
  }
}

function describeComparison({ keys, leased }: { readonly keys: number; readonly leased: number }): string {
  const leasedNote = leased === 0 ? '' : ` (${leased} with a lease left out)`;
  return `${formatCount(keys, 'key')} compared${leasedNote}`;
}

/** `behind`: see `countChangesSince`. Null if the cluster that is copied does not answer. */
function describeLag(lag: number | null | undefined): string {
  if (lag === null) return 'and the cluster that is copied does not answer';
  if (lag === undefined) return 'too far behind to count';
  return lag === 0 ? 'up to date' : `${formatCount(lag, 'change')} behind`;
}

async function printStatus(
  invocation: Invocation,
  { client: source }: CommandContext,
  target: Client,
  mapping: PrefixMapping,
): Promise<number> {
  const [{ position }, leader, { cluster, origin }] = await Promise.all([
    readPosition(target, mapping),
    target.namespace(mapping.statePrefix).leader('mirror'),
    source.status(),
  ]);
  if (position === undefined)
    return reportNoResult(
      invocation,
      `mirror: no mirror has copied to ${quoteIfNeeded(mapping.to)} at ${target.address}`,
    );
  const isSameSource = position.cluster === cluster && position.origin === origin && !position.comparing;
  const lag = isSameSource ? await countChangesSince(source, mapping, position) : undefined;
  const { rev, at: updatedAt } = position;
  if (invocation.flags.json)
    await print(JSON.stringify({ rev, at: updatedAt, behind: lag ?? null, mirror: leader?.value ?? null }));
  else {
    const runnerNote = leader === null ? 'no mirror is running' : `copied by ${leader.value}`;
    await print(
      `${quoteIfNeeded(mapping.to)}: ${describeLag(lag)}, at revision ${rev} since ${updatedAt}, ${runnerNote}`,
    );
  }
  return 0;
}

async function printDifferences(
  invocation: Invocation,
  { client: source }: CommandContext,
  target: Client,
  mapping: PrefixMapping,
): Promise<number> {
  const { different, ...compared } = await compareWithSource(source, target, mapping);
  if (invocation.flags.json)
    await print(JSON.stringify({ equal: different.length === 0, ...compared, different }));
  else if (!invocation.flags.quiet) {
    for (const { key, state } of different) await print(`${state}\t${quoteIfNeeded(key)}`);
    if (different.length === 0) await print(`${describeComparison(compared)}: equal`);
  }
  return different.length === 0 ? 0 : 1;
}

/** The client for the cluster with the copy. It never uses the user or the certificates of the other cluster. */
async function connectToTarget({ flags }: Invocation): Promise<Client> {
  const setting = (name: string) => {
    const value = flags[name] ?? process.env[`RAFTLINE_${name.toUpperCase().replaceAll('-', '_')}`];
    return value === undefined || value === '' ? undefined : String(value);
  };
  const address = flags.to ?? process.env.RAFTLINE_TO_ADDRESS;
  if (!address) throw new UsageError('mirror: --to is missing: name the nodes of the other cluster');
  const readSettingFile = (name: string) => {
    const path = setting(name);
    try {
      return path === undefined ? undefined : readFileSync(path);
    } catch (error) {
      if (!isSystemError(error)) throw error;
      throw new UsageError(`mirror: --${name}: ${describeSystemError(error, path ?? '')}`);
    }
  };
  const [ca, cert, key] = [
    readSettingFile('to-tls-ca'),
    readSettingFile('to-tls-cert'),
    readSettingFile('to-tls-key'),
  ];
  const isEncrypted = /^\s*\w+s:\/\//i.test(String(address)) || ca !== undefined || cert !== undefined;
  try {
    const user =
      setting('to-user') ??
      String(address).split(ADDRESS_SEPARATORS).map(parseAddressUser).find(Boolean) ??
      '';
    const options: ClientOptions = {
      user,
      ...(user !== '' && { password: await passwordFor(user) }),
      tls: isEncrypted && { ...(ca && { ca }), ...(cert && { cert }), ...(key && { key }) },
      failFast: true,
      ...(typeof flags.timeout === 'number' && { timeout: flags.timeout }),
    };
    return connect(String(address), options);
  } catch (error) {
    if (error instanceof RaftlineError) throw new UsageError(`mirror: --to: ${error.message}`);
    throw error;
  }
}

async function passwordFor(user: string): Promise<string> {
  const { RAFTLINE_TO_PASSWORD: password, RAFTLINE_TO_PASSWORD_FILE: readSettingFile } = process.env;
  if (password) return password;
  if (readSettingFile) return readPasswordFile(readSettingFile);
  if (process.stdin.isTTY) return promptSecret(`Password for ${quoteIfNeeded(user)} in the other cluster: `);
  throw new UsageError(
    `mirror: the password of ${quoteIfNeeded(user)} is missing: set RAFTLINE_TO_PASSWORD or RAFTLINE_TO_PASSWORD_FILE`,
  );
}
