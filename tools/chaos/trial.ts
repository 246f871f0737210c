import { join } from 'node:path';
import type { Reply } from '../shared/line-client.ts';
import { Random } from '../shared/random.ts';
import { longestWait, waitsOf } from './busy.ts';
import { type Client, pause } from './caller.ts';
import {
  type Agreed,
  checkAgreement,
  checkHistory,
  checkInsertions,
  checkOutcomes,
  checkRestart,
  checkRevisions,
  checkTold,
} from './checks.ts';
import { type ClientOptions, contender, inserter, remover } from './clients.ts';
import { checkFaultIsReported } from './health.ts';
import { History, resultOf, saveLines } from './history.ts';
import { Keys } from './keys.ts';
import { lessee } from './lessee.ts';
import { onlooker } from './onlooker.ts';
import { repeater } from './repeater.ts';
import { Service } from './service.ts';
import { Watcher } from './watcher.ts';
import type { Line } from './wire.ts';
import type { World } from './world.ts';

const CONTENDERS = 6;
const INSERTERS = 2;
const REPEATERS = 2;
const LESSEES = 3;
const WATCHERS = 3;
const CONTENDED_KEYS = 4;
/** Milliseconds without faults at the end of a run. In this time every lease must end when it should. */
const CALM = 5_000;
/** Milliseconds within which service must be back, and after which the run no longer waits for it. */
const SERVICE_WITHIN = 3_000;
const SERVICE_PATIENCE = 30_000;
/** Milliseconds that the nodes have to reach equal hashes. */
const AGREE_PATIENCE = 20_000;

/** Clients that use a cluster during faults, and the checks of what they saw. */
export class Trial {
  readonly history = new History();
  /** Milliseconds from each repair until service was back. */
  readonly recoveries: number[] = [];
  readonly #world: World;
  readonly #service: Service;
  readonly #keys = new Keys(CONTENDED_KEYS);
  readonly #clients: readonly Client[];
  #lostSinceFault: () => number = () => 0;

  readonly #watchers: readonly Watcher[];
  readonly #hasLeases: boolean;

