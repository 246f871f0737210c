import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { readOptionalFile, readProcessStat } from '../../cli/program/optional-file.ts';
import type { CpuLimit } from './cpu-limit.ts';

export interface RunningSubject {
  /** The address for requests; in a cluster, the leader's. */
  readonly address: string;
  readonly pids: readonly number[];
  stop(): Promise<void>;
}

const STOP_TIMEOUT_MS = 30_000;
/** The unit of the CPU times in /proc (USER_HZ). */
const TICKS_PER_SECOND = 100;

/** The CPU time of these processes so far, in milliseconds; NaN if the system does not report it. */
export function cpuTimeMs(pids: readonly number[]): number {
  // utime and stime are fields 14 and 15 in proc(5).
  const ticks = pids.map(readProcessStat).reduce((sum, stat) => sum + Number(stat[11]) + Number(stat[12]), 0);
  return (ticks * 1_000) / TICKS_PER_SECOND;
}

/** A number in a file of /proc; NaN if the system does not report it. */
function readProcessField(pid: number, file: string, name: string): number {
  return Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(readOptionalFile(`/proc/${pid}/${file}`))?.[1]);
}

export function peakMemoryBytes(pid: number): number {
  return readProcessField(pid, 'status', 'VmHWM') * 1_024;
}

export function residentMemoryBytes(pid: number): number {
  return readProcessField(pid, 'status', 'VmRSS') * 1_024;
}

/** What a process has sent to storage so far. A short write that is synced counts as a whole page. */
export function diskWriteBytes(pid: number): number {
  return readProcessField(pid, 'io', 'write_bytes');
}

/** What a process has passed to `write` so far, for sockets and files alike. */
export function writtenBytes(pid: number): number {
  return readProcessField(pid, 'io', 'wchar');
}

/** Starts a child that exits with this process. Resolves with the child and the first line that it prints. */
export async function startProcess(
  command: string,
  args: readonly string[],
  options: SpawnOptions = {},
): Promise<{ child: ChildProcess; line: string }> {
  const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'], ...options });
  // `once` also rejects if the child cannot be started.
  const failed = once(child, 'exit').then(([code]) => {
    throw new Error(`${command} exited with ${code}`);
  });
  const line = await Promise.race([firstLine(child), failed]);
  return { child, line };
}

async function firstLine({ stdout }: ChildProcess): Promise<string> {
  if (stdout === null) throw new Error('the standard output of the process is not piped');
  const [data] = (await once(stdout, 'data')) as [Buffer];
  return data.toString().trim();
}

/** Closes the standard input of a process, which stops it. Kills the process if it does not stop. */
export async function stopProcess(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exited = once(child, 'exit');
  const killTimer = setTimeout(() => child.kill('SIGKILL'), STOP_TIMEOUT_MS);
  child.stdin?.end();
  await exited;
  clearTimeout(killTimer);
}

/**
 * This shell starts a program, and stops it when standard input closes. Otherwise the program would outlive a killed parent.
 * A program that does not stop within 20 seconds is killed.
 */
const GUARD_SCRIPT = `"$0" "$@" >&2 & pid=$!; echo $pid; read -r _; exec >/dev/null 2>&1
kill $pid; (sleep 20; kill -9 $pid) & wait $pid; kill $!`;

/** A third-party server. Unlike a `NodeProcess`, it does not watch its parent, so a guard script stops it when this process exits. */
export class Daemon {
  readonly #command: string;
  readonly #args: readonly string[];
  readonly #options: DaemonOptions;
  #guard: ChildProcess | undefined;
  #pid = 0;
  #cpuLimit: CpuLimit | undefined;

  constructor(command: string, args: readonly string[], options: DaemonOptions = {}) {
    this.#command = command;
    this.#args = args;
    this.#options = options;
  }

  get pid(): number {
    return this.#pid;
  }

  /** Resolves when the process runs. It may not listen yet. */
  async start(): Promise<void> {
    const { log, ...options } = this.#options;
    const output = log === undefined ? 'ignore' : openSync(log, 'a');
    const args = ['-c', GUARD_SCRIPT, this.#command, ...this.#args];
    const { child, line } = await startProcess('/bin/sh', args, {
      ...options,
      stdio: ['pipe', 'pipe', output],
    });
    if (typeof output === 'number') closeSync(output);
    this.#guard = child;
    this.#pid = Number(line);
    this.#cpuLimit?.add(this.#pid);
  }

  /** Applies to the running process, and after each restart. */
  limitCpu(limit: CpuLimit): void {
    this.#cpuLimit = limit;
    limit.add(this.#pid);
  }

  async kill(): Promise<void> {
    process.kill(this.#pid, 'SIGKILL');
    await this.stop();
  }

  async stop(): Promise<void> {
    if (this.#guard !== undefined) await stopProcess(this.#guard);
  }
}

export interface DaemonOptions extends Pick<SpawnOptions, 'cwd' | 'env' | 'uid' | 'gid'> {
  /** The file for the program's output. Without it, the output is discarded. */
  readonly log?: string;
}
