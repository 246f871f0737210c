import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { type Cached, type Client, type ClientError, connect } from '../../client/client.ts';
import { Cluster } from '../../lab/cluster/cluster.ts';
import { NodeProcess, PROGRAM } from '../../lab/cluster/node-process.ts';
import { restore } from '../../src/disk/restore.ts';
import type { Random } from '../shared/random.ts';
import { looping, pause } from './caller.ts';
import type { Verdicts } from './verdicts.ts';

/** How a new cluster can begin at the addresses of the previous one. */
const WAYS = ['restored', 'recovered', 'started empty'] as const;
/**
 * The most milliseconds that applications work with each cluster. The first cluster lives only briefly, and an empty one
 * follows. So the revisions of the second cluster soon exceed those that the clients know from the first.
 */
const WORK = 4_000;
const SHORT = 300;
/** Milliseconds that clients have to reach the state of the cluster. */
const PATIENCE = 15_000;
/** Keys that are written once in each cluster. If a watch misses such a change, no later change hides the error. */
const QUIET = 20;
/** Seconds until the lock of a lost holder is free. */
const TTL = 2;

export interface SuccessorsOptions {
  readonly stage: number;
  readonly nodes: number;
  /** The number of clusters after the first. */
  readonly count: number;
  readonly folder: string;
  readonly verdicts: Verdicts;
  readonly dice: Random;
  readonly say: (line: string) => void;
}

/** The current cluster: its number, and which application wrote under each fence of the lock. */
interface Era {
  number: number;
  readonly holders: Map<number, string>;
}

/** Replaces the cluster again and again at the same addresses, while applications keep running. */
export async function replaceClusters(options: SuccessorsOptions): Promise<void> {
  const { stage, nodes, count, folder, verdicts, dice, say } = options;
  const data = join(folder, 'nodes');
  const cluster = await Cluster.start({ stage, nodes, data });
  const era: Era = { number: 0, holders: new Map() };
  const applications = ['a', 'b', 'c'].map(name => new Application(name, cluster.addresses, era, verdicts));
  let survivor: NodeProcess | undefined;
  try {
    for (; ; era.number += 1, era.holders.clear()) {
      await writeQuietKeys(cluster.addresses, era.number);
      await pause(era.number === 0 ? SHORT : dice.below(WORK));
      for (const application of applications) await application.rest();
      for (const application of applications) await application.agree();
      if (era.number === count) return;
      // After a recovery only the survivor has the data, so it cannot be recovered again.
      const ways = survivor === undefined ? WAYS : WAYS.filter(other => other !== 'recovered');
      const way = era.number === 0 ? 'started empty' : dice.pick(ways);
      say(`cluster ${era.number + 1} is ${way}`);
      const backup = join(folder, `${era.number}.ndjson`);
      await runCommand(['backup', backup, '--address', cluster.addresses.join()]);
      // These changes are not in the backup. The next cluster must not use their revisions and fences for other changes.
      for (const application of applications) application.work();
      await pause(dice.below(SHORT));
      const running = survivor === undefined ? cluster.nodes : [survivor];
      await Promise.all(running.map(node => node.kill()));
      survivor = undefined;
      if (way === 'recovered') {
        survivor = await startSurvivor(cluster, data, dice);
        continue;
      }
      rmSync(data, { recursive: true });
      for (const { id } of way === 'restored' ? cluster.nodes : [])
        await restore({ backup, data: join(data, id), id, nodes: cluster.nodes });
      await Promise.all(cluster.nodes.map(node => node.start()));
    }
  } finally {
    for (const application of applications) await application.close();
    await survivor?.stop();
    await cluster.stop();
  }
}

async function writeQuietKeys(addresses: readonly string[], cluster: number): Promise<void> {
  const client = connect(addresses, { timeout: PATIENCE });
  try {
    for (let n = 0; n < QUIET; n += 1) await client.set(`/jobs/quiet/${n}`, `cluster ${cluster}`);
  } finally {
    await client.close();
  }
}

/** Recovers one node as a cluster of its own, as after the loss of a majority. */
async function startSurvivor(cluster: Cluster, data: string, dice: Random): Promise<NodeProcess> {
  const { id, address } = dice.pick(cluster.nodes);
  const own = ['--data', join(data, id)];
  await runCommand(['recover', ...own, '--survivor', '--yes']);
  const node = new NodeProcess({ id, address }, { flags: own });
  await node.start();
  return node;
}

/** Runs `raftline`, and rejects with its standard error if it fails. */
async function runCommand(args: readonly string[]): Promise<void> {
  await promisify(execFile)(process.execPath, [PROGRAM, ...args], { timeout: 60_000 });
}

