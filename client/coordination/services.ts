import type { FieldsOf } from '../../src/wire/request-fields.ts';
import { excerpt } from '../../src/wire/text.ts';
import { captureScope, inBackground } from '../connection/background.ts';
import { withAnySignal } from '../connection/signals.ts';
import { backOff, type ClientContext, startWithRetry } from '../context/context.ts';
import { ClientError, closedError, hasCode, isQuotaExceeded, localError } from '../errors.ts';
import type { CallOptions, KeepOptions } from '../options.ts';
import type { Entry, WatchUpdate } from '../results.ts';
import { Cached } from '../views/cached.ts';
import { watch } from '../views/watch.ts';
import { Lease } from './lease.ts';
import { DEFAULT_TTL_SECONDS } from './lock.ts';

const SERVICES_PREFIX = '/services/';

/** One instance of a service. */
export interface Instance {
  /**
   * The name of the instance, unique within the service and without `/`. Registering the same id again replaces the
   * instance.
   */
  readonly id: string;
  /** Where clients reach it, in any form that they understand. */
  readonly address: string;
  /** Arbitrary metadata for clients; must be JSON-serialisable. */
  readonly meta?: unknown;
}

/** The registered instances of a service, kept up to date by a watch. */
export class Services {
  readonly service: string;
  readonly #cache: Cached;

  constructor(context: ClientContext, service: string, failsOnTimeout = false) {
    this.service = service;
    this.#cache = new Cached(context, servicePrefix(service), failsOnTimeout);
  }

  /** Resolves when the list is loaded. Rejects like `Cached.ready`. */
  get ready(): Promise<void> {
    return this.#cache.ready;
  }

  /** Resolves when the list is no longer kept up to date: it was closed, or `failure` says why. */
  get ended(): Promise<void> {
    return this.#cache.ended;
  }

  /** Whether the watch is connected and caught up, like `isCurrent` of a cache. */
  get isCurrent(): boolean {
    return this.#cache.isCurrent;
  }

  /** The latest revision that the list contains. */
  get rev(): number {
    return this.#cache.rev;
  }

  /** All registered instances, in the order of their ids. */
  list(): readonly Instance[] {
    return this.#cache.entries().flatMap(entry => instanceOf(this.#cache.prefix, entry));
  }

  /** Calls the listener with the whole list after each change. Returns a function that removes the listener. */
  onChange(listener: (instances: readonly Instance[]) => void): () => void {
    return this.#cache.onChange(() => listener(this.list()));
  }

  /** The permanent error that ended the updates, if any. */
  get failure(): Error | undefined {
    return this.#cache.failure;
  }

  /** Stops the updates. The list can still be read. */
  close(): void {
    this.#cache.close();
  }
}

export function servicePrefix(service: string): string {
  if (service !== '') return `${SERVICES_PREFIX}${service}/`;
  throw localError('BAD_REQUEST', 'a service needs a name', { op: 'set' });
}

/** The names of all services that have an instance, in order, with the number of their instances. */
export async function countInstances(
  context: ClientContext,
  options: CallOptions = {},
): Promise<Map<string, number>> {
  const counts = new Map<string, number>();
  let after: string | undefined;
  do {
    const fields = { prefix: SERVICES_PREFIX, values: true, after };
    const page = await context.request('list', fields, options);
    for (const entry of page.entries ?? []) {
      const directory = entry.key.slice(0, entry.key.lastIndexOf('/') + 1);
      const service = directory.slice(SERVICES_PREFIX.length, -1);
      if (service === '' || instanceOf(directory, entry).length === 0) continue;
      counts.set(service, (counts.get(service) ?? 0) + 1);
    }
    after = page.next ?? undefined;
  } while (after !== undefined);
  return counts;
}

function instanceKey(service: string, id: string): string {
  if (id !== '' && !id.includes('/')) return `${servicePrefix(service)}${id}`;
  throw localError('BAD_REQUEST', 'the id of an instance must not be empty or contain a /', { op: 'set' });
}

/** Parses an entry as an instance. Empty if the key is in a subdirectory, has no lease, or has a malformed value. */
export function instanceOf(directory: string, { key, value, lease }: Entry): Instance[] {
  const id = key.slice(directory.length);
  if (id.includes('/') || lease === undefined) return [];
  const instance = parseInstance(id, value);
  return instance === undefined ? [] : [instance];
}

/** Reads an instance from its value; undefined when the value has another format. */
function parseInstance(id: string, value: string | null | undefined): Instance | undefined {
  try {
    const { address, meta } = JSON.parse(value ?? '') as Partial<Instance>;
    return typeof address === 'string' ? { id, address, ...(meta !== undefined && { meta }) } : undefined;
  } catch {
    return undefined;
  }
}

