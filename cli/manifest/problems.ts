import { parentsOf } from '../../config/document/paths.ts';
import { formatTruncatedList } from '../formats/tree.ts';
import { UsageError } from '../program/command-spec.ts';
import { formatCount, printError } from '../program/output.ts';

const MAX_PRINTED_PROBLEMS = 50;

/** What a problem is about. Layers share lines through bases and profiles, so several may have the same problem. */
interface Subject {
  readonly prefix: string;
  /** Undefined for the whole layer. */
  readonly path?: string;
  /** Problems with the same path and cause are reported as one. The default is their location. */
  readonly cause?: string;
}

interface Problem {
  readonly text: string;
  readonly prefixes: Set<string>;
}

/** Collects what is wrong with the files, so that one run reports it all, and each problem once. */
export class Problems {
  readonly command: string;
  readonly #byId = new Map<string, Problem>();
  readonly #keys = new Set<string>();
  readonly #advice = new Set<string>();

  constructor(command: string) {
    this.command = command;
  }

  /** `location` is a file, or `file:line`. The message must not quote a value, which may be a secret. */
  add(location: string, message: string, subject?: Subject): void {
    const text = `${location}: ${message}`;
    const id = subject === undefined ? text : JSON.stringify([subject.cause ?? location, subject.path]);
    const { prefixes } = this.#byId.getOrInsertComputed(id, () => ({ text, prefixes: new Set() }));
    if (subject === undefined) return;
    prefixes.add(subject.prefix);
    if (subject.path !== undefined) this.#keys.add(subject.prefix + subject.path);
  }

  /** Adds a remedy for many problems, which is printed after them. */
  advise(advice: string): void {
    this.#advice.add(advice);
  }

  /** Whether a member, or an object or list around it, already has a problem. Further checks then skip that member. */
  concern(key: string): boolean {
    return [key, ...parentsOf(key)].some(name => this.#keys.has(name));
  }

  stopIfAny(): void {
    if (this.#byId.size > 0) this.stop();
  }

  /** Prints the problems, and ends the command with exit status 2. */
  stop(): never {
    for (const { text, prefixes } of this.#byId.values().take(MAX_PRINTED_PROBLEMS)) {
      const others = [...prefixes].slice(1);
      printError(
        `${this.command}: ${text}${others.length > 0 ? ` (also for ${formatTruncatedList(others)})` : ''}`,
      );
    }
    for (const advice of this.#advice) printError(`${this.command}: ${advice}`);
    throw new UsageError(`${this.command}: ${formatCount(this.#byId.size, 'problem')}; nothing was written`);
  }
}

export function warn(message: string): void {
  printError(`apply: warning: ${message}`);
}
