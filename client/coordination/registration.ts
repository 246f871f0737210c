/*
 * When in doubt, a lock must end, but a registration must stay, because a missing instance takes down a working
 * service. So after its first write, a registration watches its key, and rewrites the key whenever it is missing. No
 * error stops that. Only `withdraw` does, or a later registration of the same key.
 */
import { sleep } from '../../src/ports/clock.ts';
import { NEW_CLUSTER_OFFSET } from '../../src/wire/limits.ts';
import type { FieldsOf } from '../../src/wire/request-fields.ts';
import { excerpt } from '../../src/wire/text.ts';
import { captureScope, inBackground } from '../connection/background.ts';
import { backoffMs, refusalBackoffMs } from '../connection/backoff.ts';
import { notifyListeners, warn } from '../connection/notifications.ts';
import { withAnySignal } from '../connection/signals.ts';
import { backOff, type ClientContext, startWithRetry } from '../context/context.ts';
import { ClientError, closedError, hasCode, isQuotaExceeded, localError } from '../errors.ts';
import type { KeepOptions } from '../options.ts';
import type { WatchUpdate } from '../results.ts';
import { watch } from '../views/watch.ts';
import { type Instance, instanceKey, parseInstance } from './instance.ts';
import { Lease, MAX_REJECTION_BACKOFF_MS } from './lease.ts';
import { DEFAULT_TTL_SECONDS } from './lock.ts';

/** Errors after which a new attempt can succeed: the lease has expired, or belonged to another cluster. */
const RETRYABLE_CODES: ReadonlySet<string> = new Set(['LEASE_NOT_FOUND', 'CLUSTER_MISMATCH']);

/** An exceeded quota is reported from this failure on, which comes after about 5 s. It may pass by itself before. */
const QUOTA_FAILURES_BEFORE_REPORT = 15;

/** The last known state of an instance's key. */
interface KeyState {
  readonly mod: number;
  readonly lease: number | undefined;
  readonly value: string;
}

/**
 * The registrations of each client that have not ended, by absolute key and in the order of their calls. A client is
 * identified by its `closing` signal, which it shares with its namespaces.
 */
const registrationsByClient = new WeakMap<AbortSignal, Map<string, readonly Registration[]>>();

