import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

const STAGES_DIRECTORY = fileURLToPath(new URL('../../stages/', import.meta.url));

/** The stages whose server.ts runs as a cluster. */
export const CLUSTER_STAGES: readonly number[] = [2, 3, 4, 5, 6, 7, 8];
const FIRST_STAGE_WITH_MEMBERSHIP = 8;

/** The path of a stage's compiled server.ts. */
export function serverOf(stage: number): string {
  const name = readdirSync(STAGES_DIRECTORY).find(entry => entry.startsWith(`${stage}-`));
  return join(STAGES_DIRECTORY, name ?? '', 'server.js');
}

export interface ServerClusterOptions {
  readonly stage: number;
  /** The number of nodes that the cluster starts with. */
  readonly size: number;
  /** The ports of n1, n2 and so on. Those beyond `size` are for nodes that join. */
  readonly ports: readonly number[];
  /** Each node gets a directory below this one. */
  readonly data: string;
  /** Receives what the nodes print, and a line if one exits by itself. */
  readonly onLine: (id: string, line: string) => void;
}

/** The small servers of one stage, as processes on this machine. */
export class ServerCluster {
  readonly founders: readonly string[];
  readonly #options: ServerClusterOptions;
  /** Every node that may be started. */
  readonly #ids: readonly string[];
  readonly #processes = new Map<string, ChildProcess>();

  constructor(options: ServerClusterOptions) {
    const ids = options.ports.map((_, offset) => `n${offset + 1}`);
    this.#options = options;
    this.founders = ids.slice(0, options.size);
    this.#ids = options.stage >= FIRST_STAGE_WITH_MEMBERSHIP ? ids : this.founders;
  }

  addressOf(id: string): string {
    if (!this.#ids.includes(id))
      throw new Error(`there is no node ${id}; choose one of ${this.#ids.join(', ')}`);
    return `127.0.0.1:${this.#options.ports[this.#ids.indexOf(id)]}`;
  }

  dataOf(id: string): string {
    return join(this.#options.data, id);
  }

  /** Resolves once the node listens. */
  async start(id: string): Promise<void> {
    const { stage, onLine } = this.#options;
    if (this.#processes.has(id)) throw new Error(`${id} is already running`);
    const child = spawn(process.execPath, [serverOf(stage), ...this.#flagsOf(id)], {
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    this.#processes.set(id, child);
    await new Promise<void>((resolve, reject) => {
      for (const input of [child.stdout, child.stderr]) {
        createInterface({ input }).on('line', line => {
          onLine(id, line);
          if (line.startsWith('listening on ')) resolve();
        });
      }
      child.on('error', reject).on('close', (status, signal) => {
        this.#processes.delete(id);
        if (signal !== 'SIGKILL') onLine(id, `exited with ${signal ?? `status ${status}`}`);
        reject(new Error(`${id} did not start`));
      });
    });
  }

  #flagsOf(id: string): string[] {
    const isFounder = this.founders.includes(id);
    // A node that joins must be able to answer the leader, which may be any other node.
    const known = isFounder ? this.founders : this.#ids;
    const nodes = known.map(node => `${node}=${this.addressOf(node)}`).join();
    const voters = isFounder ? [] : ['--voters', this.founders.join()];
    return [
      '--id',
      id,
      '--listen',
      this.addressOf(id),
      '--nodes',
      nodes,
      '--data',
      this.dataOf(id),
      ...voters,
    ];
  }

  async kill(id: string): Promise<void> {
    const child = this.#processOf(id);
    child.kill('SIGKILL');
    await once(child, 'close');
  }

  /** A paused node keeps its connections and answers nothing, like one behind a broken network. */
  pause(id: string): void {
    this.#processOf(id).kill('SIGSTOP');
  }

  resume(id: string): void {
    this.#processOf(id).kill('SIGCONT');
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#processes.keys()].map(id => this.kill(id)));
  }

  #processOf(id: string): ChildProcess {
    const child = this.#processes.get(id);
    if (child === undefined) throw new Error(`${id} is not running`);
    return child;
  }
}
