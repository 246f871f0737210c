import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { tryKill } from '../../cli/program/child-command.ts';
import { buildWithGo, type Etcd } from '../bench/etcd.ts';
import type { Server, ServerRequirements } from './servers.ts';

/** etcd clients that run the same operations against etcd and raftline, and report what they observe. */
export interface CompatCase {
  readonly name: string;
  readonly description: string;
  /** Finds, builds or installs the clients. Throws a `MissingDependencyError` if that is impossible on this machine. */
  prepare(options: CompatOptions): PreparedCase;
}

/** A test case that decides for itself whether raftline behaves as it should, and starts its own servers. */
export interface Judge {
  readonly name: string;
  readonly description: string;
  /** `directory` is an empty scratch directory. Throws a `MissingDependencyError` like `CompatCase.prepare`. */
  judge(options: CompatOptions, directory: string): Promise<Verdict>;
}

export interface Verdict {
  readonly summary: string;
  /** Lines that describe the failures. The case passes if there are none. */
  readonly failures: readonly string[];
}

export interface CompatOptions {
  readonly etcd: Etcd;
  /** The seeds of a randomised case, one for each run. */
  readonly seeds: readonly number[];
  /** The directory of a checkout of the client library `etcd3`. */
  readonly checkout: string | undefined;
}

export interface PreparedCase {
  readonly requirements?: ServerRequirements;
  /** Resolves with the clients' output, line by line. `directory` is an empty scratch directory. */
  run(server: Server, directory: string): Promise<readonly string[]>;
}

/** The message names the dependency, and where to get it. */
export class MissingDependencyError extends Error {}

/** `module` is the directory of a Go module in tools/compat. */
export function buildGoProgram(source: string, name: string, module = 'clients'): string {
  const program = buildWithGo(`tools/compat/${module}`, source, name);
  if (program === undefined)
    throw new MissingDependencyError(
      `Go 1.27 or later to build ${name} (the first build needs network access)`,
    );
  return program;
}

/** Finds a directory with all of these programs: on PATH, or else installed once from conda-forge with micromamba. */
export function findPrograms(name: string, programs: readonly string[], packages: readonly string[]): string {
  const home = join(import.meta.dirname, `../../.raftline/${name}`);
  const directories = [join(home, 'bin'), ...(process.env.PATH ?? '').split(':')];
  const find = () =>
    directories.find(directory => programs.every(program => existsSync(join(directory, program))));
  if (find() === undefined) {
    console.error(`installing ${packages.join(' and ')} with micromamba, once: this can take a minute`);
    const args = ['create', '--yes', '--quiet', '--prefix', home, '--channel', 'conda-forge', ...packages];
    spawnSync('micromamba', args, { stdio: 'ignore' });
  }
  const found = find();
  if (found === undefined)
    throw new MissingDependencyError(`${programs.join(', ')}, or micromamba to install them`);
  return found;
}

/** Throws a `MissingDependencyError` if the program is not on PATH. */
export function requireProgram(name: string): void {
  if (spawnSync(name, ['--version']).error !== undefined) throw new MissingDependencyError(name);
}

export interface ProgramOptions {
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  /** Milliseconds that the program may take. */
  readonly timeout: number;
  /** Whether a non-zero exit status is acceptable. */
  readonly mayFail?: boolean;
}

/** Runs a program, and resolves with the lines of its standard output. Its process group is killed when it exits. */
export async function runForLines(
  command: string,
  args: readonly string[],
  { env, cwd, timeout, mayFail = false }: ProgramOptions,
): Promise<string[]> {
  const child = spawn(command, args, {
    cwd,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true, // a process group of its own
  });
  const killAll = () => child.pid !== undefined && tryKill(-child.pid, 'SIGKILL');
  let hasTimedOut = false;
  const timer = setTimeout(() => {
    hasTimedOut = true;
    killAll();
  }, timeout);
  process.on('exit', killAll);
  child.on('exit', killAll);
  const [output, errors, [status]] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, 'close'),
  ]);
  clearTimeout(timer);
  process.off('exit', killAll);
  const reason = hasTimedOut ? `timed out after ${timeout / 1_000} s` : `exited with ${status}`;
  if (hasTimedOut || (status !== 0 && !mayFail))
    throw new Error(`${command} ${reason}: ${errors.slice(-2_000)}\n${output.slice(-2_000)}`);
  return output.trimEnd().split('\n');
}
