import { ALLOWANCES } from '../../checks/allowances.ts';
import { AVAILABILITY, MAX_GAP_MS } from '../../checks/availability.ts';
import { timeLimitMs } from '../../checks/time-limit.ts';
import { MAX_DELAY_MS, STABILITY } from '../../checks/timeliness.ts';
import { startBalancer } from '../../system/balancer.ts';
import type { Machine } from '../machine.ts';
import { EtcdWatch } from './etcd-watch.ts';
import { Follower, VIEWS, WAITERS, type Way } from './follower.ts';
import type { Publisher } from './publisher.ts';
import type { Scene, Trouble } from './troubles.ts';

const MAX_WAYS_PER_FOLLOWER = 3;

/**
 * The applications that wait for the publisher's changes. A seed has only some of them, so that a broken node may have no
 * watcher until one moves to it.
 */
export class Audience {
  readonly #scene: Scene;
  readonly #trouble: Trouble;
  readonly #publisher: Publisher;
  readonly #healthyAddresses: readonly string[];
  readonly #victimAddresses: readonly string[];
  readonly #followers: Follower[] = [];
  #etcdWatch: EtcdWatch | undefined;
  #leader: Machine | undefined;
  /** When a leader last gave way on slow disks, while another node had a higher priority. */
  #handedOverAt: number | undefined;

  constructor(scene: Scene, trouble: Trouble, publisher: Publisher) {
    this.#scene = scene;
    this.#trouble = trouble;
    this.#publisher = publisher;
    this.#healthyAddresses = scene.run.rng.shuffled(scene.healthy).map(({ address }) => address);
    this.#victimAddresses = scene.victims.map(({ address }) => address);
  }

  /** Of the followers that have the usual bound. */
  get delaysMs(): number[] {
    return this.#followers.flatMap(({ maxDelayMs, delaysMs }) =>
      maxDelayMs === MAX_DELAY_MS ? delaysMs : [],
    );
  }

  /** Whether somebody lacks a change, and must get it or notice that without a repair. */
  get isWaiting(): boolean {
    return this.#followers.some(({ isWaiting }) => isWaiting) || this.#etcdWatch?.isLagging === true;
  }

  get laggards(): string[] {
    return this.#followers.flatMap(({ laggards }) => laggards);
  }

  /** Resolves when all have the first change. */
  async gather(): Promise<void> {
    const { run, victims, hasEtcdWatch } = this.#scene;
    const { rng } = run;
    const [victim] = victims as [Machine];
    const [healthy, broken] = [this.#healthyAddresses, this.#victimAddresses];
    const { isSilent, stopsService } = this.#trouble;
    if (
      victim.options.etcd !== undefined &&
      !isSilent &&
      !stopsService &&
      (hasEtcdWatch ?? rng.chance(0.5))
    ) {
      this.#etcdWatch = new EtcdWatch(run, this.#publisher.changes);
      await this.#etcdWatch.open(victim.options.etcd);
    }
    await this.#publisher.publish();
    await this.#start('mover', [...broken, ...healthy]);
    if (rng.chance(0.5)) await this.#start('bystander', [...healthy, ...broken]);
    if (rng.chance(0.5)) {
      const stranded = await this.#start('stranded', [victim.address]);
      stranded.maxDelayMs = Number.POSITIVE_INFINITY;
    }
    if (rng.chance(0.5)) await this.#startBehindBalancer();
    await run.expectWithin(MAX_DELAY_MS, 'a view loads', () => this.laggards);
    const goodAddresses = this.#trouble.affectsAll ? [...healthy, ...broken] : healthy;
    for (const follower of this.#followers) follower.staysAt = goodAddresses;
  }

  /** Nodes recover one after another, so for a moment some are better than others. */
  allowMoves(): void {
    for (const follower of this.#followers) follower.staysAt = [];
  }

  /** An application that starts during the trouble, and tries the victims first. */
  async addLatecomer(): Promise<void> {
    if (this.#trouble.stopsService) return;
    await this.#start('latecomer', [...this.#victimAddresses, ...this.#healthyAddresses], VIEWS);
  }

  /** The balancer chooses a victim first, and perhaps again. */
  async #startBehindBalancer(): Promise<void> {
    const { run, victims, healthy } = this.#scene;
    const unluckyConnections = run.rng.pick([0, 0, 1, 2, 3]);
    let connections = 0;
    const address = startBalancer(run.simulation.createHost('balancer'), () => {
      connections += 1;
      return run.rng.pick(connections <= 1 + unluckyConnections ? victims : healthy).options.listen;
    });
    const follower = await this.#start('balanced-follower', [address]);
    follower.maxDelayMs += unluckyConnections * ALLOWANCES.unluckyConnection.delayMs;
  }

  async #start(
    name: string,
    addresses: readonly string[],
    ways: readonly Way[] = [...VIEWS, ...WAITERS],
  ): Promise<Follower> {
    const { run } = this.#scene;
    const follower = new Follower(run, name, addresses);
    this.#followers.push(follower);
    for (const way of run.rng.shuffled(ways).slice(0, run.rng.between(1, MAX_WAYS_PER_FOLLOWER)))
      await follower.follow(way, this.#publisher);
    return follower;
  }

  check(): void {
    this.#observeLeader();
    this.#checkHandover();
    for (const follower of this.#followers) follower.check();
    this.#etcdWatch?.check();
    const end = this.#etcdWatch?.end;
    if (this.#trouble.affectsAll && this.#handedOverAt === undefined)
      this.#scene.run.check(STABILITY, end === undefined, `an etcd watch ends: ${end}`);
  }

  /** See `ALLOWANCES.preferredHandover`. After that election too, the nodes catch up one after another. */
  #observeLeader(): void {
    const { run, cluster } = this.#scene;
    const priorityOf = ({ options }: Machine): number => run.priorities?.[options.id] ?? 0;
    const previous = this.#leader;
    this.#leader = cluster.members.find(({ isLeader }) => isLeader);
    if (previous === undefined || previous === this.#leader || !this.#trouble.slowsDisks) return;
    if (!cluster.members.some(member => priorityOf(member) > priorityOf(previous))) return;
    this.#handedOverAt = run.now;
    this.allowMoves();
  }

  #checkHandover(): void {
    if (this.#handedOverAt === undefined || this.#leader !== undefined) return;
    const { run } = this.#scene;
    const elapsedMs = Math.round(run.now - this.#handedOverAt);
    const limitMs = timeLimitMs(MAX_GAP_MS + ALLOWANCES.preferredHandover.delayMs);
    run.check(AVAILABILITY, elapsedMs <= limitMs, `no leader ${elapsedMs} ms after a handover`);
  }

  kill(): void {
    for (const process of [...this.#followers, this.#etcdWatch]) process?.kill();
  }
}
