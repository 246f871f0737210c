import { UsageError } from '../program/command-spec.ts';
import { formatCount, printError } from '../program/output.ts';

const MAX_PRINTED_PROBLEMS = 50;

/** Collects what is wrong with the files, so that one run reports it all. */
export class Problems {
  readonly command: string;
  readonly #messages = new Set<string>();

  constructor(command: string) {
    this.command = command;
  }

  /** `location` is a file, or `file:line`. The message must not quote a value, which may be a secret. */
  add(location: string, message: string): void {
    this.#messages.add(`${location}: ${message}`);
  }

  stopIfAny(): void {
    if (this.#messages.size > 0) this.stop();
  }

  /** Prints the problems, and ends the command with exit status 2. */
  stop(): never {
    for (const message of [...this.#messages].slice(0, MAX_PRINTED_PROBLEMS))
      printError(`${this.command}: ${message}`);
    throw new UsageError(
      `${this.command}: ${formatCount(this.#messages.size, 'problem')}; nothing was written`,
    );
  }
}

export function warn(message: string): void {
  printError(`apply: warning: ${message}`);
}
