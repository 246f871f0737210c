import { TIMEOUT, usualTimeout } from '../src/wire/limits.ts';
import type { Success } from '../src/wire/reply.ts';
import { excerpt } from '../src/wire/text.ts';
import { parseTargets } from './addresses.ts';
import { Call, type Fields } from './call.ts';
import { type ClientError, localError, traced } from './errors.ts';
import { Exchange } from './exchange.ts';
import type { Stream, StreamListener } from './link.ts';
import { type ClientEvents, Monitor } from './monitor.ts';
import { type CallOptions, type ClientOptions, checkOptions } from './options.ts';
import type { ClientContext } from './recipes/context.ts';
import { notRevoked } from './recipes/lease.ts';
import { followLeader } from './recipes/watch.ts';
import { clearTimeout, setTimeout } from './timers.ts';

/** Milliseconds that `close` waits for the cluster to end the leases of the client. */
const CLOSE_TIMEOUT = 1_000;

/**
 * What a client and its recipes share: the exchange of requests and replies, and everything that has to be ended when
 * the client is closed.
 */
export class Root implements ClientContext {
  readonly timeout: number;
  /** The timeout that the program has chosen for all requests. */
  readonly #chosenTimeout: number | undefined;
  readonly failFast: boolean;
  readonly #exchange: Exchange;
  readonly #monitor = new Monitor();
  readonly #scheme: string;
  /** The function that ends each open handle, and the time at which it ends by itself, if it has one. */
  readonly #handles = new Map<() => Promise<void>, (() => number) | undefined>();
  #closing: Promise<void> | undefined;
  #unreleased: ClientError | undefined;

  constructor(addresses: string | readonly string[], options: ClientOptions) {
    checkOptions('connect', options);
    const { failFast = false, session = true, shuffle = true, lookup, timeout } = options;
    this.timeout = timeout ?? TIMEOUT;
    this.#chosenTimeout = timeout;
    this.failFast = failFast;
    const targets = parseTargets(addresses, options);
    const secure = targets.tls === undefined ? '' : 's';
    this.#scheme = targets.isGrpc ? `grpc${secure}://` : secure && 'raftlines://';
    this.#exchange = new Exchange(targets.addresses, {
      dial: targets.dial,
      failFast,
      ...(lookup && { find: lookup }),
      shuffle,
      monitor: this.#monitor,
      session: session === true ? {} : session === false ? undefined : session,
    });
  }

  /** Whether the program has set `timeout`, which then also limits the wait for a watch or a registration to start. */
  get hasExplicitTimeout(): boolean {
    return this.#chosenTimeout !== undefined;
  }

  get address(): string {
    return `${this.#scheme}${this.#exchange.address}`;
  }

  get clusterLevel(): number {
    return this.#exchange.clusterLevel;
  }

  get clusterReplaced(): AbortSignal {
    return this.#exchange.clusterReplaced;
  }

  get isClosing(): boolean {
    return this.#closing !== undefined;
  }

  get unreleased(): ClientError | undefined {
    return this.#unreleased;
  }

  on<Name extends keyof ClientEvents>(event: Name, listener: (news: ClientEvents[Name]) => void): () => void {
    if (event === 'connected' || event === 'disconnected')
      return this.#monitor.on(event, listener as () => void);
    if (event !== 'leader') {
      const words = `a client tells of "connected", "disconnected" and "leader", not of ${excerpt(String(event))}`;
      throw localError('BAD_REQUEST', words, { op: 'on' });
    }
    const stop = new AbortController();
    const end = () => stop.abort();
    const forget = this.endOnClose(async () => end());
    void followLeader(this, listener as (leader: ClientEvents['leader']) => void, stop.signal).then(forget);
    return end;
  }

  request(op: string, fields: Fields, options: CallOptions = {}): Promise<Success> {
    return this.#submit(op, fields, options, false) as Promise<Success>;
  }

  requestLine(op: string, fields: Fields, options: CallOptions = {}): Promise<string> {
    return this.#submit(op, fields, options, true) as Promise<string>;
  }

  #submit(op: string, fields: Fields, options: CallOptions, wantsLine: boolean): Promise<unknown> {
    return new Promise(resolve => {
      checkOptions(op, options);
      const { timeout = this.#chosenTimeout, signal } = options;
      const caller = this.#monitor.isPrinting ? new Error() : undefined;
      const fail = (error: Error) => resolve(traced(error, caller));
      const usual = usualTimeout(op);
      const sentTimeout = timeout === undefined && usual > TIMEOUT ? usual : undefined;
      const call = new Call(
        { op, fields, timeout: timeout ?? TIMEOUT, sentTimeout, wantsLine },
        resolve,
        fail,
      );
      this.#exchange.submit(call, signal);
    });
  }

  open(op: string, fields: Fields, listener: StreamListener): Stream {
    return this.#exchange.open(op, fields, this.timeout, listener);
  }

  canonicalKey(key: string): string {
    return key;
  }

  switchNode(why: string): void {
    this.#exchange.switchNode(why);
  }

  endOnClose(end: () => Promise<void>, until?: () => number): () => void {
    this.#handles.set(end, until);
    return () => this.#handles.delete(end);
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const until = await this.#endHandles();
    if (until !== undefined) this.#unreleased = notRevoked(until);
    await this.#exchange.close();
  }

  /**
   * Ends all handles. If the cluster does not confirm that in time, resolves with the time at which the last lease ends
   * by itself.
   */
  async #endHandles(): Promise<number | undefined> {
    if (this.#handles.size === 0) return undefined;
    const ends = Promise.allSettled([...this.#handles.keys()].map(end => end()));
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<void>(resolve => {
      timer = setTimeout(resolve, CLOSE_TIMEOUT);
    });
    await Promise.race([ends, late]);
    clearTimeout(timer);
    const left = [...this.#handles.values()].flatMap(until => until?.() ?? []);
    return left.length === 0 ? undefined : Math.max(...left);
  }
}