/** Errors after which a new attempt can succeed: the lease has expired, or belonged to another cluster. */
const RETRYABLE_CODES: ReadonlySet<string> = new Set(['LEASE_NOT_FOUND', 'CLUSTER_MISMATCH']);

/** The last known state of an instance's key. */
interface KeyState {
  readonly mod: number;
  readonly lease: number | undefined;
  readonly value: string;
}

/**
 * A service instance that this client keeps registered. If its lease expires during an outage, the client registers it
 * again. Another process that registers the same id takes over (see `successor`) until its registration ends.
 */
export class Registration {
  readonly service: string;
  readonly instance: Instance;
  readonly #context: ClientContext;
  readonly #ttl: number;
  readonly #stopController = new AbortController();
  readonly #unregister: () => void;
  readonly #listeners = new Set<() => void>();
  readonly #inOwnerScope = captureScope();
  /** Every lease under which this process may have written the key. */
  readonly #leases = new Set<number>();
  #lease: Lease | undefined;
  #clusterReplaced: AbortSignal;
  /** The content of the key at the latest revision that is known. */
  #keyState: KeyState | undefined;
  #rev = 0;
  #lastNotifiedState = '';
  /** Starts as true to keep `#reconcile` from racing the first write: both would grant a lease, and one would leak. */
  #isReconciling = true;
  #failure: Error | undefined;

  private constructor(context: ClientContext, service: string, instance: Instance, ttl: number) {
    this.service = service;
    this.instance = instance;
    this.#context = context;
    this.#ttl = ttl;
    this.#clusterReplaced = context.clusterReplaced;
    this.#unregister = context.endOnClose(() => this.withdraw());
  }

