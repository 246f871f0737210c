import { spawn } from 'node:child_process';
import { rmSync } from 'node:fs';
import { isatty } from 'node:tty';
import { format } from 'node:util';
import { DataError } from '../../src/disk/disk-errors.ts';
import { Outdated } from '../../src/state/command-levels.ts';
import type { MemberState, NodeOptions, RunningNode } from '../../src/node/options.ts';
import { lostData, soleFounderHint } from '../../src/peers/handshake.ts';
import { type NodeEvent, tell } from '../../src/ports/events.ts';
import { Contradiction, Diverged, LostEntries, TwoLeaders } from '../../src/raft/contradictions.ts';
import { forbidPretenuring } from '../../src/net/heap.ts';
import { formatAddress, isLoopback } from '../../src/wire/address.ts';
import { isSystemError, RaftlineError, systemWords } from '../../src/wire/errors.ts';
import { OPS } from '../../src/wire/ops.ts';
import { FIRST_STAGE_WITH_DATA, type Stage } from '../../stages/stages.ts';
import { endWithNpm } from '../program/npm.ts';
import { complain, count } from '../program/output.ts';
import type { Verb } from '../program/verb.ts';
import { NodeLog } from './node-log.ts';
import { answerOnlooker } from './onlooker.ts';
import { insecureWords } from './security-options.ts';
import {
  type EnterCluster,
  readEnterCluster,
  readLogFormat,
  readOptions,
  readStage,
  SERVE_FLAGS,
} from './serve-options.ts';
import { withSettings } from './settings.ts';

/** Milliseconds that a shutdown may take before the process ends anyway, also if the node is still starting. */
const SHUTDOWN_TIMEOUT = 10_000;
const START_TIMEOUT = 2_000;
/** Milliseconds after a signal in which npm may send the same signal again. */
const ECHO = 1_000;

/** `raftline serve`: runs one node in this process until it has to stop. */
export const serve: Verb = {
  name: 'serve',
  about: 'runs one node',
  usage:
    'serve [--id n1] [--listen 127.0.0.1:7001] [--nodes n1=…,n2=… | --join A | --discovery A/TOKEN] [--data DIR]',
  details: `Prints a line when the node listens, and when it waits for a cluster, has lost its data, or was removed. SIGTERM or Ctrl-C
stops the node after it has answered the open requests. A second signal ends it at once. SIGHUP is ignored, except when the
terminal was closed. Stages before ${FIRST_STAGE_WITH_DATA} keep no data on disk. From stage ${OPS.init.stage} on, a node without --nodes
and without data waits for raftline init, or for a cluster that adds it.

With --join the node joins a running cluster, first as a learner, and as a voter when it has all data. With --discovery the
nodes of a new cluster find each other through another cluster. The first --size nodes become voters, and later ones learners.
After a restart both flags have no effect.

Other machines can reach a node only if its peers can prove who they are: by certificates (raftline certs makes them),
or by a secret that all nodes share. --insecure turns this check off.

Each flag can also be an environment variable, such as RAFTLINE_ELECTION_TIMEOUT for --election-timeout, or a line in the
--config file. The command line takes precedence over variables, and variables over the file.

  raftline serve --stage 0
  raftline serve --data ./data --nodes n1=127.0.0.1:7001
  raftline serve --id n4 --listen 10.0.0.4:7001 --join 10.0.0.1:7001 \\
    --data /var/lib/raftline --secret-file ./secret
  raftline serve --id a --listen 10.0.1.1:7001 --discovery 10.0.0.1:7001/orders --size 3 \\
    --data ./a --secret-file ./secret
  raftline serve --id n2 --nodes n1=10.0.0.1:7001,n2=10.0.0.2:7001,n3=10.0.0.3:7001 \\
    --data ./n2 --secret-file ./secret`,
  flags: SERVE_FLAGS,
  hasSettings: true,
  words: [0, 0],
  run: async given => {
    const call = withSettings(serve, given);
    // The reader of the output may close it. The node continues.
    process.stdout.on('error', () => {});
    process.stderr.on('error', () => {});
    let log: NodeLog | undefined;
    try {
      const stage = readStage(call);
      const options = readOptions(call, stage);
      if (call.flags.temporary === true) removeAtEnd(options.data);
      log = new NodeLog(options.id, readLogFormat(call));
      for (const message of call.notices) log.write({ event: 'attention', level: 'warn', message });
      try {
        const enterCluster = await readEnterCluster(call, stage, options);
        await serveUntilTold(stage, options, log, enterCluster, call.flags['stop-with-stdin'] === true);
      } finally {
        // An open pipe would keep this process alive.
        process.stdin.destroy();
      }
      return 0;
    } catch (error) {
      const known = knownFailure(error);
      if (known === undefined) throw error;
      const message = `serve: ${known.message}`;
      if (log?.isJson) log.write({ event: 'not-started', level: 'error', message });
      else complain(message);
      return known.status;
    } finally {
      log?.close();
    }
  },
};

