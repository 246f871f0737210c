import { spawn } from 'node:child_process';
import { rmSync } from 'node:fs';
import { resolve as resolvePath, sep } from 'node:path';
import { isatty } from 'node:tty';
import { format } from 'node:util';
import { DataDirectoryError, DELETED_FILES_REASON } from '../../../server/disk/disk-errors.ts';
import { shrinkBufferPool } from '../../../server/memory/buffer-pool.ts';
import { disablePretenuring } from '../../../server/memory/heap.ts';
import { HeapTooSmallError } from '../../../server/memory/heap-too-small.ts';
import type { MemberState, NodeOptions, RunningNode } from '../../../server/node/options.ts';
import { lostDataMessage } from '../../../server/peers/handshake.ts';
import { emitEvent, type NodeEvent } from '../../../server/ports/events.ts';
import type { Stage } from '../../../server/stages/stages.ts';
import { OutdatedVersionError } from '../../../server/state/command-levels.ts';
import { describeSystemError, isSystemError } from '../../../src/files/system-errors.ts';
import {
  CommittedEntryConflictError,
  LostEntriesError,
  StateDivergedError,
  TwoLeadersError,
} from '../../../src/raft/safety-errors.ts';
import { formatAddress, isLoopback } from '../../../src/wire/address.ts';
import { RaftlineError } from '../../../src/wire/errors.ts';
import { OPS } from '../../../src/wire/ops.ts';
import { defineCommand } from '../../program/command-spec.ts';
import { endWithNpm } from '../../program/npm.ts';
import { formatCount, ignoreWriteErrors, printError } from '../../program/output.ts';
import { NodeLog } from './node-log.ts';
import { sendToParent, serveParentObserver } from './parent-observer.ts';
import { insecureWarning } from './security-options.ts';
import {
  type ClusterBootstrap,
  readClusterBootstrap,
  readLogFormat,
  readOptions,
  readStage,
  SERVE_FLAGS,
} from './serve-options.ts';
import { withSettings } from './settings.ts';

/** The process exits after this time even if the shutdown has not finished. */
const SHUTDOWN_TIMEOUT_MS = 10_000;
const STOP_DURING_START_TIMEOUT_MS = 2_000;
/** npm may forward a signal that this process has already received. */
const DUPLICATE_SIGNAL_WINDOW_MS = 1_000;

/** `raftline serve`: runs one node in this process until it has to stop. */
export const serve = defineCommand({
  name: 'serve',
  about: 'runs one node',
  usage: 'serve [--data DIR] [--id ID] [--nodes LIST | --join A] [OPTIONS]',
  details: `The examples start a node for tests, a member of a new cluster, and a node that joins a cluster.
SIGTERM or Ctrl-C shuts a node down gracefully.

An option can also come from the --config file, or from a variable such as RAFTLINE_ELECTION_TIMEOUT for
--election-timeout.`,
  examples: [
    'raftline serve --temporary',
    `raftline serve --data ./n1 --id n1 --secret-file ./secret \\
  --nodes n1=10.0.0.1:7001,n2=10.0.0.2:7001,n3=10.0.0.3:7001`,
    `raftline serve --data ./n4 --id n4 --secret-file ./secret \\
  --listen 10.0.0.4:7001 --join 10.0.0.1:7001`,
  ],
  flags: SERVE_FLAGS,
  hasSettings: true,
  arity: [0, 0],
  run: async commandLine => {
    const invocation = withSettings(serve, commandLine);
    // Keep running if the reader closes the pipe.
    ignoreWriteErrors(process.stdout, process.stderr);
    let log: NodeLog | undefined;
    try {
      const stage = readStage(invocation);
      const options = readOptions(invocation, stage);
      if (invocation.flags.temporary) removeOnExit(options.data);
      log = new NodeLog(options.id, readLogFormat(invocation));
      for (const message of invocation.notices) log.write({ event: 'attention', level: 'warn', message });
      try {
        const bootstrap = await readClusterBootstrap(invocation, stage, options);
        await serveUntilStopped(stage, options, log, bootstrap, invocation.flags['stop-with-stdin'] === true);
      } finally {
        // An open pipe would keep this process alive.
        process.stdin.destroy();
      }
      return 0;
    } catch (error) {
      const failure = toStartupFailure(error);
      if (failure === undefined) throw error;
      const message = `serve: ${failure.message}`;
      if (log?.isJson) log.write({ event: 'not-started', level: 'error', message });
      else printError(message);
      return failure.status;
    } finally {
      log?.close();
    }
  },
});

