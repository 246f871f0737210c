import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { poll } from '../../lab/cluster/poll.ts';
import { Rng } from '../../sim/core/rng.ts';
import type { Reply } from '../shared/line-client.ts';
import { AvailabilityMonitor } from './availability.ts';
import {
  type AgreedState,
  checkAgreement,
  checkHistory,
  checkInsertions,
  checkOutcomes,
  checkRestart,
  checkRevisions,
  checkWatchEvents,
} from './checks.ts';
import { bulkRemover, type ClientOptions, contender, inserter } from './clients.ts';
import { maxCpuWait, readCpuWaits } from './cpu-wait.ts';
import type { WorkloadClient } from './failover-connection.ts';
import { checkFaultIsReported } from './health.ts';
import { History, resultOf, saveLines } from './history.ts';
import { ContendedKeys } from './keys.ts';
import { leaseHolder } from './lease-holder.ts';
import type { LineRequest } from './node-connection.ts';
import { pinnedReader } from './pinned-reader.ts';
import { repeater } from './repeater.ts';
import { Watcher } from './watcher.ts';
import type { World } from './world.ts';

const CONTENDER_COUNT = 6;
const INSERTER_COUNT = 2;
const REPEATER_COUNT = 2;
const LEASE_HOLDER_COUNT = 3;
const WATCHER_COUNT = 3;
const CONTENDED_KEY_COUNT = 4;
/** A period without faults at the end of a run, in which every lease must expire on time. */
const FINAL_QUIET_MS = 5_000;
/** The time within which service must resume, and the time after which the run stops waiting. */
const MAX_RECOVERY_MS = 3_000;
const RECOVERY_TIMEOUT_MS = 30_000;
const CONVERGE_TIMEOUT_MS = 20_000;

/** Clients that use a cluster during faults, and the checks of what they saw. */
export class Workload {
  readonly history = new History();
  /** Milliseconds from each repair until service was back. */
  readonly recoveries: number[] = [];
  readonly #world: World;
  readonly #availability: AvailabilityMonitor;
  readonly #keys = new ContendedKeys(CONTENDED_KEY_COUNT);
  readonly #clients: readonly WorkloadClient[];
  #cpuWaitSinceFault: () => number = () => 0;

  readonly #watchers: readonly Watcher[];
  readonly #hasLeases: boolean;

