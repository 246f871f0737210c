import { AsyncLocalStorage } from 'node:async_hooks';
import { type ChildProcess, type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { STANDALONE_COMMANDS } from '../../bin/commands.ts';
import { runProgram } from '../../cli/program/program.ts';
import { PROGRAM } from '../../lab/cluster/node-process.ts';
import { slowdownFactor } from '../../sim/deadline.ts';
import { eventually } from './cluster.ts';

export { PROGRAM };

export interface RunResult {
  readonly status: number | null;
  readonly out: string;
  readonly err: string;
}

export interface RunOptions {
  /** The whole of standard input. */
  readonly input?: string | Buffer;
  readonly env?: Readonly<Record<string, string>>;
  /** How long the process may run on an idle machine before it is killed. */
  readonly timeoutMs?: number;
}

const DEFAULT_RUN_TIMEOUT_MS = 60_000;

/** Starts a `raftline` process. The caller must kill it, or wait for it to exit. */
export function startProgram(
  args: readonly string[],
  env: RunOptions['env'] = {},
  timeoutMs = DEFAULT_RUN_TIMEOUT_MS,
): ChildProcessWithoutNullStreams {
  const { RAFTLINE_ADDRESS: _, ...inheritedEnv } = process.env;
  return spawn(process.execPath, [PROGRAM, ...args], {
    env: { ...inheritedEnv, ...env },
    timeout: Math.ceil(timeoutMs * slowdownFactor()),
  });
}

/** Runs `raftline` until it exits. */
export async function raftline(
  args: readonly string[],
  { input, env, timeoutMs }: RunOptions = {},
): Promise<RunResult> {
  const child = startProgram(args, env, timeoutMs);
  let out = '';
  let err = '';
  child.stdout.setEncoding('utf8').on('data', text => {
    out += text;
  });
  child.stderr.setEncoding('utf8').on('data', text => {
    err += text;
  });
  // A program that needs no input may exit before it reads any.
  child.stdin.on('error', () => {});
  child.stdin.end(input ?? '');
  const [status] = await once(child, 'close');
  return { status, out, err };
}

/** The output of a run in this process. */
const capturedOutput = new AsyncLocalStorage<{ out: string; err: string }>();

/** Collects the output of a run. Other output is printed as usual. */
function capture(stream: NodeJS.WriteStream, name: 'out' | 'err'): void {
  const write = stream.write.bind(stream) as (...args: unknown[]) => boolean;
  stream.write = (...args: unknown[]) => {
    const run = capturedOutput.getStore();
    if (run === undefined) return write(...args);
    run[name] += String(args[0]);
    const done = args.findLast(arg => typeof arg === 'function');
    if (done !== undefined) queueMicrotask(done as () => void);
    return true;
  };
}
let isCaptured = false;

/**
 * Runs `raftline` in this process, which is a hundred times faster, but without standard input, signals or a terminal.
 */
export async function runInProcess(args: readonly string[], env: RunOptions['env'] = {}): Promise<RunResult> {
  if (!isCaptured) {
    isCaptured = true;
    capture(process.stdout, 'out');
    capture(process.stderr, 'err');
  }
  const run = { out: '', err: '' };
  if (activeRuns === 0) savedEnv = { ...process.env };
  activeRuns += 1;
  Object.assign(process.env, env);
  try {
    const status = await capturedOutput.run(run, () => runProgram(args, STANDALONE_COMMANDS));
    return { status, ...run };
  } finally {
    activeRuns -= 1;
    if (activeRuns === 0) {
      restoreEnvironment();
      // While it is enabled, every promise of this process is slower, in later test files too.
      capturedOutput.disable();
    }
  }
}

/** The number of unfinished runs in this process, and the environment to restore after the last one. */
let activeRuns = 0;
let savedEnv: NodeJS.ProcessEnv = {};

function restoreEnvironment(): void {
  for (const name in process.env) if (!Object.hasOwn(savedEnv, name)) delete process.env[name];
  Object.assign(process.env, savedEnv);
}

/** Whether a process is running. A zombie does not count. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
  } catch {
    return false;
  }
  try {
    return !readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') Z ');
  } catch {
    return !existsSync('/proc/self/stat');
  }
}

/** The program in its own process, with its captured output. */
export class Program {
  readonly child: ChildProcess;
  readonly exit: Promise<{ status: number | null; signal: NodeJS.Signals | null }>;
  #output = '';
  #errors = '';
  #readOffset = 0;

  /** With `stdin: 'ignore'`, standard input is empty. `env` extends the environment of this process. */
  constructor(args: readonly string[], stdin: 'pipe' | 'ignore' = 'pipe', env: Record<string, string> = {}) {
    this.child = spawn(process.execPath, [PROGRAM, ...args], {
      stdio: [stdin, 'pipe', 'pipe'],
      env: { ...process.env, ...env },
    });
    this.child.stdin?.on('error', () => {});
    this.child.stdout?.on('data', chunk => {
      this.#output += chunk;
    });
    this.child.stderr?.on('data', chunk => {
      this.#errors += chunk;
    });
    this.exit = once(this.child, 'close').then(([status, signal]) => ({ status, signal }));
  }

  get output(): string {
    return this.#output;
  }

  get errors(): string {
    return this.#errors;
  }

  get pid(): number {
    return this.child.pid ?? 0;
  }

  /** Waits for the pattern in the output since the last call. Output after the match is left for the next call. */
  async waitForOutput(pattern: RegExp): Promise<RegExpExecArray> {
    let match: RegExpExecArray | null = null;
    const hasMatch = () => {
      match = pattern.exec(this.#output.slice(this.#readOffset));
      return match !== null;
    };
    await eventually(() => `${pattern} in ${JSON.stringify(this.#output)} ${this.#errors}`, hasMatch);
    const found = match as unknown as RegExpExecArray;
    this.#readOffset += found.index + found[0].length;
    return found;
  }

  /** Types a line, and resolves with the first match of the pattern in what comes after. */
  async sendAndWait(line: string, pattern: RegExp): Promise<RegExpExecArray> {
    this.#readOffset = this.#output.length;
    this.child.stdin?.write(`${line}\n`);
    return this.waitForOutput(pattern);
  }

  /** Stops the process with SIGTERM. Unlike `end`, this also reaches a command that it has only just started. */
  async terminate(): Promise<void> {
    this.child.kill('SIGTERM');
    await this.exit;
  }

  /** Kills the process. */
  async end(): Promise<void> {
    if (this.child.exitCode === null && this.child.signalCode === null) this.child.kill('SIGKILL');
    await this.exit;
  }
}

/** A running lab, and the addresses of its nodes. */
export class LabProgram extends Program {
  readonly nodes: { id: string; address: string; pid: number }[] = [];

  static async start(args: readonly string[], stdin?: 'pipe' | 'ignore'): Promise<LabProgram> {
    const lab = new LabProgram(['lab', ...args], stdin);
    await lab.waitForOutput(/quit ends it all\n/);
    for (const [, id = '', address = '', pid] of lab.output.matchAll(/^(n\d+) +(\S+:\d+) +(\d+)$/gm)) {
      lab.nodes.push({ id, address, pid: Number(pid) });
    }
    return lab;
  }

  /** Resolves when all its nodes have exited, and removes the data that a killed lab leaves behind. */
  async waitForNodesToExit(): Promise<void> {
    await eventually('the nodes have exited', () => this.nodes.every(node => !isAlive(node.pid)));
    const [, directory] = /^data: (\S+) \(removed at the end\)$/m.exec(this.output) ?? [];
    if (directory !== undefined) rmSync(directory, { recursive: true, force: true });
  }
}