/**
 * Removes a directory when this process exits, unless it is killed by SIGKILL. On Windows, the directory remains if the
 * node could not close its files.
 */
function removeOnExit(directory: string | undefined): void {
  if (directory === undefined) return;
  process.on('exit', () => {
    try {
      rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
    } catch (error) {
      if (process.platform !== 'win32') throw error;
    }
  });
}

interface StartupFailure {
  readonly message: string;
  readonly status: number;
}

/** The message and exit status for an expected startup error; undefined if the error is a bug. */
function toStartupFailure(error: unknown): StartupFailure | undefined {
  if (error instanceof RaftlineError) return { message: error.message, status: 2 };
  if (error instanceof DataDirectoryError || error instanceof HeapTooSmallError)
    return { message: error.message, status: 1 };
  return listenFailure(error);
}

function listenFailure(error: unknown): StartupFailure | undefined {
  const { syscall, code, address, port, hostname } = error as NodeJS.ErrnoException & {
    address?: string;
    port?: number;
    hostname?: string;
  };
  const isLookup = syscall === 'getaddrinfo';
  if (syscall !== 'listen' && syscall !== 'bind' && !isLookup) return undefined;
  const endpoint = address === undefined ? hostname : formatAddress({ host: address, port: port ?? 0 });
  if (code === 'EADDRINUSE')
    return {
      message: `${endpoint} is in use: stop what listens there, or choose another address`,
      status: 3,
    };
  if (code === 'EACCES') {
    const reason =
      process.platform === 'win32'
        ? 'Windows or another program has reserved this port: choose another (netsh interface ipv4 show excludedportrange protocol=tcp lists some)'
        : 'ports below 1024 need privileges';
    return { message: `${endpoint} is not allowed: ${reason}`, status: 2 };
  }
  if (isLookup || code === 'EADDRNOTAVAIL') {
    return { message: `cannot listen: ${endpoint} is not an address of this machine (${code})`, status: 2 };
  }
  return { message: `cannot listen: ${(error as Error).message}`, status: 3 };
}

