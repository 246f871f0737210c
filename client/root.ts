import { type Clock, sleep } from '../src/ports/clock.ts';
import { Resolver } from '../src/ports/resolver.ts';
import { formatAddress } from '../src/wire/address.ts';
import { DEFAULT_REQUEST_TIMEOUT_MS, defaultTimeoutMs } from '../src/wire/limits.ts';
import { isMutating, OPS, type OpName } from '../src/wire/ops.ts';
import type { ListedPolicy } from '../src/wire/policy-ops.ts';
import { excerpt } from '../src/wire/text.ts';
import { Identity } from './age/identity.ts';
import { parseTargets } from './connection/addresses.ts';
import { AwakeClock } from './connection/awake-clock.ts';
import { backgroundClock, captureScope, inBackground } from './connection/background.ts';
import { Call, type Fields, type ReplyTo } from './connection/call.ts';
import { Exchange } from './connection/exchange.ts';
import type { Stream, StreamListener } from './connection/link.ts';
import { type ClientEvents, ConnectionMonitor } from './connection/monitor.ts';
import { currentPlatform } from './connection/platform.ts';
import { endWithError, startTrace, traceOpening } from './connection/tracing.ts';
import type { ClientIdentity, RunningCallback, UntypedContext } from './context/context.ts';
import { resolveAnchors } from './context/guards.ts';
import { type PursuitOptions, Pursuits } from './context/pursuits.ts';
import { notRevokedError } from './coordination/lease.ts';
import { RequestEncrypter } from './encryption/request-encrypter.ts';
import { type ClientError, closedError, localError, rethrowWithCallerStack } from './errors.ts';
import { type CallOptions, type ClientOptions, checkOptions, rejectUnsupportedOptions } from './options.ts';
import { followLeader } from './views/watch.ts';

/** How long `close` waits for the cluster to revoke the client's leases. */
const CLOSE_TIMEOUT_MS = 1_000;
/** How long `close` waits for a callback before it releases the callback's lock or leadership. */
const CALLBACK_TIMEOUT_MS = 2_000;

/** Lets a command that checks which node has answered use the last good answers of its process. */
export const RESOLVER: unique symbol = Symbol('resolver');

export interface RootOptions extends ClientOptions {
  readonly [RESOLVER]?: Resolver;
}

/** What `close` releases. See `ClientContext.endOnClose`. */
interface Handle {
  readonly end: () => Promise<void>;
  readonly expiresBy: (() => number) | undefined;
  readonly callback: RunningCallback | undefined;
}

/** The state that a client and its recipes share: the request exchange, and the handles to release on close. */
export class RootContext implements UntypedContext {
  readonly clock: Clock;
  readonly awakeClock: Clock;
  readonly random: () => number;
  readonly processName: () => string;
  readonly timeout: number;
  readonly #explicitTimeout: number | undefined;
  readonly failFast: boolean;
  readonly ageIdentity: Identity | undefined;
  readonly openViews: UntypedContext['openViews'] = new Set();
  readonly #encrypter: RequestEncrypter;
  readonly #exchange: Exchange;
  readonly #monitor: ConnectionMonitor;
  readonly #pursuits: Pursuits;
  readonly #scheme: string;
  readonly #addresses: readonly string[];
  readonly #user: string;
  readonly #handles = new Set<Handle>();
  readonly #closeController = new AbortController();
  readonly #hasLookup: boolean;
  #inLookupScope: typeof inBackground | undefined;
  #closed: Promise<void> | undefined;
  #unreleased: ClientError | undefined;

