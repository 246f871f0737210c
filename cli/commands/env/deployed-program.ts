import { findProgram, findSpawnProblem } from '../../program/child-command.ts';
import { sleep } from '../../program/clock.ts';
import { printError } from '../../program/output.ts';
import { DeployedFiles } from '../../watching/deployed-files.ts';
import type { Variables } from './variables.ts';

const RETRY_INTERVAL_MS = 1_000;

interface WaitOptions {
  readonly signal?: AbortSignal;
  /** Whether the variables have changed again. Their PATH may then name another file. */
  isOutdated?(): boolean;
}

/** The program that `env --watch` restarts, and that a deployment may be replacing. */
export class DeployedProgram {
  readonly #subject: string;
  readonly #command: string;
  readonly #files = new DeployedFiles();
  #lastProblem: string | undefined;

  /** `subject` is the prefix of messages. */
  constructor(subject: string, command: string) {
    this.#subject = subject;
    this.#command = command;
  }

  /** Waits until the program can be run, and is completely copied. Resolves with whether it had to wait. */
  async waitUntilReady(variables: Variables, { signal, isOutdated }: WaitOptions = {}): Promise<boolean> {
    // Windows finds programs by other rules.
    if (process.platform === 'win32') return false;
    for (let hasWaited = false; ; hasWaited = true) {
      const file = findProgram(this.#command, variables.PATH ?? process.env.PATH);
      this.#report(file === undefined ? findSpawnProblem([this.#command], variables) : undefined);
      if (file === undefined) await sleep(RETRY_INTERVAL_MS, signal);
      else if (!(await this.#files.waitUntilSettled([file], signal))) return hasWaited;
      if (signal?.aborted || isOutdated?.()) return true;
    }
  }

  #report(problem: string | undefined): void {
    if (problem !== undefined && problem !== this.#lastProblem)
      printError(`${this.#subject}: ${problem}; the restart waits until it can be run`);
    this.#lastProblem = problem;
  }
}