async function serveUntilStopped(
  stage: Stage,
  options: NodeOptions,
  log: NodeLog,
  bootstrap: ClusterBootstrap | undefined,
  stopWithStdin: boolean,
): Promise<void> {
  const { id } = options;
  const logEvent = (event: string, level: NodeEvent['level'], text: string) =>
    log.write({ event, level, message: `${id} ${text}` });
  const forceExit = (text: string): never => {
    logEvent('cut-short', 'error', text);
    process.exit(1);
  };
  process.on('uncaughtException', error => {
    const isKnownFatal = [
      CommittedEntryConflictError,
      StateDivergedError,
      HeapTooSmallError,
      LostEntriesError,
      OutdatedVersionError,
      TwoLeadersError,
    ].some(type => error instanceof type);
    if (isKnownFatal) log.write({ event: 'fatal', level: 'error', message: error.message });
    else if (isSystemError(error) && error.code === 'EIO')
      logEvent('fatal', 'error', `is stopping: ${describeSystemError(error, options.data ?? 'a file')}`);
    else if (isMissingFileIn(options.data, error))
      logEvent('fatal', 'error', `is stopping, because ${DELETED_FILES_REASON} (${error.message})`);
    else logEvent('fatal', 'error', `is stopping because of an internal error: ${format(error)}`);
    process.exit(1);
  });
  // Install the signal handlers now, so that a signal during startup is not lost.
  const stopRequested = waitForStopRequest(stopWithStdin);
  let isStarting = true;
  void stopRequested.then(() => {
    const exitIfStillStarting = () => {
      if (isStarting) forceExit('was stopped during startup');
    };
    setTimeout(exitIfStillStarting, STOP_DURING_START_TIMEOUT_MS).unref();
  });
  const { start } = await stage.load();
  // This changes V8 flags, which invalidates Node's built-in code cache, so do it only after loading the modules.
  disablePretenuring();
  shrinkBufferPool();
  const node: RunningNode = await start(options);
  isStarting = false;
  if (node.inspector !== undefined) serveParentObserver(node.inspector);
  const size = options.nodes?.length ?? (stage.hasPeers ? undefined : 1);
  const nodes = size === undefined ? '' : `, ${formatCount(size, 'node')}`;
  const { address, grpcAddress, httpAddress, etcdAddress } = node;
  const extraListeners = [
    grpcAddress && `, for gRPC on ${grpcAddress}`,
    httpAddress && `, for HTTP on ${httpAddress}`,
    etcdAddress && `, for clients of etcd on ${etcdAddress}`,
  ];
  const listenersNote = extraListeners.filter(Boolean).join('');
  const banner = `${id} listens on ${address} (stage ${stage.number}${nodes})${listenersNote}`;
  log.announce('listening', banner, { address, grpcAddress, httpAddress, etcdAddress });
  sendToParent({ raftline: 'listening', httpAddress, etcdAddress });
  notifySupervisor();
  const { security } = options;
  if (security?.isInsecure && !isLoopback(options.listen.host)) {
    const message = `${options.id} ${insecureWarning(node.address, stage.hasPeers, security)}`;
    emitEvent({ event: 'insecure', level: 'warn', node: options.id, message });
  }
  const shutdownController = new AbortController();
  const bootstrapping = manageMembership(node, {
    stage,
    options,
    bootstrap,
    log,
    signal: shutdownController.signal,
  });
  // If the cluster rejects the node permanently, exit as for an invalid option.
  const rejection = await Promise.race([stopRequested, bootstrapping.then(() => stopRequested)]).then(
    reason => logEvent('stopping', 'info', `is shutting down: ${reason}`),
    (error: unknown) => error,
  );
  shutdownController.abort();
  const seconds = SHUTDOWN_TIMEOUT_MS / 1_000;
  const giveUp = () => forceExit(`did not shut down within ${seconds} s; exiting`);
  // This timer keeps the process alive while the node closes. The node's timers do not, nor does a half-closed socket.
  const timer = setTimeout(giveUp, SHUTDOWN_TIMEOUT_MS);
  await Promise.all([node.close(), bootstrapping.catch(() => {})]).finally(() => timer.unref());
  if (rejection !== undefined) throw rejection;
}

function isMissingFileIn(directory: string | undefined, { code, path }: NodeJS.ErrnoException): boolean {
  if (code !== 'ENOENT' || directory === undefined || path === undefined) return false;
  return resolvePath(path).startsWith(resolvePath(directory) + sep);
}

interface MembershipOptions {
  readonly stage: Stage;
  readonly options: NodeOptions;
  readonly bootstrap: ClusterBootstrap | undefined;
  readonly log: Pick<NodeLog, 'announce'>;
  readonly signal: AbortSignal;
}

