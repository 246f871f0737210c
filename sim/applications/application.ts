import { getEventListeners } from 'node:events';
import { type Client, ClientError, connect } from '../../client/client.ts';
import { sleep } from '../../src/ports/clock.ts';
import type { Address } from '../../src/wire/address.ts';
import type { SimHost } from '../system/host.ts';
import type { Run } from './run.ts';

export const CLIENT_FAULTS = ['client pause', 'client close', 'client kill', 'reset', 'silence'] as const;
export type ClientFault = (typeof CLIENT_FAULTS)[number];

/** One use of the library, with its checks. It may reject with the error of a call. */
export type Workload = (application: Application) => Promise<void>;

/** The second of `close`, with a margin for a slow clock. */
const CLOSE_TIMEOUT_MS = 1_100;

/** A process that uses the client library. */
export class Application {
  readonly run: Run;
  readonly name: string;
  readonly host: SimHost;
  readonly client: Client;
  readonly etcdAddresses: readonly Address[];
  /** Outlives all calls, like the signal with which a server shuts down. It is never aborted. */
  readonly signal: AbortSignal = new AbortController().signal;
  /** The names of the workloads that are running. */
  readonly pending: string[] = [];
  state: 'running' | 'closed' | 'killed' = 'running';
  #pauses = 0;
  #lastValue = 0;

  constructor(run: Run, name: string, addresses: readonly string[], etcdAddresses: readonly Address[]) {
    this.run = run;
    this.name = name;
    this.etcdAddresses = etcdAddresses;
    const onThrow = (error: unknown): void => run.fail(name, error);
    this.host = run.simulation.createHost(name, { clockRate: run.randomClockRate(), onThrow });
    this.client = this.host.adopt(() => connect(addresses, { user: '', tls: false }));
  }

  /** Whether the process can react to anything now. */
  get isAwake(): boolean {
    return this.state !== 'killed' && !this.host.loop.isPaused;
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
    try {
      await workload(this);
      run.count(name, this.name);
    } catch (error) {
      if (error instanceof ClientError) this.#checkError(name, error);
      else run.fail(`${this.name} in ${name}`, error);
    }
    this.pending.splice(this.pending.indexOf(name), 1);
  }

  #checkError(workload: string, { code, message, op, address }: ClientError): void {
    const details = `${this.name} fails in ${workload} with ${code}: ${message}`;
    this.run.trace(details);
    // The timeout of a transaction includes the time that its callback takes.
    const isOwnDeadline = op === 'txn' && address === undefined;
    const blamesNode = code === 'NODE_UNREACHABLE' || (code === 'TIMEOUT' && !isOwnDeadline);
    this.run.check(
      'a call to a healthy cluster does not time out',
      !blamesNode || !this.run.isHealthy,
      details,
    );
  }

  /** Resolves when the fault is over. */
  async suffer(fault: ClientFault, durationMs: number): Promise<void> {
    const { run, host } = this;
    if (!this.isAwake) return;
    run.count(fault, this.name);
    if (fault === 'client close') await this.close();
    else if (fault === 'client kill') {
      this.state = 'killed';
      host.kill();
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

  async close(): Promise<void> {
    const { run, client, name } = this;
    if (this.state !== 'running') return;
    this.state = 'closed';
    const [startedAt, pauses] = [run.now, this.#pauses];
    await client.close();
    const isPrompt = run.now - startedAt < CLOSE_TIMEOUT_MS || this.#pauses > pauses;
    run.check('close takes at most a second', isPrompt, `${name} took ${run.now - startedAt} ms`);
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