/**
 * Removes a directory when this process ends, for whatever reason except SIGKILL. On Windows, the directory stays if the node
 * could not close its files before.
 */
function removeAtEnd(directory: string | undefined): void {
  if (directory === undefined) return;
  process.on('exit', () => {
    try {
      rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
    } catch (error) {
      if (process.platform !== 'win32') throw error;
    }
  });
}

interface Known {
  readonly message: string;
  readonly status: number;
}

/** The message and the exit status for an expected error at the start; undefined for a bug. */
function knownFailure(error: unknown): Known | undefined {
  if (error instanceof RaftlineError) return { message: error.message, status: 2 };
  if (error instanceof DataError) return { message: error.message, status: 1 };
  return listenFailure(error);
}

function listenFailure(error: unknown): Known | undefined {
  const { syscall, code, address, port, hostname } = error as NodeJS.ErrnoException & {
    address?: string;
    port?: number;
    hostname?: string;
  };
  const isLookup = syscall === 'getaddrinfo';
  if (syscall !== 'listen' && syscall !== 'bind' && !isLookup) return undefined;
  const at = address === undefined ? hostname : formatAddress({ host: address, port: port ?? 0 });
  if (code === 'EADDRINUSE') {
    return {
      message: `${at} is in use: stop what listens there, or choose another address`,
      status: 3,
    };
  }
  if (code === 'EACCES') {
    const why =
      process.platform === 'win32'
        ? 'Windows or another program has reserved this port: choose another (netsh interface ipv4 show excludedportrange protocol=tcp lists some)'
        : 'ports below 1024 need privileges';
    return { message: `${at} is not allowed: ${why}`, status: 2 };
  }
  if (isLookup || code === 'EADDRNOTAVAIL') {
    return { message: `cannot listen: ${at} is not an address of this machine (${code})`, status: 2 };
  }
  return { message: `cannot listen: ${(error as Error).message}`, status: 3 };
}

async function serveUntilTold(
  stage: Stage,
  options: NodeOptions,
  log: NodeLog,
  enterCluster: EnterCluster | undefined,
  stopWithStdin: boolean,
): Promise<void> {
  const { id } = options;
  const write = (event: string, level: NodeEvent['level'], text: string) =>
    log.write({ event, level, message: `${id} ${text}` });
  const cutShort = (text: string): never => {
    write('cut-short', 'error', text);
    process.exit(1);
  };
  process.on('uncaughtException', error => {
    const isExplained = [Contradiction, Diverged, LostEntries, Outdated, TwoLeaders].some(
      type => error instanceof type,
    );
    if (isExplained) log.write({ event: 'fatal', level: 'error', message: error.message });
    else if (isSystemError(error) && error.code === 'EIO')
      write('fatal', 'error', `stops: ${systemWords(error, options.data ?? 'a file')}`);
    else write('fatal', 'error', `stops because of a bug: ${format(error)}`);
    process.exit(1);
  });
  // Listens from here on, so that a signal during the start is not lost.
  const told = untilTold(stopWithStdin);
  let isStarting = true;
  void told.then(() => {
    const still = () => {
      if (isStarting) cutShort('was stopped before it had started');
    };
    setTimeout(still, START_TIMEOUT).unref();
  });
  const { start } = await stage.load();
  // Only after the modules are loaded: the code that is compiled into Node.js expects the flags from its start.
  forbidPretenuring();
  const node: RunningNode = await start(options);
  isStarting = false;
  if (node.inside !== undefined) answerOnlooker(node.inside);
  const size = options.nodes?.length ?? (stage.hasPeers ? undefined : 1);
  const nodes = size === undefined ? '' : `, ${count(size, 'node')}`;
  const others = [
    node.grpcAddress && `, for gRPC on ${node.grpcAddress}`,
    node.httpAddress && `, for HTTP on ${node.httpAddress}`,
    node.etcdAddress && `, for clients of etcd on ${node.etcdAddress}`,
  ];
  const beside = others.filter(Boolean).join('');
  log.say('listening', `listens on ${node.address} (stage ${stage.number}${nodes})${beside}`);
  notifySupervisor();
  const { security } = options;
  if (security?.isInsecure && !isLoopback(options.listen.host)) {
    const message = `${options.id} ${insecureWords(node.address, stage.hasPeers, security)}`;
    tell({ event: 'insecure', level: 'warn', node: options.id, message });
  }
  const leaving = new AbortController();
  const self = { id, address: node.address };
  let before: MemberState = 'member';
  let isFenced = false;
  let rejoining: Promise<void> | undefined;
  node.onMemberState?.(state => {
    // `enterCluster` reports these steps itself, unless the node was removed. So does a node that begins a cluster.
    const isStep = state === 'waiting' || state === 'member';
    const isToldElsewhere = (enterCluster ?? rejoining ?? options.nodes) !== undefined && isStep;
    const isTold = isToldElsewhere && before !== 'removed';
    if (state !== before && !isTold) log.say(state, saying(state, stage, options));
    before = state;
    isFenced = state === 'fenced';
    if (state === 'released')
      rejoining ??= rejoin(options, text => log.say('joining', text), leaving.signal).finally(() => {
        rejoining = undefined;
      });
  });
  // A fenced directory can join no cluster.
  const enter = isFenced ? undefined : enterCluster;
  const entering = enter?.(self, text => log.say('joining', text), leaving.signal) ?? Promise.resolve();
  // If the cluster refuses the node for good, the process ends, as with a wrong flag.
  const refusal = await Promise.race([told, entering.then(() => told)]).then(
    why => write('stopping', 'info', `shuts down: ${why}`),
    (error: unknown) => error,
  );
  leaving.abort();
  const seconds = SHUTDOWN_TIMEOUT / 1_000;
  setTimeout(() => cutShort(`did not shut down within ${seconds} s, and ends`), SHUTDOWN_TIMEOUT).unref();
  await Promise.all([node.close(), entering.catch(() => {}), rejoining]);
  if (refusal !== undefined) throw refusal;
}