  constructor(addresses: string | readonly string[], options: RootOptions) {
    checkOptions('connect', options);
    const { failFast = false, session = true, shuffle = true, lookup, timeout } = options;
    this.clock = backgroundClock(currentPlatform().clock);
    this.awakeClock = new AwakeClock(this.clock);
    const resolver = options[RESOLVER] ?? Resolver.of(currentPlatform()).forNewClient();
    const platform = { ...currentPlatform(), clock: this.awakeClock, resolver };
    this.random = platform.random;
    this.processName = platform.processName;
    this.#monitor = new ConnectionMonitor(this.clock);
    this.#pursuits = new Pursuits(this);
    for (const event of ['connected', 'disconnected'] as const)
      this.#monitor.on(event, () => this.#pursuits.forgetUse());
    this.timeout = timeout ?? DEFAULT_REQUEST_TIMEOUT_MS;
    this.#explicitTimeout = timeout;
    this.failFast = failFast;
    this.#hasLookup = lookup !== undefined;
    this.ageIdentity = options.identity === undefined ? undefined : new Identity(options.identity);
    const targets = parseTargets(addresses, options, platform);
    this.#addresses = targets.addresses.map(formatAddress);
    this.#user = targets.login?.user ?? '';
    this.#encrypter = new RequestEncrypter(this, targets.login !== undefined);
    const tlsSuffix = targets.tls === undefined ? '' : 's';
    this.#scheme = targets.isGrpc ? `grpc${tlsSuffix}://` : tlsSuffix && 'raftlines://';
    this.#exchange = new Exchange(targets.addresses, {
      platform,
      dial: targets.dial,
      failFast,
      ...(lookup && { find: (name: string) => (this.#inLookupScope ?? inBackground)(() => lookup(name)) }),
      shuffle,
      monitor: this.#monitor,
      encrypter: this.#encrypter,
      isOnlyPursuing: () => this.#pursuits.isSoleUser,
      session: session === true ? {} : session === false ? undefined : session,
    });
  }

  /** Whether the program has set `timeout`, which then also limits the wait for a watch or a registration to start. */
  get hasExplicitTimeout(): boolean {
    return this.#explicitTimeout !== undefined;
  }

  get address(): string {
    return `${this.#scheme}${this.#exchange.address}`;
  }

  get identity(): ClientIdentity {
    const id = this.#exchange.clusterId;
    return { addresses: this.#addresses, user: this.#user, cluster: id ? `${id.cluster} ${id.origin}` : '' };
  }

  get isUnreachable(): boolean {
    return this.#exchange.isUnreachable;
  }

  get clusterReplaced(): AbortSignal {
    return this.#exchange.clusterReplaced;
  }

  get closing(): AbortSignal {
    return this.#closeController.signal;
  }

  get unreleased(): ClientError | undefined {
    return this.#unreleased;
  }

  on<Name extends keyof ClientEvents>(
    event: Name,
    listener: (payload: ClientEvents[Name]) => void,
  ): () => void {
    if (event === 'connected' || event === 'disconnected')
      return this.#monitor.on(event, listener as () => void);
    if (event !== 'leader') {
      const message = `unknown event ${excerpt(String(event))}; the events are "connected", "disconnected" and "leader"`;
      throw localError('BAD_REQUEST', message, { op: 'on' });
    }
    const stopController = new AbortController();
    const end = () => stopController.abort();
    const unregister = this.endOnClose(async () => end());
    const inOwnerScope = captureScope();
    const onLeader = (leader: ClientEvents['leader']) =>
      inOwnerScope(() => listener(leader as ClientEvents[Name]));
    void inBackground(() => followLeader(this, onLeader, stopController.signal).then(unregister));
    return end;
  }

  request<Op extends string>(op: Op, fields: Fields, options: CallOptions = {}): Promise<ReplyTo<Op>> {
    return this.#submit(op, fields, options, false) as Promise<ReplyTo<Op>>;
  }

  requestLine(op: string, fields: Fields, options: CallOptions = {}): Promise<string> {
    return this.#submit(op, fields, options, true) as Promise<string>;
  }

  pursue(op: 'revoke', fields: Fields, options: PursuitOptions): void {
    const send = (callOptions: CallOptions) => this.#submit(op, fields, callOptions, false, true);
    void inBackground(() => this.#pursuits.run(send, options));
  }

  mayEncrypt(key: string): boolean {
    return this.#encrypter.prefixes.covers(key);
  }

  #submit(
    op: string,
    rawFields: Fields,
    options: CallOptions,
    wantsLine: boolean,
    isPursued = false,
  ): Promise<unknown> {
    return new Promise(resolve => {
      checkOptions(op, options);
      if (Object.hasOwn(OPS, op) && isMutating(op as OpName)) rejectUnsupportedOptions(op, options);
      this.#noteUse();
      const fields = resolveAnchors(rawFields);
      if (op === 'set-policy' && fields.encrypt !== undefined)
        this.#encrypter.prefixes.add([String(fields.prefix)]);
      const endTrace = startTrace(op, fields, this.#exchange);
      const succeed = (reply: unknown, address?: string) => {
        endTrace?.('ok', address);
        if (!isPursued) this.#pursuits.recordUse();
        resolve(op === 'policies' && !wantsLine ? this.#notePolicies(reply) : reply);
      };
      const { timeout = this.#explicitTimeout, signal } = options;
      const callSite = this.#monitor.isDebugEnabled ? new Error() : undefined;
      const fail = (error: ClientError) => {
        endWithError(endTrace, error);
        resolve(rethrowWithCallerStack(error, callSite));
      };
      const defaultTimeout = defaultTimeoutMs(op);
      const sentTimeout =
        timeout === undefined && defaultTimeout > DEFAULT_REQUEST_TIMEOUT_MS ? defaultTimeout : undefined;
      const request = { op, fields, timeout: timeout ?? DEFAULT_REQUEST_TIMEOUT_MS, sentTimeout, wantsLine };
      try {
        const call = new Call(this.awakeClock, request, succeed, fail);
        call.isPursued = isPursued;
        inBackground(() => this.#exchange.submit(call, signal));
      } catch (error) {
        endWithError(endTrace, error);
        throw this.#encrypter.explainRejection(op, fields, error);
      }
    });
  }

  /** The application's `lookup` runs in the context of the first call, since it may read an `AsyncLocalStorage`. */
  #noteUse(): void {
    if (this.#hasLookup) this.#inLookupScope ??= captureScope();
  }

  #notePolicies(page: unknown): unknown {
    const { policies = [] } = page as { readonly policies?: readonly ListedPolicy[] };
    this.#encrypter.prefixes.add(
      policies.flatMap(({ prefix, encrypt }) => (encrypt === undefined ? [] : prefix)),
    );
    return page;
  }

  open(op: string, fields: Fields, listener: StreamListener): Stream {
    this.#noteUse();
    const open = (receiver: StreamListener) =>
      inBackground(() => this.#exchange.open(op, fields, this.timeout, receiver));
    const endTrace = startTrace(op, fields, this.#exchange);
    const observed = this.#pursuits.observe(listener);
    return endTrace === undefined ? open(observed) : traceOpening(endTrace, observed, open);
  }

  canonicalKey(key: string): string {
    return key;
  }

  absoluteKey(key: string): string {
    return key;
  }

  openSession(): void {
    inBackground(() => this.#exchange.openSession(this.timeout));
  }

  switchNode(reason: string, minServedMs?: number): void {
    this.#exchange.switchNode(reason, minServedMs);
  }

  disconnectIfUnused(): void {
    this.#exchange.disconnectIfUnused();
  }

  endOnClose(end: () => Promise<void>, expiresBy?: () => number, callback?: RunningCallback): () => void {
    // A view makes all its requests in the background.
    this.#noteUse();
    const handle = { end, expiresBy, callback };
    this.#handles.add(handle);
    return () => this.#handles.delete(handle);
  }

  close(): Promise<void> {
    this.#closeController.abort(closedError('lock'));
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    const expiresBy = await this.#closeHandles();
    if (expiresBy !== undefined) this.#unreleased = notRevokedError(this.clock, expiresBy);
    await this.#exchange.close();
  }

  /** Releases all handles. If that is not confirmed in time, resolves with the expiry time of the last lease. */
  async #closeHandles(): Promise<number | undefined> {
    if (this.#handles.size === 0) return undefined;
    await Promise.all([...this.#handles].map(handle => this.#closeHandle(handle)));
    const expiryTimes = [...this.#handles].flatMap(({ expiresBy }) => expiresBy?.() ?? []);
    return expiryTimes.length === 0
      ? undefined
      : expiryTimes.reduce((latest, time) => Math.max(latest, time));
  }

  async #closeHandle({ end, callback }: Handle): Promise<void> {
    const running = callback?.();
    if (running !== undefined) await this.#waitAtMost(CALLBACK_TIMEOUT_MS, running);
    await this.#waitAtMost(CLOSE_TIMEOUT_MS, end());
  }

  async #waitAtMost(timeoutMs: number, work: Promise<void>): Promise<void> {
    const timerController = new AbortController();
    await Promise.race([work.catch(() => {}), sleep(this.awakeClock, timeoutMs, timerController.signal)]);
    timerController.abort();
  }
}
