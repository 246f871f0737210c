import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type Cached, type Client, type ClientError, connect } from '../../client/client.ts';
import { Cluster } from '../../lab/cluster/cluster.ts';
import { NodeProcess } from '../../lab/cluster/node-process.ts';
import { poll } from '../../lab/cluster/poll.ts';
import { restore } from '../../server/disk/restore.ts';
import type { Rng } from '../../sim/core/rng.ts';
import { runCommand } from './command.ts';
import { runInLoop } from './failover-connection.ts';
import type { Verdicts } from './verdicts.ts';

/** The ways to create a new cluster at the addresses of the previous one. */
const START_MODES = ['restored', 'recovered', 'started empty'] as const;
/**
 * How long applications use each cluster. The first cluster is short-lived and an empty one follows, so the second
 * cluster's revisions soon exceed those that the clients know from the first.
 */
const MAX_WORKLOAD_MS = 4_000;
const SHORT_WORKLOAD_MS = 300;
const CONVERGE_TIMEOUT_MS = 15_000;
/** The number of keys written only once per cluster, so that no later write can mask a missed watch event. */
const WRITE_ONCE_KEY_COUNT = 20;
/** The TTL of the lock, which frees it if its holder disappears. */
const LOCK_TTL_SECONDS = 2;

export interface SuccessorsOptions {
  readonly stage: number;
  readonly nodes: number;
  /** The number of clusters after the first. */
  readonly count: number;
  readonly directory: string;
  readonly verdicts: Verdicts;
  readonly rng: Rng;
  readonly print: (line: string) => void;
}

/** The current cluster's sequence number, and which application wrote under each fencing token. */
interface Generation {
  number: number;
  readonly holders: Map<number, string>;
}

/** Replaces the cluster repeatedly at the same addresses, while applications keep running. */
export async function replaceClusters(options: SuccessorsOptions): Promise<void> {
  const { stage, nodes, count, directory, verdicts, rng, print } = options;
  const data = join(directory, 'nodes');
  const cluster = await Cluster.start({ stage, nodes, data });
  const generation: Generation = { number: 0, holders: new Map() };
  const applications = ['a', 'b', 'c'].map(
    name => new Application(name, cluster.addresses, generation, verdicts),
  );
  let survivor: NodeProcess | undefined;
  try {
    for (; ; generation.number += 1, generation.holders.clear()) {
      await setWriteOnceKeys(cluster.addresses, generation.number);
      await pause(generation.number === 0 ? SHORT_WORKLOAD_MS : rng.below(MAX_WORKLOAD_MS));
      for (const application of applications) await application.stopWork();
      for (const application of applications) await application.checkConvergence();
      if (generation.number === count) return;
      // After a recovery only the survivor has the data, so it cannot be recovered again.
      const modes = survivor === undefined ? START_MODES : START_MODES.filter(other => other !== 'recovered');
      const mode = generation.number === 0 ? 'started empty' : rng.pick(modes);
      print(`cluster ${generation.number + 1} is ${mode}`);
      const backup = join(directory, `${generation.number}.ndjson`);
      await runOrThrow(['backup', backup, '--address', cluster.addresses.join()]);
      // These writes are not in the backup. The next cluster must not reuse their revisions and fencing tokens.
      for (const application of applications) application.startWork();
      await pause(rng.below(SHORT_WORKLOAD_MS));
      const running = survivor === undefined ? cluster.nodes : [survivor];
      await Promise.all(running.map(node => node.kill()));
      survivor = undefined;
      if (mode === 'recovered') {
        survivor = await startSurvivor(cluster, data, rng);
        continue;
      }
      rmSync(data, { recursive: true });
      for (const { id } of mode === 'restored' ? cluster.nodes : [])
        await restore({ backup, data: join(data, id), id, nodes: cluster.nodes });
      await Promise.all(cluster.nodes.map(node => node.start()));
    }
  } finally {
    for (const application of applications) await application.close();
    await survivor?.stop();
    await cluster.stop();
  }
}

async function setWriteOnceKeys(addresses: readonly string[], cluster: number): Promise<void> {
  await using client = connect(addresses, { timeout: CONVERGE_TIMEOUT_MS });
  for (let n = 0; n < WRITE_ONCE_KEY_COUNT; n += 1)
    await client.set(`/jobs/quiet/${n}`, `cluster ${cluster}`);
}