/** Bootstraps or joins a cluster as the flags say, logs membership changes, and rejoins. Settles with `bootstrap`. */
export async function manageMembership(
  node: RunningNode,
  { stage, options, bootstrap, log, signal }: MembershipOptions,
): Promise<void> {
  const { id, nodes = [], security, peerProxy: proxy } = options;
  let previousState = 'member' as MemberState;
  const logJoining = (text: string) => log.announce('joining', `${id} ${text}`);
  node.onMemberState?.(state => {
    // A node that bootstraps or joins passes through `waiting` and `member`, and that code logs its own progress.
    // Nothing else reports that a removed node is a member again.
    const isJoinStep =
      (bootstrap ?? options.nodes) !== undefined && (state === 'waiting' || state === 'member');
    if (state !== previousState && (!isJoinStep || previousState === 'removed'))
      log.announce(state, describeMemberState(state, stage, options));
    previousState = state;
    const self = nodes.find(entry => entry.id === id);
    if (state !== 'released' || self === undefined) return;
    const seeds = nodes.filter(entry => entry !== self).map(({ address }) => address);
    void import('./join.ts').then(({ rejoinCluster }) =>
      rejoinCluster({ self, seeds, wantsVote: true, log: logJoining, signal, security, proxy }),
    );
  });
  // A fenced data directory belongs to another cluster, so the node must not join or bootstrap one.
  if (previousState === 'fenced') return;
  await bootstrap?.(
    { id, address: node.address, incarnation: node.frontend?.incarnation },
    logJoining,
    signal,
  );
}

/**
 * Notifies systemd that the node is listening (Type=notify). Node.js has no Unix datagram sockets, so this runs
 * `systemd-notify`.
 */
function notifySupervisor(): void {
  if (!process.env.NOTIFY_SOCKET) return;
  const warnFailure = (reason: string) =>
    emitEvent({
      event: 'attention',
      level: 'warn',
      message: `failed to notify systemd of readiness: ${reason}`,
    });
  const child = spawn('systemd-notify', ['--ready'], { stdio: 'ignore' });
  child.on('error', error => warnFailure(error.message));
  child.on('exit', status => status !== 0 && warnFailure(`systemd-notify exited with status ${status}`));
}

function describeMemberState(state: MemberState, { number }: Stage, { id, nodes }: NodeOptions): string {
  const canBeAdded = number >= OPS['add-learner'].stage;
  switch (state) {
    case 'waiting':
      return `${id} waits for a cluster: ${canBeAdded ? 'add it to one (raftline add-learner), or ' : ''}create one (raftline init)`;
    case 'lost':
      return lostDataMessage(id, nodes?.length === 1);
    case 'fenced':
      return `${id} serves no requests, since it is a member of another cluster: raftline status says what to do`;
    case 'released':
      return `${id} was removed from its cluster after it had lost its data, and is rejoining`;
    case 'member':
      return `${id} is a member of a cluster now`;
    case 'removed':
      return `${id} was removed from its cluster, and serves no requests: stop it, or add it again with add-learner`;
  }
}

/**
 * Resolves with the reason when the node has to stop: at the first signal, when the npm that started this process has
 * ended, or at the end of standard input if `stopWithStdin` is set. A second signal ends the process at once. SIGHUP
 * is ignored, because tools send it to request a reload; it stops the node only when its terminal was closed.
 */
function waitForStopRequest(stopWithStdin: boolean): Promise<string> {
  return new Promise(resolve => {
    let requestedAt: number | undefined;
    const requestStop = (reason: string) => {
      requestedAt ??= performance.now();
      resolve(reason);
    };
    const isRunByNpm = endWithNpm(() => requestStop('npm has exited'));
    for (const [signal, status] of [
      ['SIGTERM', 143],
      ['SIGINT', 130],
      ['SIGBREAK', 149], // Ctrl-Break, which programs on Windows can also send
    ] as const) {
      process.on(signal, () => {
        const isSecondSignal =
          requestedAt !== undefined &&
          !(isRunByNpm && performance.now() - requestedAt < DUPLICATE_SIGNAL_WINDOW_MS);
        if (isSecondSignal) process.exit(status);
        requestStop(`received ${signal}`);
      });
    }
    const hasTerminal = isatty(0);
    process.on('SIGHUP', () => {
      // Windows sends SIGHUP only when the console window is closed, and kills the process a few seconds later.
      if (process.platform === 'win32' || (hasTerminal && !isatty(0))) requestStop('its terminal was closed');
    });
    const onStdinEnd = () => requestStop('its standard input was closed');
    if (stopWithStdin)
      process.stdin.on('end', onStdinEnd).on('error', onStdinEnd).on('close', onStdinEnd).resume();
  });
}
