import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { PROGRAM } from '../../../lab/cluster/node-process.ts';

export interface CommandOptions {
  readonly input?: string;
  readonly env?: NodeJS.ProcessEnv;
  readonly cwd?: string;
  /** The exit status that counts as success; by default 0. */
  readonly status?: number;
}

export interface Output {
  readonly stdout: string;
  readonly stderr: string;
}

/** A `raftline` command in its own process. */
export class Command implements Output {
  stdout = '';
  stderr = '';
  readonly #name: string;
  readonly #expectedStatus: number;
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #closed: Promise<unknown>;
  #onOutput = () => {};

  constructor(
    nodeFlags: readonly string[],
    args: readonly string[],
    { input, env, cwd, status = 0 }: CommandOptions,
  ) {
    this.#name = `raftline ${args[0]}`;
    this.#expectedStatus = status;
    this.#child = spawn(process.execPath, [...nodeFlags, PROGRAM, ...args], {
      env: { ...process.env, ...env },
      cwd,
    });
    this.#closed = once(this.#child, 'close');
    // A command may exit before it has read its input.
    this.#child.stdin.on('error', () => {}).end(input);
    for (const stream of ['stdout', 'stderr'] as const)
      this.#child[stream].setEncoding('utf8').on('data', (text: string) => {
        this[stream] += text;
        this.#onOutput();
      });
  }

  /** Resolves when the command has exited with the expected status. */
  async finished(): Promise<Output> {
    await this.#closed;
    if (this.#child.exitCode !== this.#expectedStatus) throw this.#exitError();
    return this;
  }

  /** Waits until either stream has this text. Resolves with the output so far, which later calls do not see again. */
  async waitFor(text: string): Promise<Output> {
    const printed = new Promise<boolean>(resolve => {
      this.#onOutput = () => {
        if (this.stdout.includes(text) || this.stderr.includes(text)) resolve(true);
      };
      this.#onOutput();
    });
    if (!(await Promise.race([printed, this.#closed.then(() => false)]))) throw this.#exitError();
    const { stdout, stderr } = this;
    this.stdout = this.stderr = '';
    return { stdout, stderr };
  }

  async stop(): Promise<void> {
    this.#child.kill('SIGTERM');
    await this.#closed;
  }

  #exitError(): Error {
    const { exitCode, signalCode } = this.#child;
    return new Error(
      `${this.#name} exited with ${exitCode ?? signalCode}: ${this.stderr.slice(-500).trim()}`,
    );
  }
}
