import { isDeepStrictEqual } from 'node:util';
import { MOVING_QUEUE } from '../../checks/recovery.ts';
import { timeLimitMs } from '../../checks/time-limit.ts';
import type { Cluster } from '../cluster.ts';
import type { Machine } from '../machine.ts';
import type { Run } from '../run.ts';
import { CONTEST_WAYS, Contest, type ContestWay } from './contest.ts';
import type { Operator } from './operator.ts';
import type { Part, Process, StartPart } from './part.ts';
import { KEY, sendRequests, VIEWS } from './readers.ts';
import { Registry } from './registry.ts';

/** The default, and one that outlasts the bound of the recovery, so that waiting for an expiry does not meet it. */
const TTLS_SECONDS = [10, 20];
const MAX_REASON_CHARS = 50;
const CHECK_INTERVAL_MS = 250;

/** What a fault may do to the applications while it lasts. A check excuses only that. */
export type Harm =
  /** A node refuses their login or their permission. */
  | 'denial'
  /** A quota keeps them from starting something. */
  | 'limit'
  /** They cannot renew their leases, although the cluster's time goes on. */
  | 'expiry'
  /** It leaves leases that they cannot revoke: those of a backup, or of a user who was removed and created again. */
  | 'orphans'
  /** The cluster forgets what has happened since a backup. */
  | 'rollback';

/** What a scenario decides in place of the seed. */
export interface FleetScript {
  readonly ttlSeconds?: number;
  readonly way?: ContestWay;
  readonly turnMs?: number;
}

/** All that an application has in common with its twin. */
interface Blueprint {
  readonly name: string;
  readonly addresses: readonly string[];
  /** Whether it wants the locks and the leadership. */
  readonly contends?: boolean;
  readonly parts: readonly (readonly [string, StartPart])[];
}

interface Application extends Process {
  readonly blueprint: Blueprint;
  readonly parts: ReadonlyMap<string, Part>;
}

/** The applications that live through the faults, and their twins, which start afterwards. */
export class Fleet {
  /** The one address of the application `local`, as with cron against the node on its machine. */
  readonly onlyNode: Machine;
  readonly ttlMs: number;
  readonly registry: Registry;
  readonly #run: Run;
  readonly #operator: Operator;
  readonly #contests: readonly Contest[];
  readonly #veterans: readonly Application[];
  readonly #twins = new Map<Application, Application>();
  readonly #harms = new Set<Harm>();
  #changes = 0;

  constructor(run: Run, cluster: Cluster, operator: Operator, script: FleetScript = {}) {
    const { rng } = run;
    const ttl = script.ttlSeconds ?? rng.pick(TTLS_SECONDS);
    this.#run = run;
    this.#operator = operator;
    this.ttlMs = ttl * 1_000;
    this.onlyNode = rng.pick(cluster.members);
    this.registry = new Registry(run, ttl);
    this.registry.follow(operator.client).catch(error => run.fail('the operator', error));
    const ways = script.way ? [script.way] : rng.shuffled(CONTEST_WAYS).slice(0, rng.between(1, 2));
    this.#contests = ways.map(way => new Contest(run, way, ttl, script.turnMs));
    const registering = ['registration', this.registry.join.bind(this.registry)] as const;
    // An application with few parts has no other traffic that would repair its connection.
    const some = (): Blueprint['parts'] =>
      rng
        .shuffled([...Object.entries(VIEWS), ['requests', sendRequests] as const])
        .slice(0, rng.between(1, 2));
    const maybe = (parts: Blueprint['parts']): Blueprint['parts'] => (rng.chance(0.5) ? parts : []);
    const blueprints = [
      { name: 'worker', addresses: cluster.addresses, contends: true, parts: maybe(some()) },
      { name: 'local', addresses: [this.onlyNode.address], contends: true, parts: maybe([registering]) },
      { name: 'server', addresses: cluster.addresses, parts: [registering, ...maybe(some())] },
      { name: 'reader', addresses: cluster.addresses, parts: some() },
    ];
    this.#veterans = blueprints.map(blueprint => this.#start(blueprint, blueprint.name));
  }

  get names(): string[] {
    return this.#veterans.map(({ name }) => name);
  }