  static async register(
    context: ClientContext,
    service: string,
    { id, address, meta }: Instance,
    { ttl = DEFAULT_TTL_SECONDS, signal }: KeepOptions = {},
    failsOnTimeout = false,
  ): Promise<Registration> {
    const instance = { id, address, ...(meta !== undefined && { meta }) };
    instanceKey(service, id);
    const registration = new Registration(context, service, instance, ttl);
    try {
      // A new registration replaces an existing one: it may be the same program after a restart, whose old lease is
      // still valid.
      const subject = `the registration of ${excerpt(`${service}/${id}`)}`;
      await withAnySignal([signal, registration.#stopController.signal], stopSignal => {
        const writeKey = () => registration.#writeFirstKey(stopSignal);
        return startWithRetry(context, subject, stopSignal, writeKey, () => failsOnTimeout);
      });
    } catch (error) {
      const isClosed = registration.#stopController.signal.aborted && signal?.aborted !== true;
      void registration.withdraw();
      if (!isClosed) throw error;
      throw closedError('set');
    }
    registration.#isReconciling = false;
    void inBackground(() => registration.#watchKey());
    return registration;
  }

  /** The key of the instance. */
  get key(): string {
    return instanceKey(this.service, this.instance.id);
  }

  /** Whether other clients can find the instance now, as far as this process knows. */
  get isThere(): boolean {
    const isOwn = this.#keyState !== undefined && this.#keyState.lease === this.#lease?.id;
    return isOwn && this.#lease?.isHeld === true && !this.#stopController.signal.aborted;
  }

  /** The instance that another process registered under the same id, while it is registered. */
  get successor(): Instance | undefined {
    const { id } = this.instance;
    // A key without a lease was set manually, and does not count.
    if (this.#keyState?.lease === undefined || this.#hasOwnLease(this.#keyState)) return undefined;
    return parseInstance(id, this.#keyState.value) ?? { id, address: this.#keyState.value };
  }

  /** The permanent error that ended the registration, if any. */
  get failure(): Error | undefined {
    return this.#failure;
  }

  /**
   * Calls the listener when `isThere`, `successor` or `failure` has changed. Returns a function that removes the
   * listener.
   */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Deregisters the instance. Rejects like `revoke` of a lease if no node confirms it in time. */
  withdraw(): Promise<void> {
    this.#listeners.clear();
    this.#stopController.abort();
    this.#unregister();
    return this.#lease?.revoke() ?? Promise.resolve();
  }

  /** Supports `await using`. Never rejects. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.withdraw().catch(() => {});
  }

  #hasOwnLease({ lease }: KeyState): boolean {
    return lease !== undefined && this.#leases.has(lease);
  }

  #resetIfClusterReplaced(): void {
    if (!this.#clusterReplaced.aborted) return;
    this.#clusterReplaced = this.#context.clusterReplaced;
    this.#leases.clear();
    this.#keyState = undefined;
    this.#rev = 0;
  }

  /** Writes the key unconditionally, and retries if its lease expires before the write arrives. */
  async #writeFirstKey(signal: AbortSignal): Promise<void> {
    for (;;) {
      try {
        return await this.#writeKey({}, signal);
      } catch (error) {
        if (!hasCode(error, 'LEASE_NOT_FOUND')) throw error;
        void this.#lease?.revoke();
      }
    }
  }

  /** Writes the key with a valid lease, if a condition holds. */
  async #writeKey(condition: Pick<FieldsOf<'set'>, 'if'>, signal: AbortSignal): Promise<void> {
    const lease = this.#lease?.isHeld === true ? this.#lease : await this.#grantLease(signal);
    const { address, meta } = this.instance;
    const value = JSON.stringify({ address, meta });
    const fields = { key: this.key, value, lease: lease.id, ...condition };
    const { mod } = await this.#context.request('set', fields, { signal });
    this.#failure = undefined;
    if (mod > this.#rev) this.#setKeyState({ mod, lease: lease.id, value }, mod);
  }

  async #grantLease(signal: AbortSignal): Promise<Lease> {
    const lease = await Lease.grant(this.#context, this.#ttl, { signal });
    this.#lease = lease;
    this.#leases.add(lease.id);
    lease.lost.addEventListener('abort', () => {
      this.#notifyIfChanged();
      void inBackground(() => this.#reconcile());
    });
    if (this.#stopController.signal.aborted) await lease.revoke().catch(() => {});
    return lease;
  }

  async #watchKey(): Promise<void> {
    const { signal } = this.#stopController;
    for (let failures = 1; !signal.aborted; failures += 1) {
      try {
        for await (const update of watch(this.#context, { key: this.key }, { initial: true, signal })) {
          failures = 0;
          this.#handleUpdate(update);
        }
      } catch (error) {
        if (!this.#shouldRetry(error)) return;
        await backOff(this.#context, failures, signal);
      }
    }
  }

  #handleUpdate(update: WatchUpdate): void {
    this.#resetIfClusterReplaced();
    if (update.type === 'reset') {
      const [entry] = update.entries;
      const keyState = entry && { mod: entry.mod, lease: entry.lease, value: entry.value ?? '' };
      this.#setKeyState(keyState, update.rev);
    } else if (update.rev > this.#rev) {
      const event = update.events.at(-1);
      if (event?.type === 'set') this.#setKeyState(event as KeyState, update.rev);
      else this.#setKeyState(undefined, update.rev);
    }
    void this.#reconcile();
  }

  #setKeyState(keyState: KeyState | undefined, rev: number): void {
    this.#keyState = keyState;
    this.#rev = rev;
    // A removed key is rewritten at once, so listeners are notified only of the outcome of that write.
    if (keyState !== undefined) this.#notifyIfChanged();
  }

  /** Registers the instance again, retrying until it or a successor is registered. */
  async #reconcile(): Promise<void> {
    if (this.#isReconciling) return;
    this.#isReconciling = true;
    const { signal } = this.#stopController;
    for (let failures = 0; !signal.aborted && !this.isThere && this.successor === undefined; ) {
      this.#resetIfClusterReplaced();
      const rev = this.#rev;
      const { mod } = this.#keyState ?? {};
      try {
        await this.#writeKey({ if: mod === undefined ? { absent: true } : { mod } }, signal);
      } catch (error) {
        const code = error instanceof ClientError ? error.code : undefined;
        if (code === 'LEASE_NOT_FOUND') this.#lease?.revoke().catch(() => {});
        if (code === 'CONFLICT') {
          // The key has changed. If the watch has not reported that yet, stop: its update will rerun this method.
          if (this.#rev === rev) break;
        } else if (!this.#shouldRetry(error)) break;
        else {
          this.#notifyIfChanged();
          failures += 1;
          await backOff(this.#context, failures, signal);
        }
      }
    }
    this.#isReconciling = false;
  }

  /**
   * Whether to retry; records a permanent error in `failure`. Quota errors are retried: a lost lease may still count.
   */
  #shouldRetry(error: unknown): boolean {
    if (this.#stopController.signal.aborted) return false;
    if (
      error instanceof ClientError &&
      (error.retry || isQuotaExceeded(error) || RETRYABLE_CODES.has(error.code))
    )
      return true;
    this.#failure = error as Error;
    this.#notifyIfChanged();
    return false;
  }

  #notifyIfChanged(): void {
    const { isThere, successor, failure } = this;
    const state = JSON.stringify([isThere, successor?.address, failure?.message]);
    if (state === this.#lastNotifiedState) return;
    this.#lastNotifiedState = state;
    for (const listener of this.#listeners) this.#inOwnerScope(listener);
  }
}