/** A program that writes its own key, competes for a lock, and has a watch and a cache. */
class Application {
  readonly #name: string;
  readonly #addresses: readonly string[];
  readonly #era: Era;
  readonly #verdicts: Verdicts;
  readonly #client: Client;
  readonly #cached: Cached;
  /** The keys and values that the watch reported. */
  readonly #watched = new Map<string, string>();
  #work: { stop(): Promise<void> }[] = [];
  #count = 0;

  constructor(name: string, addresses: readonly string[], era: Era, verdicts: Verdicts) {
    this.#name = name;
    this.#addresses = addresses;
    this.#era = era;
    this.#verdicts = verdicts;
    this.#client = connect(addresses, { timeout: PATIENCE });
    this.#cached = this.#client.cached('/jobs/');
    void this.#watch().catch(() => {});
    this.work();
  }

  async #watch(): Promise<void> {
    for await (const update of this.#client.watch('/jobs/', { initial: true })) {
      if (update.type === 'reset') {
        this.#watched.clear();
        for (const { key, value } of update.entries) this.#watched.set(key, value ?? '');
        continue;
      }
      for (const event of update.events) {
        if (event.type === 'set') this.#watched.set(event.key, event.value);
        else this.#watched.delete(event.key);
      }
    }
  }

  work(): void {
    this.#work = [looping(() => this.#write()), looping(() => this.#hold())];
  }

  async rest(): Promise<void> {
    await Promise.all(this.#work.splice(0).map(work => work.stop()));
  }

  /** Changes may fail while the cluster is replaced. `agree` checks those that must succeed. */
  async #write(): Promise<void> {
    this.#count += 1;
    try {
      await this.#client.set(`/jobs/${this.#name}`, `${this.#count}`);
    } catch (error) {
      const { code, message } = error as ClientError;
      this.#verdicts.check(
        'no change is confused with that of another client',
        code !== 'BAD_REQUEST',
        message,
      );
      await pause(20);
    }
  }

  async #hold(): Promise<void> {
    const { number, holders } = this.#era;
    const lock = await this.#client
      .lock('job', { ttl: TTL, signal: AbortSignal.timeout(WORK) })
      .catch(() => {});
    if (lock === undefined) return;
    const isDone = await this.#client.set('/jobs/job', this.#name, { if: lock.guard }).then(
      () => true,
      () => false,
    );
    if (isDone && number === this.#era.number) {
      const other = holders.get(lock.fence) ?? this.#name;
      holders.set(lock.fence, this.#name);
      const words = `${other} and ${this.#name} wrote under fence ${lock.fence}`;
      this.#verdicts.check('no two applications write under one fence', other === this.#name, words);
    }
    await lock.release().catch(() => {});
  }

  /** Checks that the watch and the cache of this application have what the current cluster has. */
  async agree(): Promise<void> {
    this.#count += 1;
    const [key, value] = [`/jobs/${this.#name}`, `${this.#count}`];
    const end = performance.now() + PATIENCE;
    // An idle application may notice the new cluster only when its first change fails.
    const isSet = () =>
      this.#client.set(key, value).then(
        () => true,
        () => false,
      );
    while (!(await isSet()) && performance.now() < end) await pause(50);
    const newcomer = connect(this.#addresses);
    try {
      const { value: found } = await newcomer.get(key);
      const isThere = found === value;
      this.#verdicts.check('every acknowledged change is there', isThere, `${key} is ${found}, not ${value}`);
      const now = async () => {
        const entries: [string, string][] = [];
        for await (const entry of newcomer.list('/jobs/', { values: true })) {
          entries.push([entry.key, entry.value ?? '']);
        }
        return JSON.stringify(entries);
      };
      const cached = () => JSON.stringify(this.#cached.entries().map(entry => [entry.key, entry.value]));
      const watched = () => JSON.stringify([...this.#watched].sort(([a], [b]) => (a < b ? -1 : 1)));
      let state = await now();
      while ((cached() !== state || watched() !== state) && performance.now() < end) {
        await pause(50);
        state = await now();
      }
      this.#verdicts.check(
        'a cache has what the cluster has',
        cached() === state,
        `${cached()}, not ${state}`,
      );
      this.#verdicts.check(
        'a watch receives what the cluster has',
        watched() === state,
        `${watched()}, not ${state}`,
      );
    } finally {
      await newcomer.close();
    }
  }

  async close(): Promise<void> {
    await this.#client.close();
    await this.rest();
  }
}