  #start(blueprint: Blueprint, name: string): Application {
    const run = this.#run;
    const onThrow = (error: unknown): void => run.fail(name, error);
    const host = run.simulation.createHost(name, { clockRate: run.randomClockRate(), onThrow });
    const client = host.adopt(() => this.#operator.connectApplication(blueprint.addresses));
    client.on('connected', ({ address }) => run.trace(`${name} uses ${address}`));
    client.on('disconnected', ({ address, reason }) => run.trace(`${name} leaves ${address}: ${reason}`));
    const process = { run, name, host, client };
    const parts = new Map(blueprint.parts.map(([kind, start]) => [kind, start(process)]));
    if (blueprint.contends) for (const contest of this.#contests) contest.join(process);
    run.trace(`${name} starts: ${JSON.stringify({ ...blueprint, name, parts: [...parts.keys()] })}`);
    return { ...process, blueprint, parts };
  }

  /** Names the parts that have not worked yet. */
  get starting(): string[] {
    return this.#veterans.flatMap(({ name, parts }) =>
      [...parts].flatMap(([kind, part]) => (part.observe() === undefined ? [`the ${kind} of ${name}`] : [])),
    );
  }

  /** Describes the contenders, old ones and twins, that have had no turn since the repair. */
  get withoutTurn(): string[] {
    return this.#contests.flatMap(({ way, withoutTurn }) =>
      withoutTurn.map(name => `${name} has no turn in ${way}`),
    );
  }

  /** Tells the checks what the coming faults may do. */
  excuse(harms: readonly Harm[]): void {
    for (const harm of harms) this.#harms.add(harm);
    this.registry.mayExpire = this.#harms.has('expiry');
    for (const contest of this.#contests) contest.mayForgetHolder = this.#harms.has('rollback');
  }

  resetConnections(): void {
    const { network } = this.#run.simulation;
    for (const name of this.names) for (const socket of network.socketsOf(name)) socket.reset();
  }

  /** Changes the key that the views follow. */
  publish(): Promise<void> {
    this.#changes += 1;
    return this.#operator.request('set', { key: KEY, value: `change ${this.#changes}` });
  }

  /** Changes the key, some addresses and the holders, without waiting for it. */
  changeEverything(): void {
    this.publish().catch(error => this.#run.fail('the operator', error));
    this.registry.moveSome();
    for (const contest of this.#contests) contest.endTurn();
  }

  /** For this long, no lock may stay without a working holder for two TTLs, unless the contenders are refused. */
  async expectMovingQueues(durationMs: number): Promise<void> {
    const run = this.#run;
    const isExcused = this.#harms.has('denial') || this.#harms.has('limit');
    for (const contest of this.#contests) contest.startRound();
    const startedAt = run.now;
    // A queue that is overdue at the end is watched until it moves, since the limit may be longer than the phase.
    let isOverdue = false;
    while ((run.now < startedAt + durationMs || isOverdue) && run.violation === undefined) {
      await run.sleep(CHECK_INTERVAL_MS);
      isOverdue = false;
      for (const { way, vacantMs } of isExcused ? [] : this.#contests) {
        const blockedMs = Math.round(Math.min(vacantMs, run.now - startedAt));
        isOverdue ||= blockedMs > 2 * this.ttlMs;
        run.check(MOVING_QUEUE, blockedMs <= timeLimitMs(2 * this.ttlMs), `${way}: ${blockedMs} ms`);
      }
    }
  }

  startTwins(): void {
    for (const contest of this.#contests) contest.startRound();
    for (const veteran of this.#veterans)
      this.#twins.set(veteran, this.#start(veteran.blueprint, `${veteran.name}-twin`));
  }

  /** Describes each part that does not work like that of the twin, and each twin that does not work. */
  compareWithTwins(): string[] {
    return [...this.#twins].flatMap(([veteran, twin]) =>
      [...veteran.parts].flatMap(([kind, part]) => {
        const [seen, expected] = [part.observe(), twin.parts.get(kind)?.observe()];
        if (expected === undefined) return [`the ${kind} of ${twin.name} does not work`];
        if (isDeepStrictEqual(seen, expected) && part.failure === undefined) return [];
        const [got, wanted] = [seen, expected].map(value => JSON.stringify(value) ?? 'nothing');
        const reason =
          part.failure === undefined ? '' : ` (${part.failure.message.slice(0, MAX_REASON_CHARS)})`;
        return [`the ${kind} of ${veteran.name} has ${got}${reason}, and its twin ${wanted}`];
      }),
    );
  }

  kill(): void {
    for (const { host } of [...this.#veterans, ...this.#twins.values()]) host.kill();
  }
}