  /** `ops`: the operations that the nodes support. */
  private constructor(world: World, seed: number, ops: readonly string[]) {
    this.#world = world;
    const addresses = () => world.cluster.addresses;
    this.#service = new Service(addresses);
    const common = (name: string, number: number): ClientOptions => ({
      name,
      addresses,
      dice: new Random(seed + number),
      keys: this.#keys,
      history: this.history,
      service: this.#service,
      verdicts: world.verdicts,
    });
    const several = <T>(count: number, letter: string, make: (options: ClientOptions) => T): T[] =>
      Array.from({ length: count }, (_, at) =>
        make(common(`${letter}${at + 1}`, 100 * letter.charCodeAt(0) + at)),
      );
    const where = (op: string, count: number) => (ops.includes(op) ? count : 0);
    this.#clients = [
      ...several(CONTENDERS, 'c', contender),
      ...several(INSERTERS, 'i', inserter),
      ...several(where('session', REPEATERS), 'r', repeater),
      ...several(where('grant', LESSEES), 'l', lessee),
      ...several(where('txn', 1), 'm', remover),
      ...addresses().map((address, at) => onlooker(common(`o${at + 1}`, at), address)),
    ];
    this.#hasLeases = ops.includes('grant');
    this.#watchers = several(where('watch', WATCHERS), 'w', options => new Watcher(options));
  }

  /** Starts the clients when there is a leader. */
  static async begin(world: World, seed: number): Promise<Trial> {
    await world.cluster.leader(SERVICE_PATIENCE);
    const hello = await world.ask(world.ids[0] ?? '', { op: 'hello' });
    return new Trial(world, seed, hello?.ops ?? []);
  }

  /** The longest time without an acknowledged change, in milliseconds. */
  get longestWithout(): number {
    return this.#service.longest;
  }

  /** Called before a fault during which a majority still works: measures the time without service from now on. */
  beginFault(): void {
    this.#service.takeLongest();
    this.#lostSinceFault = this.#measureLost();
  }

  /** Called after such a fault. Service may have stopped only for as long as it takes to replace a leader. */
  endFault(what: string): void {
    const without = this.#service.takeLongest();
    const lost = this.#lostSinceFault();
    const words = `${what}: ${Math.round(without)} ms without service${busyNote(lost)}`;
    const isBack = without <= SERVICE_WITHIN + lost;
    this.#world.check('service is back within 3 s while a majority works', isBack, words);
  }

  /** Returns a function that says how many milliseconds the nodes or this process have waited for a processor since now. */
  #measureLost(): () => number {
    const stalled = this.#service.stalled;
    const before = waitsOf(this.#world.cluster.nodes);
    return () => {
      const waited = longestWait(before, waitsOf(this.#world.cluster.nodes));
      return Math.max(waited, this.#service.stalled - stalled);
    };
  }

  /** Called during a lasting fault: checks that the nodes report it with this cause. */
  checkReports(cause: RegExp): Promise<void> {
    return checkFaultIsReported(this.#world, cause, () => this.#service.msSinceLastWrite);
  }

  /** Called before an episode of faults. */
  disturb(): void {
    this.#service.disturb(true);
  }

  /** Called when all faults of an episode are repaired: checks how long it takes until service is back. */
  async recover(from: string): Promise<void> {
    const lostOf = this.#measureLost();
    const took = await this.#service.back(SERVICE_PATIENCE);
    if (took !== undefined) this.recoveries.push(Math.round(took));
    const lost = lostOf();
    const words = `after ${from}: ${took === undefined ? 'never' : `${Math.round(took)} ms`}${busyNote(lost)}`;
    const isBack = took !== undefined && took <= SERVICE_WITHIN + lost;
    this.#world.check('service is back within 3 s of each repair', isBack, words);
    this.#service.disturb(false);
  }

  /** Stops the clients after their pending operations, and the watchers after the last change. */
  async end(): Promise<void> {
    if (this.#hasLeases) await pause(CALM);
    await Promise.all(this.#clients.map(client => client.stop()));
    this.#service.close();
    const { rev = 0 } = (await this.#ask({ op: 'get', key: '/last' })) ?? {};
    for (const watcher of this.#watchers) {
      const hasHeard = await watcher.hears(rev);
      const words = `${watcher.name} has received revision ${watcher.range[1]} of ${rev}`;
      this.#world.check('a watch receives the last change', hasHeard, words);
    }
    await Promise.all(this.#watchers.map(watcher => watcher.stop()));
  }

  /** Checks the state of the nodes, and what the clients saw. */
  async judge(): Promise<void> {
    const { verdicts, cluster } = this.#world;
    for (const { id, state } of cluster.nodes) {
      verdicts.check('no node exits by itself', state === 'running', `${id} is ${state} at the end`);
    }
    const leader = await this.#world.cluster.leader(SERVICE_PATIENCE);
    const isLed = verdicts.check('there is a leader at the end', leader !== undefined, 'there is none');
    if (isLed) {
      if (this.#hasLeases) await this.#leasesEnd();
      for (const id of this.#world.ids) {
        if (await this.#readAll(id))
          await checkInsertions(this.history, verdicts, id, request => this.#ask(request, [id]));
      }
      const before = await this.#agree('hashes are equal on all nodes');
      await this.#restartAll();
      const after = await this.#agree('hashes are equal after a restart of all');
      if (before !== undefined && after !== undefined) checkRestart(before, after, verdicts);
    }
    const [first] = this.#watchers;
    for (const watcher of this.#watchers) {
      checkTold(this.history, verdicts, watcher);
      if (first !== undefined && watcher !== first) checkAgreement(first, watcher, verdicts);
    }
    checkOutcomes(this.history, verdicts);
    checkHistory(this.history, verdicts);
    checkRevisions(this.history, verdicts);
  }

  /** Writes what the clients saw, and what each watcher received, to files in a folder. */
  save(folder: string): void {
    this.history.save(folder);
    for (const { name, told } of this.#watchers) {
      const lines = [...told].map(([rev, changes]) => ({ rev, changes: [...changes] }));
      saveLines(join(folder, `${name}.ndjson`), lines);
    }
  }

  /** Waits until there are no leases any more. */
  async #leasesEnd(): Promise<void> {
    const hasEnded = await this.#world.until(async () => {
      const answer = await this.#ask({ op: 'leases' });
      return answer?.leases?.length === 0;
    }, SERVICE_PATIENCE);
    this.#world.check(
      'every lease ends',
      hasEnded,
      `some leases are still there after ${SERVICE_PATIENCE} ms`,
    );
  }

  /**
   * Reads every key at one node, and adds the reads to the history. So the history shows a change that this node has lost.
   * Returns false if the node does not answer.
   */
  async #readAll(id: string): Promise<boolean> {
    for (const key of this.#keys.used) {
      const invoked = this.history.now();
      const answer = await this.#ask({ op: 'get', key }, [id]);
      const words = `${id}: ${JSON.stringify(answer)}`;
      const isRead = this.#world.check('the store can be read at the end', answer?.ok === true, words);
      if (!isRead || answer === undefined) return false;
      const action = { op: 'get' } as const;
      const result = resultOf(action, answer);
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
  async #ask(request: Line, ids = this.#world.ids): Promise<Reply | undefined> {
    let answer: Reply | undefined;
    await this.#world.until(async () => {
      for (const id of ids) {
        answer = await this.#world.ask(id, request);
        if (answer?.ok === true) return true;
      }
      return false;
    }, SERVICE_PATIENCE);
    return answer;
  }

  /** Waits until all nodes have applied the same entries, with equal hashes. Returns undefined if that does not happen. */
  async #agree(name: string): Promise<Agreed | undefined> {
    const world = this.#world;
    let hashes: (Reply | undefined)[] = [];
    const isEqual = await world.until(async () => {
      hashes = await Promise.all(world.ids.map(id => world.ask(id, { op: 'hash' })));
      const [first] = hashes;
      return (
        first !== undefined &&
        hashes.every(reply => reply?.applied === first.applied && reply?.hash === first.hash)
      );
    }, AGREE_PATIENCE);
    const words = hashes
      .map((reply, at) => `${world.ids[at]}: ${reply?.hash} at ${reply?.applied}`)
      .join(', ');
    world.check(name, isEqual, words);
    const status = isEqual ? await this.#ask({ op: 'status' }) : undefined;
    const [first] = hashes;
    if (first === undefined || status === undefined) return undefined;
    return { hash: String(first.hash), applied: Number(first.applied), term: Number(status.term) };
  }

  async #restartAll(): Promise<void> {
    const world = this.#world;
    await Promise.all(world.ids.map(id => world.stopCleanly(id)));
    await world.revive(world.ids);
    await world.cluster.leader(SERVICE_PATIENCE);
  }
}

/** Says how long a node waited for a busy machine, if it was long enough to matter. */
function busyNote(lost: number): string {
  return lost < 100 ? '' : `, of which a node waited ${Math.round(lost)} ms for a processor`;
}