/**
 * A service instance that this client keeps registered, through outages, denials and restores. If another process
 * registers the same id, that process takes over, and this client registers again when it is gone.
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
  /** Every lease under which this registration may have written the key. */
  readonly #leases = new Set<number>();
  /** The latest lease. It is renewed until a node says that it is gone. */
  #lease: Lease | undefined;
  #isLeaseGone = true;
  #clusterReplaced: AbortSignal;
  /** The content of the key at the latest revision that is known. */
  #keyState: KeyState | undefined;
  #rev = 0;
  /** The highest revision that is known of the clusters that were replaced. */
  #revBeforeRestore = 0;
  /** Set if this instance had a successor before a restore. It does not write the key before this time. */
  #yieldsUntil: number | undefined;
  #lastNotifiedState = '';
  /** Whether the first write has succeeded. Until then, `#reconcile` would race it, and leak a lease. */
  #hasStarted = false;
  #isReconciling = false;
  /** The last rejection of each activity. A success clears it. */
  readonly #rejections: Record<'renew' | 'write' | 'watch', Error | undefined> = {
    renew: undefined,
    write: undefined,
    watch: undefined,
  };
  #hasWarned = false;

  private constructor(context: ClientContext, service: string, instance: Instance, ttl: number) {
    this.service = service;
    this.instance = instance;
    this.#context = context;
    this.#ttl = ttl;
    this.#clusterReplaced = context.clusterReplaced;
    this.#unregister = context.endOnClose(() => this.withdraw());
    this.#siblings = [...this.#siblings, this];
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
    if (!hasAddress(instance)) {
      const message = 'the address of an instance must be a string, such as "10.0.0.5:80"';
      throw localError('BAD_REQUEST', message, { op: 'register' }, { field: 'address' });
    }
    const registration = new Registration(context, service, instance, ttl);
    try {
      // A new registration replaces an existing one: it may be the same program after a restart, whose old lease is
      // still valid.
      await withAnySignal([signal, registration.#stopController.signal], stopSignal => {
        const writeKey = () => registration.#writeFirstKey(stopSignal);
        return startWithRetry(context, registration.#subject, stopSignal, writeKey, () => failsOnTimeout);
      });
    } catch (error) {
      const isStopped = registration.#isStopped && signal?.aborted !== true;
      // A later call has succeeded first. The outcome is the same as if this one had succeeded before it.
      if (isStopped && !context.closing.aborted) return registration;
      registration.#giveWay();
      throw isStopped ? closedError('set') : error;
    }
    registration.#start();
    return registration;
  }

  get key(): string {
    return instanceKey(this.service, this.instance.id);
  }

  /** Whether other clients can find the instance now, as far as this process knows. */
  get isThere(): boolean {
    return this.#ownsKey && this.#lease?.isHeld === true && !this.#isStopped;
  }

  /** The instance that has taken over this id, if any. */
  get successor(): Instance | undefined {
    const { id } = this.instance;
    const keyState = this.#keyState;
    // A key without a lease was set manually, and does not count.
    if (keyState?.lease === undefined || this.#leases.has(keyState.lease)) return undefined;
    if (this.#outranksRestoredKey(keyState)) return undefined;
    return parseInstance(id, keyState.value) ?? { id, address: keyState.value };
  }

  /** Why the cluster currently rejects the registration, such as DENIED. The client keeps retrying. */
  get failure(): Error | undefined {
    const { renew, write, watch } = this.#rejections;
    return renew ?? write ?? watch;
  }

  /**
   * Calls the listener when `isThere`, `successor` or `failure` has changed. Returns a function that removes the
   * listener.
   */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Deregisters the instance. Rejects like `revoke` of a lease. */
  withdraw(): Promise<void> {
    this.#listeners.clear();
    this.#stop();
    return this.#lease?.revoke() ?? Promise.resolve();
  }

  /** Supports `await using`. Never rejects. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.withdraw().catch(() => {});
  }

  get #subject(): string {
    return `the registration of ${excerpt(`${this.service}/${this.instance.id}`)}`;
  }

  get #value(): string {
    const { address, meta } = this.instance;
    return JSON.stringify({ address, meta });
  }

  get #isStopped(): boolean {
    return this.#stopController.signal.aborted;
  }

  /** Whether the key has the lease that is being renewed. Unlike `isThere`, this stays true during an outage. */
  get #ownsKey(): boolean {
    return !this.#isLeaseGone && this.#keyState !== undefined && this.#keyState.lease === this.#lease?.id;
  }

  // ---- One registration per client and key ----

  /** This client's registrations of the same key, including this one until it stops. */
  get #siblings(): readonly Registration[] {
    return registrationsByClient.get(this.#context.closing)?.get(this.#context.absoluteKey(this.key)) ?? [];
  }

  set #siblings(siblings: readonly Registration[]) {
    const { closing } = this.#context;
    const byKey = registrationsByClient.getOrInsert(closing, new Map());
    if (siblings.length === 0) byKey.delete(this.#context.absoluteKey(this.key));
    else byKey.set(this.#context.absoluteKey(this.key), siblings);
  }

  /** Ends the registrations of earlier calls, now that this one is written, and starts to follow the key. */
  #start(): void {
    if (this.#isStopped) return;
    this.#hasStarted = true;
    const siblings = this.#siblings;
    for (const earlier of siblings.slice(0, siblings.indexOf(this))) {
      earlier.#keyState = this.#keyState;
      earlier.#giveWay();
      earlier.#notifyIfChanged();
      earlier.#listeners.clear();
    }
    void inBackground(() => this.#watchKey());
  }

  #stop(): void {
    this.#stopController.abort();
    this.#unregister();
    this.#siblings = this.#siblings.filter(sibling => sibling !== this);
  }

  /**
   * Ends this registration. If its first write failed, that write may still have been applied, and revoking its lease
   * would then remove the key. So the client's active registration of the key first takes the key back.
   */
  #giveWay(): void {
    this.#stop();
    const lease = this.#lease;
    if (lease === undefined) return;
    const heir = this.#hasStarted ? undefined : this.#siblings.findLast(sibling => sibling.#hasStarted);
    const revoke = () => void lease.revoke();
    if (heir === undefined || heir.#isLeaseGone || this.#isLeaseGone) revoke();
    else heir.#writeKey({ if: { lease: lease.id } }, heir.#stopController.signal).then(revoke, revoke);
  }

  // ---- Writing the key ----

  /** Writes the key unconditionally, and retries if its lease expires before the write arrives. */
  async #writeFirstKey(signal: AbortSignal): Promise<void> {
    for (;;) {
      try {
        if (this.#isLeaseGone) await this.#grantLease(signal);
        return await this.#writeKey({}, signal);
      } catch (error) {
        if (!hasCode(error, 'LEASE_NOT_FOUND')) throw error;
      }
    }
  }

  /** Writes the key with the latest lease, if a condition holds. */
  async #writeKey(condition: Pick<FieldsOf<'set'>, 'if'>, signal: AbortSignal): Promise<void> {
    const lease = this.#lease as Lease;
    const value = this.#value;
    try {
      const fields = { key: this.key, value, lease: lease.id, ...condition };
      const { mod } = await this.#context.request('set', fields, { signal });
      this.#rejections.write = undefined;
      if (mod > this.#rev) this.#setKeyState({ mod, lease: lease.id, value }, mod);
    } catch (error) {
      if (hasCode(error, 'LEASE_NOT_FOUND')) {
        this.#forgetLease(lease);
        void lease.revoke();
      }
      throw error;
    }
  }

  async #grantLease(signal: AbortSignal): Promise<void> {
    const lease = await Lease.grant(this.#context, this.#ttl, { signal }, rejection => {
      this.#rejections.renew = rejection;
      this.#notifyIfChanged();
    });
    this.#resetIfClusterReplaced();
    this.#lease = lease;
    this.#isLeaseGone = false;
    this.#leases.add(lease.id);
    lease.lost.addEventListener('abort', () => {
      this.#forgetLease(lease);
      this.#notifyIfChanged();
      void inBackground(() => this.#reconcile());
    });
    if (this.#isStopped) await lease.revoke().catch(() => {});
  }

  #forgetLease(lease: Lease): void {
    if (lease !== this.#lease) return;
    this.#isLeaseGone = true;
    // The rejection that made the lease expire counts until the key is written again.
    this.#rejections.write ??= this.#rejections.renew;
    this.#rejections.renew = undefined;
  }

  /** Registers the instance again, retrying until it or a successor is registered. */
  async #reconcile(): Promise<void> {
    if (this.#isReconciling || !this.#hasStarted) return;
    this.#isReconciling = true;
    const { signal } = this.#stopController;
    for (let failures = 0; !signal.aborted;) {
      this.#resetIfClusterReplaced();
      if (this.#ownsKey || this.successor !== undefined) {
        this.#rejections.write = undefined;
        this.#notifyIfChanged();
        break;
      }
      const rev = this.#rev;
      const { mod } = this.#keyState ?? {};
      try {
        if (this.#context.clock.now() < (this.#yieldsUntil ?? Number.NEGATIVE_INFINITY)) {
          failures += 1;
          await backOff(this.#context, failures, signal);
        } else if (this.#isLeaseGone) await this.#grantLease(signal);
        else await this.#writeKey({ if: mod === undefined ? { absent: true } : { mod } }, signal);
      } catch (error) {
        if (!hasCode(error, 'CONFLICT')) {
          failures += 1;
          await this.#waitAfterError('write', error, failures);
        }
        // The key has changed. If the watch has not reported that yet, stop: its update will rerun this method.
        else if (this.#rev === rev) break;
      }
    }
    this.#isReconciling = false;
  }

  // ---- Following the key ----

  async #watchKey(): Promise<void> {
    const { signal } = this.#stopController;
    for (let failures = 1; !signal.aborted; failures += 1) {
      try {
        for await (const update of watch(this.#context, { key: this.key }, { initial: true, signal })) {
          failures = 0;
          this.#handleUpdate(update);
        }
      } catch (error) {
        await this.#waitAfterError('watch', error, failures);
      }
    }
  }

  #handleUpdate(update: WatchUpdate): void {
    if (this.#isStopped) return;
    this.#rejections.watch = undefined;
    this.#resetIfClusterReplaced();
    if (update.type === 'reset') {
      // A read can be answered before the client has verified a restore. The watch then reads the key again.
      if (this.#rev > 0 && isRestored({ mod: this.#rev }, update.rev)) return;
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
    if (keyState === undefined) return;
    if (!isRestored(keyState, rev)) this.#yieldsUntil = undefined;
    this.#notifyIfChanged();
  }

  // ---- Restores ----

  #resetIfClusterReplaced(): void {
    if (!this.#clusterReplaced.aborted) return;
    this.#clusterReplaced = this.#context.clusterReplaced;
    const hadSuccessor = this.successor !== undefined || this.#yieldsUntil !== undefined;
    this.#yieldsUntil = hadSuccessor ? this.#context.clock.now() + this.#ttl * 1_000 : undefined;
    this.#revBeforeRestore = Math.max(this.#revBeforeRestore, this.#rev);
    this.#leases.clear();
    this.#keyState = undefined;
    this.#rev = 0;
  }

  /**
   * Whether this instance may overwrite a key that came from a backup. Nobody renews that key's lease, so there is no
   * need to wait for its expiry. But if B has taken over the id from A, A must not displace B. So the answer is no if
   * this instance had a successor, or if the key has another value and is newer than all that this instance has seen.
   */
  #outranksRestoredKey(keyState: KeyState): boolean {
    if (!isRestored(keyState, this.#rev) || this.#yieldsUntil !== undefined) return false;
    return keyState.mod <= this.#revBeforeRestore || keyState.value === this.#value;
  }

  // ---- Reporting ----

  /** Records an error that will not pass by itself in `failure`, and backs off. */
  async #waitAfterError(activity: 'write' | 'watch', error: unknown, failures: number): Promise<void> {
    if (this.#isStopped) return;
    const isRejection = !isTemporary(error);
    const isLastingQuota =
      error instanceof ClientError && isQuotaExceeded(error) && failures >= QUOTA_FAILURES_BEFORE_REPORT;
    if (isRejection || isLastingQuota) this.#rejections[activity] = error as Error;
    if (isRejection || isLastingQuota || activity === 'write') this.#notifyIfChanged();
    const { clock, random } = this.#context;
    const delayMs = isRejection
      ? refusalBackoffMs(failures, MAX_REJECTION_BACKOFF_MS, random)
      : backoffMs(failures, random);
    await sleep(clock, delayMs, this.#stopController.signal);
  }

  #notifyIfChanged(): void {
    const { isThere, successor, failure } = this;
    const state = JSON.stringify([isThere, successor?.address, failure?.message]);
    if (state === this.#lastNotifiedState) return;
    this.#lastNotifiedState = state;
    if (this.#hasStarted && !this.#isStopped) this.#warnOfFailure(failure);
    this.#inOwnerScope(() => notifyListeners(this.#listeners, undefined));
  }

  /** Warns when rejections start and when they end, since few applications look at `failure`. */
  #warnOfFailure(failure: Error | undefined): void {
    if (this.#hasWarned === (failure !== undefined)) return;
    this.#hasWarned = failure !== undefined;
    if (failure === undefined) warn(`${this.#subject} is accepted again`);
    else warn(`${this.#subject} is rejected, and keeps retrying: ${failure.message}`);
  }
}

/** Whether an error passes by itself. An exceeded quota does, since a lost lease may still count. */
export function isTemporary(error: unknown): boolean {
  if (!(error instanceof ClientError)) return false;
  return error.retry || isQuotaExceeded(error) || RETRYABLE_CODES.has(error.code);
}

/** Whether a key was written before the latest restore, which raises the revision by a multiple of the offset. */
function isRestored({ mod }: Pick<KeyState, 'mod'>, rev: number): boolean {
  return Math.floor(mod / NEW_CLUSTER_OFFSET) < Math.floor(rev / NEW_CLUSTER_OFFSET);
}

/** Whether clients will read a string as the address. An object such as a `URL` is written as one. */
function hasAddress({ address }: Instance): boolean {
  return (
    typeof address === 'string' || typeof (address as unknown as Partial<URL> | null)?.toJSON?.() === 'string'
  );
}