  /** `ops`: the operations that the nodes support. */
  private constructor(world: World, seed: number, ops: readonly string[]) {
    this.#world = world;
    const addresses = () => world.cluster.addresses;
    this.#availability = new AvailabilityMonitor(addresses);
    const clientOptions = (name: string, number: number): ClientOptions => ({
      name,
      addresses,
      rng: new Rng(seed + number),
      keys: this.#keys,
      history: this.history,
      availability: this.#availability,
      verdicts: world.verdicts,
    });
    const startClients = <T>(count: number, letter: string, make: (options: ClientOptions) => T): T[] =>
      Array.from({ length: count }, (_, index) =>
        make(clientOptions(`${letter}${index + 1}`, 100 * letter.charCodeAt(0) + index)),
      );
    const countIfSupported = (op: string, count: number) => (ops.includes(op) ? count : 0);
    this.#clients = [
      ...startClients(CONTENDER_COUNT, 'c', contender),
      ...startClients(INSERTER_COUNT, 'i', inserter),
      ...startClients(countIfSupported('session', REPEATER_COUNT), 'r', repeater),
      ...startClients(countIfSupported('grant', LEASE_HOLDER_COUNT), 'l', leaseHolder),
      ...startClients(countIfSupported('txn', 1), 'm', bulkRemover),
      ...addresses().map((address, index) => pinnedReader(clientOptions(`o${index + 1}`, index), address)),
    ];
    this.#hasLeases = ops.includes('grant');
    this.#watchers = startClients(
      countIfSupported('watch', WATCHER_COUNT),
      'w',
      options => new Watcher(options),
    );
  }

  /** Starts the clients when there is a leader. */
  static async start(world: World, seed: number): Promise<Workload> {
    await world.cluster.waitForLeader(RECOVERY_TIMEOUT_MS);
    const hello = await world.request(world.ids[0] ?? '', { op: 'hello' });
    return new Workload(world, seed, hello?.ops ?? []);
  }

  /** The longest time without an acknowledged write, in milliseconds. */
  get longestWithout(): number {
    return this.#availability.maxGapMs;
  }

  /** Starts measuring the outage. Call this before a fault that leaves a majority working. */
  beginFault(): void {
    this.#availability.takeMaxGap();
    this.#cpuWaitSinceFault = this.#startCpuWaitTimer();
  }

  /** Called after a fault that left a majority working. The outage may last only as long as a leader failover. */
  endFault(description: string): void {
    const outageMs = this.#availability.takeMaxGap();
    const cpuWaitMs = this.#cpuWaitSinceFault();
    const message = `${description}: ${Math.round(outageMs)} ms without service${describeCpuWait(cpuWaitMs)}`;
    const hasRecovered = outageMs <= MAX_RECOVERY_MS + cpuWaitMs;
    this.#world.check('service is back within 3 s while a majority works', hasRecovered, message);
  }

  /** Returns a function that reports how many milliseconds the nodes or this process have waited for a CPU since this call. */
  #startCpuWaitTimer(): () => number {
    const stalled = this.#availability.stalledMs;
    const before = readCpuWaits(this.#world.cluster.nodes);
    return () => {
      const cpuWait = maxCpuWait(before, readCpuWaits(this.#world.cluster.nodes));
      return Math.max(cpuWait, this.#availability.stalledMs - stalled);
    };
  }

  /** Called during a lasting fault: checks that the nodes report it with this cause. */
  checkReports(cause: RegExp): Promise<void> {
    return checkFaultIsReported(this.#world, cause, () => this.#availability.msSinceLastWrite);
  }

  beginEpisode(): void {
    this.#availability.setDisturbed(true);
  }

  /** Called when all faults of an episode are repaired: checks how long it takes until service is back. */
  async checkRecovery(from: string): Promise<void> {
    const readCpuWait = this.#startCpuWaitTimer();
    const elapsedMs = await this.#availability.waitForRecovery(RECOVERY_TIMEOUT_MS);
    if (elapsedMs !== undefined) this.recoveries.push(Math.round(elapsedMs));
    const cpuWaitMs = readCpuWait();
    const message = `after ${from}: ${elapsedMs === undefined ? 'never' : `${Math.round(elapsedMs)} ms`}${describeCpuWait(cpuWaitMs)}`;
    const hasRecovered = elapsedMs !== undefined && elapsedMs <= MAX_RECOVERY_MS + cpuWaitMs;
    this.#world.check('service is back within 3 s of each repair', hasRecovered, message);
    this.#availability.setDisturbed(false);
  }

  /** Stops the clients after their pending operations, and the watchers after the last write. */
  async stop(): Promise<void> {
    if (this.#hasLeases) await pause(FINAL_QUIET_MS);
    await Promise.all(this.#clients.map(client => client.stop()));
    this.#availability.close();
    const { rev = 0 } = (await this.#requestUntilOk({ op: 'get', key: '/last' })) ?? {};
    for (const watcher of this.#watchers) {
      const hasReceived = await watcher.waitForRevision(rev);
      const message = `${watcher.name} has received revision ${watcher.range[1]} of ${rev}`;
      this.#world.check('a watch receives the last change', hasReceived, message);
    }
    await Promise.all(this.#watchers.map(watcher => watcher.stop()));
  }

  /** Checks the state of the nodes, and what the clients saw. */
  async verify(): Promise<void> {
    const { verdicts, cluster } = this.#world;
    for (const { id, state } of cluster.nodes) {
      verdicts.check('no node exits by itself', state === 'running', `${id} is ${state} at the end`);
    }
    const leader = await this.#world.cluster.waitForLeader(RECOVERY_TIMEOUT_MS);
    const hasLeader = verdicts.check('there is a leader at the end', leader !== undefined, 'there is none');
    if (hasLeader) {
      if (this.#hasLeases) await this.#waitForLeaseExpiry();
      for (const id of this.#world.ids) {
        if (await this.#readAll(id))
          await checkInsertions(this.history, verdicts, id, request => this.#requestUntilOk(request, [id]));
      }
      const before = await this.#waitForEqualHashes('hashes are equal on all nodes');
      await this.#restartAll();
      const after = await this.#waitForEqualHashes('hashes are equal after a restart of all');
      if (before !== undefined && after !== undefined) checkRestart(before, after, verdicts);
    }
    const [first] = this.#watchers;
    for (const watcher of this.#watchers) {
      checkWatchEvents(this.history, verdicts, watcher);
      if (first !== undefined && watcher !== first) checkAgreement(first, watcher, verdicts);
    }
    checkOutcomes(this.history, verdicts);
    checkHistory(this.history, verdicts);
    checkRevisions(this.history, verdicts);
  }

  /** Writes what the clients saw, and what each watcher received, to files in a directory. */
  save(directory: string): void {
    this.history.save(directory);
    for (const { name, events } of this.#watchers) {
      const lines = [...events].map(([rev, changes]) => ({ rev, changes: [...changes] }));
      saveLines(join(directory, `${name}.ndjson`), lines);
    }
  }

  async #waitForLeaseExpiry(): Promise<void> {
    const haveAllExpired = await poll(async () => {
      const reply = await this.#requestUntilOk({ op: 'leases' });
      return reply?.leases?.length === 0;
    }, RECOVERY_TIMEOUT_MS);
    this.#world.check(
      'every lease expires',
      haveAllExpired,
      `some leases are still there after ${RECOVERY_TIMEOUT_MS} ms`,
    );
  }

  /**
   * Reads every key at one node, and adds the reads to the history, which exposes any write that this node has lost.
   * Returns false if the node does not answer.
   */
  async #readAll(id: string): Promise<boolean> {
    for (const key of this.#keys.used) {
      const invoked = this.history.now();
      const reply = await this.#requestUntilOk({ op: 'get', key }, [id]);
      const message = `${id}: ${JSON.stringify(reply)}`;
      const isReadOk = this.#world.check('the store can be read at the end', reply?.ok === true, message);
      if (!isReadOk || reply === undefined) return false;
      const action = { op: 'get' } as const;
      const result = resultOf(action, reply);
      this.history.operations.push({
        key,
        client: `end, at ${id}`,
        action,
        invoked,
        returned: this.history.now(),
        result,
      });
    }
    return true;
  }

  /** Sends a request to these nodes in turn until one succeeds. */
  async #requestUntilOk(request: LineRequest, ids = this.#world.ids): Promise<Reply | undefined> {
    let reply: Reply | undefined;
    await poll(async () => {
      for (const id of ids) {
        reply = await this.#world.request(id, request);
        if (reply?.ok === true) return true;
      }
      return false;
    }, RECOVERY_TIMEOUT_MS);
    return reply;
  }

  /** Waits until all nodes have applied the same entries, with equal hashes. Returns undefined if that does not happen. */
  async #waitForEqualHashes(name: string): Promise<AgreedState | undefined> {
    const world = this.#world;
    let hashes: (Reply | undefined)[] = [];
    const isEqual = await poll(async () => {
      hashes = await Promise.all(world.ids.map(id => world.request(id, { op: 'hash' })));
      const [first] = hashes;
      return (
        first !== undefined &&
        hashes.every(reply => reply?.applied === first.applied && reply?.hash === first.hash)
      );
    }, CONVERGE_TIMEOUT_MS);
    const message = hashes
      .map((reply, index) => `${world.ids[index]}: ${reply?.hash} at ${reply?.applied}`)
      .join(', ');
    world.check(name, isEqual, message);
    const status = isEqual ? await this.#requestUntilOk({ op: 'status' }) : undefined;
    const [first] = hashes;
    if (first === undefined || status === undefined) return undefined;
    return { hash: String(first.hash), applied: Number(first.applied), term: Number(status.term) };
  }

  async #restartAll(): Promise<void> {
    const world = this.#world;
    await Promise.all(world.ids.map(id => world.stopCleanly(id)));
    await world.restartNodes(world.ids);
    await world.cluster.waitForLeader(RECOVERY_TIMEOUT_MS);
  }
}

/** Describes how long a node waited for a CPU, if that was long enough to matter. */
function describeCpuWait(cpuWaitMs: number): string {
  return cpuWaitMs < 100 ? '' : `, of which a node waited ${Math.round(cpuWaitMs)} ms for a CPU`;
}
