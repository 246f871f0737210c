import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { ClusterOptions } from '../../../lab/cluster/cluster.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { startNodes } from '../subjects.ts';
import { Command, type CommandOptions, type Output } from './command.ts';
import { type Entries, Store } from './store.ts';

const LETTERS = [...'abcdefghijklmnopqrstuvwxyz'];

export function times<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

/** What a row sets up its work with: generated data, files, commands and clusters. All end with the trial's process. */
export class Fixture {
  readonly random: Rng;
  /** The working directory of commands. */
  readonly directory: string;
  /** The flags for Node.js with which a process is measured. */
  readonly nodeFlags: readonly string[];

  constructor(seed: number, directory: string, nodeFlags: readonly string[]) {
    this.random = new Rng(seed);
    this.directory = directory;
    this.nodeFlags = nodeFlags;
  }

  /** Random lower-case letters. */
  text(length: number): string {
    return times(length, () => this.random.pick(LETTERS)).join('');
  }

  /** Distinct keys directly below a prefix, in random order, with random values. */
  entries(prefix: string, count: number, valueLength = 20): Entries {
    return times(count, index => [`${prefix}${this.text(6)}${index}`, this.text(valueLength)]);
  }

  /** Writes a file below `directory`, and returns its path. */
  file(name: string, content: string | Uint8Array): string {
    const path = join(this.directory, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content);
    return path;
  }

  /** Starts a cluster, by default of one node. */
  async start(options: ClusterOptions = {}): Promise<Store> {
    const data = mkdtempSync(join(this.directory, 'data-'));
    const nodes = await startNodes({ nodes: 1, data, nodeFlags: () => this.nodeFlags, ...options });
    return new Store(nodes, this.spawn.bind(this));
  }

  /** Runs a command that needs no cluster to its end. */
  run(args: readonly string[], options?: CommandOptions): Promise<Output> {
    return this.spawn(args, options).finished();
  }

  spawn(args: readonly string[], options: CommandOptions = {}): Command {
    return new Command(this.nodeFlags, args, { cwd: this.directory, ...options });
  }
}