/** A node that has lost its data joins its cluster again, after an operator has removed it there. */
async function rejoin(
  { id, nodes = [], security, peerProxy: proxy }: NodeOptions,
  say: (text: string) => void,
  signal: AbortSignal,
): Promise<void> {
  const { rejoinCluster } = await import('../cluster/join.ts');
  const self = nodes.find(node => node.id === id);
  const through = nodes.filter(node => node.id !== id).map(({ address }) => address);
  if (self === undefined) return;
  await rejoinCluster({ self, through, wantsVote: true, say, signal, security, proxy });
}

/**
 * Tells systemd that the node listens (Type=notify). Node.js has no Unix datagram sockets, so this runs a program of
 * systemd.
 */
function notifySupervisor(): void {
  if (!process.env.NOTIFY_SOCKET) return;
  const failed = (why: string) =>
    tell({
      event: 'attention',
      level: 'warn',
      message: `systemd was not told that the node listens: ${why}`,
    });
  const child = spawn('systemd-notify', ['--ready'], { stdio: 'ignore' });
  child.on('error', error => failed(error.message));
  child.on('exit', status => status !== 0 && failed(`systemd-notify ended with status ${status}`));
}

/** The relation of a node to its cluster, as text that follows its name. */
function saying(state: MemberState, { number }: Stage, { id, nodes }: NodeOptions): string {
  const canBeAdded = number >= OPS['add-learner'].stage;
  switch (state) {
    case 'waiting':
      return `waits for a cluster: ${canBeAdded ? 'add it to one (raftline add-learner), or ' : ''}create one (raftline init)`;
    case 'lost':
      return lostData(id).slice(id.length + 1) + (nodes?.length === 1 ? `; ${soleFounderHint(id)}` : '');
    case 'fenced':
      return 'serves no requests, since it is a member of another cluster: raftline status says what to do';
    case 'released':
      return 'was removed from its cluster after it had lost its data: it joins again';
    case 'member':
      return 'is a member of a cluster now';
    case 'removed':
      return 'was removed from its cluster, and serves no requests: stop it, or add it again with add-learner';
  }
}

/**
 * Resolves with the reason when the node has to stop: at the first signal, when the npm that started this process has
 * ended, or at the end of standard input if `stopWithStdin` is set. A second signal ends the process at once. SIGHUP
 * is ignored, because tools send it when files have changed; it stops the node only when its terminal was closed.
 */
function untilTold(stopWithStdin: boolean): Promise<string> {
  return new Promise(resolve => {
    let toldAt: number | undefined;
    const tell = (why: string) => {
      toldAt ??= performance.now();
      resolve(why);
    };
    const hasNpm = endWithNpm(() => tell('npm has ended'));
    for (const [signal, status] of [
      ['SIGTERM', 143],
      ['SIGINT', 130],
      ['SIGBREAK', 149], // Ctrl-Break, which programs on Windows can also send
    ] as const) {
      process.on(signal, () => {
        const isSecond = toldAt !== undefined && !(hasNpm && performance.now() - toldAt < ECHO);
        if (isSecond) process.exit(status);
        tell(`it got ${signal}`);
      });
    }
    const hasTerminal = isatty(0);
    process.on('SIGHUP', () => {
      // Windows sends it only when the console window was closed, and ends the process a few seconds later.
      if (process.platform === 'win32' || (hasTerminal && !isatty(0))) tell('its terminal is gone');
    });
    const ended = () => tell('its standard input has ended');
    if (stopWithStdin) process.stdin.on('end', ended).on('error', ended).on('close', ended).resume();
  });
}
