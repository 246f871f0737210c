import type { Client } from '../../../client/client.ts';
import { timeLimitMs } from '../../checks/time-limit.ts';
import {
  type Changes,
  DelayMeter,
  HONESTY,
  MAX_DELAY_MS,
  STABILITY,
  TIMELINESS,
} from '../../checks/timeliness.ts';
import type { SimHost } from '../../system/host.ts';
import { APPLICATION_LOGIN } from '../access.ts';
import type { Run } from '../run.ts';
import {
  changeIn,
  IDLE_PREFIX,
  KEY,
  LONG_TTL_SECONDS,
  PREFIX,
  type Publisher,
  SERVICE,
} from './publisher.ts';

export const VIEWS = ['cached', 'settings', 'services', 'watch'] as const;
export const WAITERS = ['lock', 'election'] as const;
export type Way = (typeof VIEWS)[number] | (typeof WAITERS)[number];

interface Observer {
  readonly way: Way;
  readonly meter: DelayMeter;
  /** A waiter cannot tell. */
  isCurrent?: () => boolean;
}

/** An application that sends nothing of its own, and follows the changes of the publisher in some ways. */
export class Follower {
  readonly name: string;
  /** How long a change may take to arrive. Infinite while the follower cannot reach a healthy node. */
  maxDelayMs = MAX_DELAY_MS;
  /** The addresses that the client must not leave once it uses one. */
  staysAt: readonly string[] = [];
  readonly #run: Run;
  readonly #host: SimHost;
  readonly #client: Client;
  readonly #observers: Observer[] = [];

  /** It starts at the first address. */
  constructor(run: Run, name: string, addresses: readonly string[]) {
    this.name = name;
    this.#run = run;
    const onThrow = (error: unknown): void => run.fail(name, error);
    this.#host = run.simulation.createHost(name, { clockRate: run.randomClockRate(), onThrow });
    this.#client = this.#host.adopt(() => run.connect(addresses, { ...APPLICATION_LOGIN, shuffle: false }));
    this.#client.on('connected', ({ address }) => run.trace(`${name} uses ${address}`));
    this.#client.on('disconnected', ({ address, reason }) => {
      const details = `${name} leaves ${address}: ${reason}`;
      run.trace(details);
      run.check(STABILITY, !this.staysAt.includes(address), details);
    });
  }

  get delaysMs(): number[] {
    return this.#observers.flatMap(({ meter }) => meter.delaysMs);
  }

  /** Whether an observer lacks a change, and must yet either get it or notice that. */
  get isWaiting(): boolean {
    const mustCatchUp = Number.isFinite(this.maxDelayMs);
    return this.#observers.some(
      ({ meter, isCurrent }) => meter.lagMs !== undefined && (mustCatchUp || isCurrent?.() === true),
    );
  }

  /** Names the observers that lack a change, or say that they may. */
  get laggards(): string[] {
    return this.#observers
      .filter(({ meter, isCurrent }) => meter.lagMs !== undefined || isCurrent?.() === false)
      .map(({ way }) => `the ${way} of ${this.name}`);
  }

  /** A waiter is in its queue when this resolves. A view may still be loading. */
  async follow(way: Way, publisher: Publisher): Promise<void> {
    const client = this.#client;
    this.#run.count(`${way} follower`, this.name);
    if (way === 'lock' || way === 'election') return this.#wait(way, await publisher.hold(way, this.name));
    const observer = this.#addObserver(way, publisher.changes);
    const see = (text: string | null | undefined): void => observer.meter.recordSeen(changeIn(text));
    if (way === 'cached') {
      const cache = client.cached(PREFIX);
      observer.isCurrent = () => cache.isCurrent;
      cache.onChange(() => see(cache.get(KEY)));
      this.#inBackground(cache.ready.then(() => see(cache.get(KEY))));
    } else if (way === 'settings') {
      const settings = client.settings([`optional:${IDLE_PREFIX}`, PREFIX], { change: '' });
      observer.isCurrent = () => settings.$isCurrent;
      settings.$onChange(() => see(settings.change));
      this.#inBackground(settings.$ready.then(() => see(settings.change)));
    } else if (way === 'services') {
      const services = client.services(SERVICE);
      observer.isCurrent = () => services.isCurrent;
      services.onChange(([instance]) => see(instance?.address));
      this.#inBackground(services.ready.then(() => see(services.list()[0]?.address)));
    } else this.#inBackground(this.#watch(observer));
  }

  async #watch(observer: Observer): Promise<void> {
    const onCurrent = (isCurrent: boolean): void => {
      observer.isCurrent = () => isCurrent;
    };
    for await (const update of this.#client.watch({ key: KEY }, { initial: true, onCurrent }))
      observer.meter.recordSeen(changeIn(JSON.stringify(update)));
  }

  #wait(way: (typeof WAITERS)[number], handover: Changes): Promise<void> {
    const { meter } = this.#addObserver(way, handover);
    const [client, name] = [this.#client, this.name];
    return new Promise((resolve, reject) => {
      const options = { ttl: LONG_TTL_SECONDS, onWait: () => resolve() };
      const turn = way === 'lock' ? client.lock(name, options) : client.elect(name, name, options);
      this.#inBackground(turn.then(() => meter.recordSeen(1)));
      turn.catch(reject);
    });
  }

  #addObserver(way: Way, changes: Changes): Observer {
    const observer = { way, meter: new DelayMeter(changes) };
    this.#observers.push(observer);
    return observer;
  }

  #inBackground(work: Promise<unknown>): void {
    work.catch(error => this.#run.fail(this.name, error));
  }

  check(): void {
    for (const { way, meter, isCurrent } of this.#observers) {
      const { lagMs = 0, delaysMs } = meter;
      // A delay may have ended since the last check.
      const longestMs = Math.max(lagMs, ...delaysMs);
      if (longestMs <= MAX_DELAY_MS) continue;
      const details = `the ${way} of ${this.name} has lacked a change for ${longestMs} ms`;
      this.#run.check(HONESTY, lagMs <= timeLimitMs(MAX_DELAY_MS) || isCurrent?.() !== true, details);
      this.#run.check(TIMELINESS, longestMs <= timeLimitMs(this.maxDelayMs), details);
    }
  }

  kill(): void {
    this.#host.kill();
  }
}
