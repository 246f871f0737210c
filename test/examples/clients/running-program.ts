import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { expect } from 'chai';
import { eventually } from '../../shared/cluster.ts';
import { PROGRAM_ENV } from './programs.ts';

/** A program in a process group of its own, each of whose lines is a JSON array. */
export class RunningProgram {
  readonly child: ChildProcessWithoutNullStreams;
  readonly said: unknown[][] = [];
  errors = '';
  isClosed = false;
  readonly #closed: Promise<void>;

  constructor([command = '', ...args]: readonly string[], env: object, cwd?: string) {
    this.child = spawn(command, args, { env: { ...PROGRAM_ENV, ...env }, cwd, detached: true });
    createInterface(this.child.stdout).on('line', line => this.said.push(JSON.parse(line)));
    this.child.stderr.on('data', chunk => {
      this.errors += chunk;
    });
    this.#closed = once(this.child, 'close').then(() => {
      this.isClosed = true;
    });
  }

  /** Sends a line, and resolves with the first word of the answer. */
  async ask(line: string): Promise<unknown> {
    const index = this.said.length;
    this.child.stdin.write(`${line}\n`);
    await this.waitUntil(`it answers ${line}`, () => this.said.length > index);
    return this.said[index]?.[0];
  }

  waitUntil(label: string, condition: () => unknown): Promise<void> {
    return eventually(label, () => {
      expect(this.isClosed, `ended before ${label}: ${this.said.at(-1)} ${this.errors}`).to.equal(false);
      return condition();
    });
  }

  async finish(): Promise<unknown[][]> {
    await eventually('the program ends', () => this.isClosed);
    expect(this.child.signalCode ?? this.child.exitCode, this.errors).to.equal(0);
    return this.said;
  }

  kill(): Promise<void> {
    if (!this.isClosed) process.kill(-Number(this.child.pid), 'SIGKILL');
    return this.#closed;
  }
}