/** Recovers one node as a cluster of its own, as after the loss of a majority. */
async function startSurvivor(cluster: Cluster, data: string, rng: Rng): Promise<NodeProcess> {
  const { id, address } = rng.pick(cluster.nodes);
  const dataFlags = ['--data', join(data, id)];
  await runOrThrow(['recover', ...dataFlags, '--survivor', '--yes']);
  const node = new NodeProcess({ id, address }, { flags: dataFlags });
  await node.start();
  return node;
}

/** Runs `raftline`, and rejects with its standard error if it fails. */
async function runOrThrow(args: readonly string[]): Promise<void> {
  const { status, err } = await runCommand(args);
  if (status !== 0) throw new Error(err);
}

/** An application that writes its own key, competes for a lock, and keeps a watch and a cache. */
class Application {
  readonly #name: string;
  readonly #addresses: readonly string[];
  readonly #generation: Generation;
  readonly #verdicts: Verdicts;
  readonly #client: Client;
  readonly #cached: Cached;
  /** The keys and values that the watch reported. */
  readonly #watched = new Map<string, string>();
  #loops: { stop(): Promise<void> }[] = [];
  #count = 0;

  constructor(name: string, addresses: readonly string[], generation: Generation, verdicts: Verdicts) {
    this.#name = name;
    this.#addresses = addresses;
    this.#generation = generation;
    this.#verdicts = verdicts;
    this.#client = connect(addresses, { timeout: CONVERGE_TIMEOUT_MS });
    this.#cached = this.#client.cached('/jobs/');
    void this.#watch().catch(() => {});
    this.startWork();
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

  startWork(): void {
    this.#loops = [runInLoop(() => this.#write()), runInLoop(() => this.#writeUnderLock())];
  }

  async stopWork(): Promise<void> {
    await Promise.all(this.#loops.splice(0).map(work => work.stop()));
  }

  /** Writes may fail while the cluster is replaced. `checkConvergence` checks those that must succeed. */
  async #write(): Promise<void> {
    this.#count += 1;
    try {
      await this.#client.set(`/jobs/${this.#name}`, `${this.#count}`);
    } catch (error) {
      const { code, message } = error as ClientError;
      this.#verdicts.check(
        'no write is confused with that of another client',
        code !== 'BAD_REQUEST',
        message,
      );
      await pause(20);
    }
  }

  async #writeUnderLock(): Promise<void> {
    const { number, holders } = this.#generation;
    const lock = await this.#client
      .lock('job', { ttl: LOCK_TTL_SECONDS, signal: AbortSignal.timeout(MAX_WORKLOAD_MS) })
      .catch(() => {});
    if (lock === undefined) return;
    const isAcknowledged = await this.#client.set('/jobs/job', this.#name, { if: lock.guard }).then(
      () => true,
      () => false,
    );
    if (isAcknowledged && number === this.#generation.number) {
      const other = holders.get(lock.fence) ?? this.#name;
      holders.set(lock.fence, this.#name);
      const message = `${other} and ${this.#name} wrote under fence ${lock.fence}`;
      this.#verdicts.check('no two applications write under one fence', other === this.#name, message);
    }
    await lock.release().catch(() => {});
  }

  /** Checks that this application's watch and cache match the current cluster's state. */
  async checkConvergence(): Promise<void> {
    this.#count += 1;
    const [key, value] = [`/jobs/${this.#name}`, `${this.#count}`];
    // An idle application may notice the new cluster only when its first write fails.
    await poll(() => this.#client.set(key, value).catch(() => undefined), CONVERGE_TIMEOUT_MS);
    await using freshClient = connect(this.#addresses);
    const { value: found } = await freshClient.get(key);
    const isPresent = found === value;
    this.#verdicts.check(
      'every acknowledged write is present',
      isPresent,
      `${key} is ${found}, not ${value}`,
    );
    const readState = async () => {
      const entries: [string, string][] = [];
      for await (const entry of freshClient.list('/jobs/', { values: true })) {
        entries.push([entry.key, entry.value ?? '']);
      }
      return JSON.stringify(entries);
    };
    const cached = () => JSON.stringify(this.#cached.entries().map(entry => [entry.key, entry.value]));
    const watched = () => JSON.stringify([...this.#watched].sort(([a], [b]) => (a < b ? -1 : 1)));
    let state = '';
    await poll(async () => {
      state = await readState();
      return cached() === state && watched() === state;
    }, CONVERGE_TIMEOUT_MS);
    this.#verdicts.check('a cache has what the cluster has', cached() === state, `${cached()}, not ${state}`);
    this.#verdicts.check(
      'a watch receives what the cluster has',
      watched() === state,
      `${watched()}, not ${state}`,
    );
  }

  async close(): Promise<void> {
    await this.#client.close();
    await this.stopWork();
  }
}
