import { getEventListeners } from 'node:events';
import { type Client, ClientError } from '../../client/client.ts';
import { onAbort } from '../../client/connection/signals.ts';
import { sleep } from '../../src/ports/clock.ts';
import type { Address } from '../../src/wire/address.ts';
import type { SimHost } from '../system/host.ts';
import { APPLICATION_LOGIN } from './access.ts';
import type { Run } from './run.ts';

export const CLIENT_FAULTS = ['client pause', 'client close', 'client kill', 'reset', 'silence'] as const;
export type ClientFault = (typeof CLIENT_FAULTS)[number];

/** One use of the library, with its checks. It may reject with the error of a call. `signal` is sometimes aborted. */
export type Workload = (application: Application, signal: AbortSignal) => Promise<void>;

/** What the callback of an application throws on purpose. */
class CallbackError extends Error {}

/** The errors that workloads cause for each other, without any fault. */
const CONTENTION_CODES: Readonly<Record<string, readonly string[]>> = {
  withLock: ['CONFLICT'],
  lock: ['CONFLICT'],
  once: ['CONFLICT'],
  transaction: ['CONFLICT'],
  promote: ['CONFLICT', 'COMPACTED'],
  rollback: ['CONFLICT', 'COMPACTED'],
};

/** The second of `close`, with a margin for a slow clock. */
const CLOSE_TIMEOUT_MS = 1_100;
/** Before that second, `close` gives a running callback up to two seconds to end. */
const CALLBACK_TIMEOUT_MS = 2_200;

/** A process that uses the client library. */
export class Application {
  readonly run: Run;
  readonly name: string;
  readonly host: SimHost;
  readonly client: Client;
  /** The etcd ports of the current members. */
  readonly etcdAddresses: () => readonly Address[];
  etcdToken: string | undefined;
  /** Outlives all calls, like the signal with which a server shuts down. It is never aborted. */
  readonly signal: AbortSignal = new AbortController().signal;
  /** The names of the workloads that are running. */
  readonly pending: string[] = [];
  state: 'running' | 'closed' | 'killed' = 'running';
  readonly #killListeners: (() => void)[] = [];
  readonly #closeController = new AbortController();
  #runningCallbacks = 0;
  #callbackEndedAt = 0;
  #pauses = 0;
  #lastValue = 0;

  constructor(run: Run, name: string, addresses: readonly string[], etcdAddresses: () => readonly Address[]) {
    this.run = run;
    this.name = name;
    this.etcdAddresses = etcdAddresses;
    const onThrow = (error: unknown): void => run.fail(name, error);
    this.host = run.simulation.createHost(name, { clockRate: run.randomClockRate(), onThrow });
    this.client = this.host.adopt(() => run.connect(addresses, APPLICATION_LOGIN));
  }

  /** Whether the process can react to anything now. */
  get isAwake(): boolean {
    return this.state !== 'killed' && !this.host.loop.isPaused;
  }

  /** Aborted just before the application closes its client. */
  get closing(): AbortSignal {
    return this.#closeController.signal;
  }

  /** Returns a function that tells whether the process has been paused since this call. */
  trackPauses(): () => boolean {
    const pauses = this.#pauses;
    return () => this.#pauses > pauses;
  }

  /** Returns a function that tells whether any fault can have affected the process since this call. */
  trackFaults(): () => boolean {
    const wasPaused = this.trackPauses();
    return () => wasPaused() || this.state !== 'running' || !this.run.isHealthy;
  }

  /** Checks a promise that the library must keep without waiting for a node or a timer. */
  expectSoon(promise: string, isKept: () => boolean): void {
    this.host.clock.after(1, () => this.run.check(promise, isKept(), this.name));
  }

  /** Returns a function that cancels the check. */
  expectEndOnAbort(signal: AbortSignal, hasEnded: () => boolean): () => void {
    return onAbort(signal, () => this.expectSoon('aborting its signal ends a wait at once', hasEnded));
  }

  throwSometimes(): void {
    if (this.run.rng.chance(0.25)) throw new CallbackError();
  }

  uniqueValue(): string {
    this.#lastValue += 1;
    return `${this.name}.${this.#lastValue}`;
  }

  /** Waits for a random time with this mean, or until the signal is aborted. */
  idle(meanMs: number, signal?: AbortSignal): Promise<void> {
    return sleep(this.host.clock, this.run.rng.exponential(meanMs), signal);
  }

