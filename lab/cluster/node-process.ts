import { type ChildProcess, type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { Writable } from 'node:stream';
import split2 from 'split2';
import { setPromptedPassword } from '../../client/connection/login.ts';
import { openSocket, resolveTls } from '../../client/connection/tls.ts';
import type { ListeningReport, NodeReport, ReportRequest } from '../../server/ports/parent-messages.ts';
import { type NodeAddress, parseAddress } from '../../src/wire/address.ts';
import { PACKAGE } from '../../src/wire/version.ts';
import { describeExit, type Exit, type LabNode, NoReplyError } from './commands.ts';
import { LineConnection } from './line-connection.ts';

/** A node loads its whole store before it listens, and the machine may be busy. */
const START_TIMEOUT_MS = 120_000;
/** After this, SIGTERM is followed by SIGKILL. */
const STOP_TIMEOUT_MS = 12_000;
const STDERR_TAIL_LINES = 20;
const POLL_TIMEOUT_MS = 500;

/** The path of the installed `raftline` executable. */
export const PROGRAM = join(PACKAGE.directory, 'dist', 'raftline.cjs');

/** `stopped` and `killed`: by the lab. `ended`: the process exited by itself, or was killed from outside. */
export type ProcessState = 'starting' | 'running' | 'paused' | 'stopping' | 'stopped' | 'killed' | 'ended';

/** A node exited before it listened. Status 3 means that its address is in use. */
export class StartFailure extends Error {
  readonly exit: Exit | undefined;

  constructor(id: string, exit: Exit | undefined, stderr: readonly string[]) {
    const reason =
      exit === undefined
        ? `did not listen within ${START_TIMEOUT_MS / 1_000} s`
        : `${describeExit(exit)} before it listened`;
    super([`${id} ${reason}`, ...stderr].join('\n  '));
    this.name = 'StartFailure';
    this.exit = exit;
  }
}

export interface ProcessOptions {
  /** The executable that the node runs; by default this package's `raftline`. */
  readonly program?: string;
  readonly flags: readonly string[];
  /** Flags for Node.js itself. */
  readonly nodeFlags?: readonly string[];
  /** Called when the node exits by itself. */
  readonly onEnd?: (node: NodeProcess) => void;
  /** Called with each line that the node writes to standard error. */
  readonly onLine?: (node: NodeProcess, line: string) => void;
  /** Called with each line that the node writes to standard output. */
  readonly onOutput?: (node: NodeProcess, line: string) => void;
  /** Receives the node's reports, once `configureReporting` has requested them. */
  readonly onReport?: (node: NodeProcess, report: NodeReport) => void;
}

/** A node in its own process. It can be stopped and started again, with the same address and flags. */
export class NodeProcess implements LabNode {
  readonly id: string;
  readonly address: string;
  /** The program for the next start. Set it to another version to upgrade the node. */
  program: string;
  readonly #options: ProcessOptions;
  #child: ChildProcess | undefined;
  #closed: Promise<unknown> = Promise.resolve();
  #state: ProcessState = 'stopped';
  #exit: Exit | undefined;
  #stderr: string[] = [];
  #resumeGuard: ChildProcess | undefined;
  #reportSettings: ReportRequest | undefined;
  etcdAddress: string | undefined;
  httpAddress: string | undefined;

  constructor({ id, address }: NodeAddress, options: ProcessOptions) {
    this.id = id;
    this.address = address;
    this.program = options.program ?? PROGRAM;
    this.#options = options;
  }

  get state(): ProcessState {
    return this.#state;
  }

  /** The process id; undefined while the node does not run. */
  get pid(): number | undefined {
    return this.#isAlive ? this.#child?.pid : undefined;
  }

  /** How the last process ended; undefined while the node runs. */
  get exit(): Exit | undefined {
    return this.#exit;
  }

  /** The last lines of the node's standard error. */
  get stderr(): readonly string[] {
    return this.#stderr;
  }

  get #isAlive(): boolean {
    return this.#child !== undefined && this.#exit === undefined;
  }

  /** Starts the node, and resolves when it listens. Rejects with a `StartFailure` if it exits first. */
  async start(): Promise<void> {
    if (this.#isAlive) throw new Error(`${this.id} is already running`);
    this.#exit = undefined;
    this.#stderr = [];
    this.#state = 'starting';
    // Detached, so that Ctrl-C in a terminal reaches only the lab, which then stops the nodes in order.
    const { nodeFlags = [], onReport } = this.#options;
    const pausesItself = process.platform === 'win32';
    const program = [...nodeFlags, ...(pausesItself ? SELF_PAUSE_FLAGS : []), this.program];
    const child = spawn(process.execPath, [...program, ...this.argumentsOfProgram()], {
      detached: true,
      windowsHide: true,
      env: environmentOfNode(),
      stdio: ['pipe', 'pipe', 'pipe', 'ipc', ...(pausesItself ? ['pipe' as const] : [])],
    }) as ChildProcessWithoutNullStreams;
    this.#child = child;
    child.on('message', (report: NodeReport | ListeningReport) => {
      if (report.raftline === 'report') onReport?.(this, report);
    });
    child.on('error', error => this.#stderr.push(error.message));
    for (const pipe of [child.stdin, child.stdio[PAUSE_PIPE_FD]]) pipe?.on('error', () => {});
    child.stderr.pipe(split2()).on('data', (line: string) => this.#onStderrLine(line));
    this.#closed = once(child, 'close');
    child.on('close', (status, signal) => this.#onExit({ status, signal }));
    await this.#waitUntilListening(child);
  }

  protected argumentsOfProgram(): readonly string[] {
    return ['serve', '--id', this.id, '--listen', this.address, ...this.#options.flags, '--stop-with-stdin'];
  }

  /** The report that a line of standard output stands for, for a program that sends none. */
  protected parseBanner(_line: string): ListeningReport | undefined {
    return undefined;
  }

  /** Called when the process has begun to listen, and when it has exited. */
  protected onUpOrDown(): void {}

  /** Sends a message over the IPC channel. A node that is exiting may miss it. */
  protected send(message: object): void {
    if (this.#child?.connected) this.#child.send(message, () => {});
  }

  async #waitUntilListening(child: ChildProcessWithoutNullStreams): Promise<void> {
    let hasTimedOut = false;
    const timer = setTimeout(() => {
      hasTimedOut = true;
      child.kill('SIGKILL');
    }, START_TIMEOUT_MS);
    const listening = await new Promise<ListeningReport | undefined>(resolve => {
      const onReport = (report: NodeReport | ListeningReport | undefined) => {
        if (report?.raftline === 'listening') resolve(report);
      };
      child.on('message', onReport).on('close', () => resolve(undefined));
      child.stdout.pipe(split2()).on('data', (line: string) => {
        this.#options.onOutput?.(this, line);
        onReport(this.parseBanner(line));
      });
    });
    clearTimeout(timer);
    if (listening === undefined)
      throw new StartFailure(this.id, hasTimedOut ? undefined : this.#exit, this.#stderr);
    this.etcdAddress = listening.etcdAddress;
    this.httpAddress = listening.httpAddress;
    if (this.#state === 'starting') this.#state = 'running';
    if (this.#reportSettings !== undefined) this.configureReporting(this.#reportSettings);
    this.onUpOrDown();
  }

  /** Configures the node's state reports, now and after each restart. Requires `onReport`. */
  configureReporting(settings: ReportRequest): void {
    this.#reportSettings = settings;
    this.send(settings);
  }

  #onStderrLine(line: string): void {
    this.#stderr.push(line);
    if (this.#stderr.length > STDERR_TAIL_LINES) this.#stderr.shift();
    this.#options.onLine?.(this, line);
  }

  #onExit(exit: Exit): void {
    const previousState = this.#state;
    this.#exit = exit;
    this.#stopResumeGuard();
    if (previousState === 'stopping') this.#state = 'stopped';
    else if (previousState !== 'killed') this.#state = 'ended';
    this.onUpOrDown();
    if (previousState === 'running' || previousState === 'paused') this.#options.onEnd?.(this);
  }

  /** Sends SIGKILL, and resolves when the process has exited. */
  async kill(): Promise<void> {
    if (!this.#isAlive) throw this.#notRunningError();
    this.#state = 'killed';
    this.#child?.kill('SIGKILL');
    await this.#closed;
  }

  /**
   * Sends SIGTERM, then SIGKILL after a timeout, and resolves when the process has exited. On Windows SIGTERM would kill
   * it at once, so its standard input is closed instead.
   */
  async stop(): Promise<void> {
    if (!this.#isAlive) return;
    this.#state = 'stopping';
    if (process.platform === 'win32') {
      this.#wakeProcess();
      this.#child?.stdin?.end();
    } else for (const signal of ['SIGTERM', 'SIGCONT'] as const) this.#child?.kill(signal);
    const timer = setTimeout(() => this.#child?.kill('SIGKILL'), STOP_TIMEOUT_MS);
    await this.#closed;
    clearTimeout(timer);
  }

  /** Stops the node if it runs, and starts it again. */
  async restart(): Promise<void> {
    await this.stop();
    await this.start();
  }

  /** Pauses the process with SIGSTOP, or lets it pause itself on Windows. Its connections stay open. */
  pause(): void {
    const pid = this.pid;
    if (this.#state !== 'running' || pid === undefined) throw this.#notRunningError();
    this.#state = 'paused';
    if (process.platform === 'win32') {
      this.#child?.send('pause', () => {});
      return;
    }
    this.#resumeGuard = spawnResumeGuard(pid);
    process.kill(pid, 'SIGSTOP');
  }

  /** Continues a paused process with SIGCONT. */
  resume(): void {
    if (this.#state !== 'paused') throw new Error(`${this.id} is not paused: it is ${this.#state}`);
    this.#state = 'running';
    this.#wakeProcess();
    this.#stopResumeGuard();
  }

  #wakeProcess(): void {
    const pipe = this.#child?.stdio[PAUSE_PIPE_FD] as Writable | null | undefined;
    if (pipe) pipe.write('\n');
    else this.#child?.kill('SIGCONT');
  }

  async request(line: string, timeout: number): Promise<string> {
    const reply = await requestOnce(this.address, line, timeout);
    if (isLogin(line) && JSON.parse(reply).ok) rememberLogin(line);
    return reply;
  }

  #stopResumeGuard(): void {
    this.#resumeGuard?.kill('SIGKILL');
    this.#resumeGuard = undefined;
  }

  #notRunningError(): Error {
    return new Error(`${this.id} is not running: it is ${this.#state}`);
  }
}

/** A node reads from this pipe while it is paused on Windows. */
const PAUSE_PIPE_FD = 4;

/**
 * Windows has no SIGSTOP. There a node pauses itself on request, with a blocking read from a pipe. It resumes when the
 * parent writes a byte or exits.
 */
const SELF_PAUSE_FLAGS = [
  '--import',
  `data:text/javascript,${encodeURIComponent(`
    import { readSync } from 'node:fs';
    process.on('message', message => {
      if (message !== 'pause') return;
      try {
        readSync(${PAUSE_PIPE_FD}, Buffer.alloc(1));
      } catch {} // the end of a pipe can be an error on Windows
    });
    process.channel.unref(); // the IPC channel must not keep the process alive
  `)}`,
];

/** This process's environment without the `serve` settings, since the nodes cannot share values such as an HTTP port. */
function environmentOfNode(): NodeJS.ProcessEnv {
  const isSetting = (name: string) => name.startsWith('RAFTLINE_') && name !== 'RAFTLINE_TRANSPORT';
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !isSetting(name)));
}

/**
 * Starts a guard process that resumes a paused node when this process exits, so that the node is not paused forever. The
 * resumed node sees that its standard input is closed, and stops.
 */
function spawnResumeGuard(pid: number): ChildProcess {
  const script = 'read -r _; kill -CONT "$1"';
  return spawn('/bin/sh', ['-c', script, 'sh', String(pid)], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
}

/** The `auth` request with which each new connection begins. */
let loginLine: string | undefined;

/** After a user logs in at the prompt, all requests of the lab use that login. */
function rememberLogin(line: string): void {
  const { user, password } = JSON.parse(line);
  loginLine = line;
  process.env.RAFTLINE_USER = user;
  setPromptedPassword(password);
}

/** Sends one line over a new connection, and resolves with the reply line. */
export async function requestOnce(address: string, line: string, timeout: number): Promise<string> {
  const lines = loginLine === undefined || isLogin(line) ? [line] : [loginLine, line];
  const connection = new LineConnection(
    openSocket(parseAddress(address), resolveTls(undefined, false), () => {}),
  );
  connection.send(...lines);
  const reply = (await Promise.all(lines.map(() => connection.nextLine(timeout)))).at(-1);
  const { error, isClosed } = connection;
  void connection.close();
  if (reply !== undefined) return reply;
  if (error?.code === 'ECONNREFUSED') throw new NoReplyError('connection refused', true);
  const reason = isClosed ? 'connection closed without a reply' : `no reply within ${timeout} ms`;
  throw new NoReplyError(error?.message ?? reason, false);
}

/** A node's reply to a request that it answers by itself; undefined if it does not respond soon. */
export function fetchReply<Reply>({ address }: NodeAddress, request: object): Promise<Reply | undefined> {
  // The id tells the lab's own requests from the user's in a small server's debug output.
  return requestOnce(address, JSON.stringify({ id: 'lab', ...request }), POLL_TIMEOUT_MS)
    .then(JSON.parse)
    .catch(() => undefined);
}

function isLogin(line: string): boolean {
  return /"op"\s*:\s*"auth"/.test(line);
}