  /** Never rejects. */
  async perform(name: string, workload: Workload): Promise<void> {
    const { run } = this;
    this.pending.push(name);
    run.trace(`${this.name} starts ${name}`);
    const controller = run.rng.chance(0.25) ? new AbortController() : undefined;
    if (controller) void this.idle(run.rng.pick([5, 300])).then(() => controller.abort());
    const signal = controller?.signal ?? this.signal;
    const hadFault = this.trackFaults();
    try {
      await workload(this, signal);
      run.count(name, this.name);
    } catch (error) {
      if (error instanceof ClientError) {
        const details = `${this.name} fails in ${name} with ${error.code}: ${error.message}`;
        run.trace(details);
        const isExplained = this.#isExplained(error, name, signal, hadFault());
        run.check('a call fails only with an error that a fault explains', isExplained, details);
      } else if (!(error instanceof CallbackError)) run.fail(`${this.name} in ${name}`, error);
    }
    this.pending.splice(this.pending.indexOf(name), 1);
  }

  #isExplained(error: ClientError, workload: string, signal: AbortSignal, hadFault: boolean): boolean {
    const { code, op, address } = error;
    if (error.name === 'AbortError') return signal.aborted && error.cause === signal.reason;
    if (CONTENTION_CODES[workload]?.includes(code)) return true;
    // The timeout of a transaction includes the time that its callback takes.
    if (code === 'TIMEOUT' && op === 'txn' && address === undefined) return true;
    // The caller of etcd's Lock gives up after a while, and does not renew its lease.
    if (workload.startsWith('etcd')) return hadFault || workload === 'etcd lock';
    // The other recipes replace a lease that has expired.
    if (code === 'LEASE_NOT_FOUND') return hadFault && (workload === 'lease' || workload === 'keep');
    if (this.state === 'closed' && (code === 'SHUTTING_DOWN' || code === 'LEADER_LOST')) return true;
    return error.retry && !this.run.isHealthy;
  }

  /** Resolves when the fault is over. */
  async suffer(fault: ClientFault, durationMs: number): Promise<void> {
    const { run, host } = this;
    if (!this.isAwake) return;
    run.count(fault, this.name);
    if (fault === 'client close') {
      // If the process is killed meanwhile, `close` never settles.
      await new Promise<void>((resolve, reject) => {
        this.#killListeners.push(resolve);
        this.close().then(resolve, reject);
      });
    } else if (fault === 'client kill') {
      this.state = 'killed';
      host.kill();
      for (const listener of this.#killListeners) listener();
    } else if (fault === 'client pause') {
      this.#pauses += 1;
      host.pause();
      await run.sleep(durationMs);
      run.trace(`${this.name} resumes`);
      host.resume();
    } else {
      run.isHealthy = false;
      for (const socket of run.simulation.network.socketsOf(this.name)) socket[fault]();
    }
  }

  /** Runs work that `close` has to wait for, such as a callback of `withLock`. */
  async runCallback<T>(work: () => Promise<T>): Promise<T> {
    this.#runningCallbacks += 1;
    try {
      return await work();
    } finally {
      this.#runningCallbacks -= 1;
      this.#callbackEndedAt = this.run.now;
    }
  }

  async close(): Promise<void> {
    const { run, client, name } = this;
    if (this.state !== 'running') return;
    this.state = 'closed';
    this.#closeController.abort();
    const [startedAt, wasPaused] = [run.now, this.trackPauses()];
    await client.close();
    const freeAt = this.#runningCallbacks > 0 ? run.now : Math.max(this.#callbackEndedAt, startedAt);
    const waitMs = Math.min(freeAt - startedAt, CALLBACK_TIMEOUT_MS);
    const isPrompt = run.now - startedAt < waitMs + CLOSE_TIMEOUT_MS || wasPaused();
    run.check(
      'close takes at most a second after its wait for callbacks',
      isPrompt,
      `${name} took ${run.now - startedAt} ms`,
    );
    const details = `${name}: ${client.unreleased?.message}`;
    run.check(
      'close releases everything in a healthy cluster',
      !client.unreleased || !run.isHealthy,
      details,
    );
  }
}

/** Counts the listeners of a signal, and the results of `AbortSignal.any`, which Node.js keeps in a set on it. */
export function countReferences(signal: AbortSignal): number {
  const properties = Object.getOwnPropertySymbols(signal).map(key => Reflect.get(signal, key));
  const dependants = properties.find(value => typeof value?.add === 'function')?.size ?? 0;
  return getEventListeners(signal, 'abort').length + dependants;
}
