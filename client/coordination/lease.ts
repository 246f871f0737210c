import type { Clock, Timer } from '../../src/ports/clock.ts';
import { captureScope, inBackground } from '../connection/background.ts';
import { backoffMs, refusalBackoffMs } from '../connection/backoff.ts';
import { backOff, type ClientContext, ignoreUnhandled } from '../context/context.ts';
import { ClientError, closedError, hasCode, isDenial, localError } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import type { LeaseReply } from '../results.ts';

/** Renewing several times per TTL leaves time to retry a failed renewal before the lease expires. */
const RENEWALS_PER_TTL = 3;
/** The lease counts as held for this fraction of its TTL. The rest is a margin for clock drift. */
const SAFE_TTL_FRACTION = 0.9;
const MIN_RENEW_TIMEOUT_MS = 250;
/** The longest pause before a registration repeats a request that was rejected. */
export const MAX_REJECTION_BACKOFF_MS = 3_000;
/** The least time that work has to stop after a loss, as a fraction of the TTL. */
const STOP_TTL_FRACTION = 0.1;
/** How long after its TTL the cluster may take to expire a lease. */
const EXPIRY_MARGIN_MS = 2_000;

/**
 * Makes a lease outlast outages and denials: it is renewed until a node says that it is gone, or the cluster is replaced.
 * The function is called whenever `isHeld` may have changed, with the rejection since the last renewal, if any.
 */
type RenewalObserver = (rejection: ClientError | undefined) => void;

/**
 * A lease that the client renews. `isHeld` and `lost` use this process's clock, and report a loss before the cluster
 * expires the lease. A paused process notices too late, so give each critical write a condition on a key of the lease.
 */
export class Lease {
  readonly id: number;
  /** The TTL in seconds. */
  readonly ttl: number;
  readonly #context: ClientContext;
  readonly #lostController = new AbortController();
  /** Abandons a renewal that is under way, which would keep the process alive for a third of the TTL. */
  readonly #renewalController = new AbortController();
  readonly #inOwnerScope = captureScope();
  readonly #unregister: () => void;
  /** Aborted when the cluster that granted the lease has been replaced. */
  readonly #clusterReplaced: AbortSignal;
  readonly #onClusterReplaced = () => this.#markLost(this.#clusterReplaced.reason);
  readonly #observer: RenewalObserver | undefined;
  /** The last rejection since the last renewal. If the lease runs out, it is the reason of the loss. */
  #rejection: ClientError | undefined;
  #validUntil = 0;
  #renewAt = 0;
  #renewalFailures = 0;
  #isRenewing = false;
  /** The lease is no longer renewed. */
  #isRenewalStopped = false;
  /** A node has confirmed the revocation. */
  #isRevoked = false;
  /** The latest time at which the lease expires once renewals have stopped, on the monotonic clock. */
  #expiresBy = 0;
  /** Until then, the attempts to revoke the lease keep the process alive. */
  #retryRevokeUntil = 0;
  #isRetryingRevoke = false;
  #isPursuingRevoke = false;
  /** When the lease was lost, on the monotonic clock. */
  #lostAt = 0;
  #timer: Timer | undefined;
  /** Resolves when the callback that runs under the lease has settled. */
  #callback: Promise<void> | undefined;

  private constructor(
    context: ClientContext,
    { lease, ttl }: LeaseReply,
    sentAt: number,
    observer?: RenewalObserver,
  ) {
    this.id = lease;
    this.ttl = ttl;
    this.#context = context;
    this.#observer = observer;
    this.#unregister = context.endOnClose(
      () => this.revoke(),
      () => this.#expiresBy,
      () => this.#callback,
    );
    this.#clusterReplaced = context.clusterReplaced;
    this.#clusterReplaced.addEventListener('abort', this.#onClusterReplaced);
    this.#recordRenewal(sentAt);
  }

  static async grant(
    context: ClientContext,
    ttl: number,
    options?: CallOptions,
    observer?: RenewalObserver,
  ): Promise<Lease> {
    const sentAt = context.clock.now();
    const reply = await context.request('grant', { ttl }, options);
    if (!context.closing.aborted) return new Lease(context, reply, sentAt, observer);
    // `close` does not wait for this lease. It has no keys, so it does no harm if it is left to expire.
    context.request('revoke', { lease: reply.lease }).catch(() => {});
    throw closedError('grant');
  }

  /** Runs a callback that relies on the lease. Closing the client gives it time to finish before the lease is revoked. */
  static async runCallback<T>(lease: Lease, callback: () => T | Promise<T>): Promise<T> {
    let onSettled = (): void => {};
    lease.#callback = new Promise(resolve => {
      onSettled = resolve;
    });
    try {
      return await callback();
    } finally {
      onSettled();
    }
  }

  /** Revokes a lost lease in the background, once the work that it protected has had time to stop. */
  static revokeLost(lease: Lease): void {
    const stoppedAt = lease.#lostAt + lease.ttl * 1_000 * STOP_TTL_FRACTION;
    lease.#pursueRevoke(Math.max(0, Math.ceil(stoppedAt - lease.#context.clock.now())));
  }

  /** Aborted when the lease is lost, with the reason. Not aborted by `revoke`. */
  get lost(): AbortSignal {
    return this.#lostController.signal;
  }

  get isHeld(): boolean {
    return !this.#isRenewalStopped && this.#context.clock.now() < this.#validUntil;
  }

  /**
   * Ends the lease and removes its keys. If no node confirms that in time, it rejects, and the client retries in the
   * background. The error's `failure.until` is the time (ISO 8601) at which the lease expires.
   */
  revoke(options?: CallOptions): Promise<void> {
    return ignoreUnhandled(this.#revoke(options));
  }

  /** Supports `await using`. Never rejects. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.revoke().catch(() => {});
  }

  async #revoke(options?: CallOptions): Promise<void> {
    this.#stopRenewing();
    try {
      await this.#sendRevoke(options);
    } catch (error) {
      if (!isRetryable(error)) {
        this.#unregister();
        this.#pursueIfDenied(error);
        throw error;
      }
      void inBackground(() => this.#retryRevoke());
      throw notRevokedError(this.#context.clock, this.#expiresBy, error);
    }
  }

  async #sendRevoke(options?: CallOptions): Promise<void> {
    // In another cluster the same id may belong to another lease.
    if (!this.#isRevoked && !this.#clusterReplaced.aborted) {
      try {
        await this.#context.request('revoke', { lease: this.id }, options);
      } catch (error) {
        const isNotFound = hasCode(error, 'LEASE_NOT_FOUND');
        if (!isNotFound && !this.#clusterReplaced.aborted) throw error;
      }
    }
    this.#isRevoked = true;
    this.#unregister();
  }

  /** Retries until a node confirms the revocation. It keeps the process alive only until the lease should have expired. */
  async #retryRevoke(): Promise<void> {
    if (this.#isRetryingRevoke) return;
    this.#isRetryingRevoke = true;
    for (let failures = 1; !this.#isRevoked; failures += 1) {
      if (this.#context.clock.now() >= this.#retryRevokeUntil) return this.#leaveRevokeToPursuit();
      await backOff(this.#context, failures);
      try {
        await this.#sendRevoke();
      } catch (error) {
        if (isRetryable(error)) continue;
        this.#pursueIfDenied(error);
        break;
      }
    }
    this.#isRetryingRevoke = false;
    this.#unregister();
  }

  /** Lets the process exit. Until the lease expires, closing the client still tries once more, and reports a failure. */
  #leaveRevokeToPursuit(): void {
    this.#isRetryingRevoke = false;
    this.#renewalController.abort();
    this.#pursueRevoke(0);
    const { clock } = this.#context;
    const remainingMs = this.#expiresBy - clock.now();
    if (remainingMs > 0) clock.after(remainingMs, this.#unregister).unref?.();
    else this.#unregister();
  }

  #pursueIfDenied(error: unknown): void {
    if (error instanceof ClientError && isDenial(error))
      this.#pursueRevoke(backoffMs(1, this.#context.random));
  }

  /** An outage does not use up the TTL, so the lease would otherwise outlast it by nearly that long. */
  #pursueRevoke(delayMs: number): void {
    if (this.#isPursuingRevoke || this.#isRevoked) return;
    this.#isPursuingRevoke = true;
    this.#context.pursue('revoke', { lease: this.id }, { delayMs, signal: this.#clusterReplaced });
  }

  get #renewIntervalMs(): number {
    return renewalIntervalMs(this.ttl);
  }

  #recordRenewal(sentAt: number): void {
    this.#renewalFailures = 0;
    this.#rejection = undefined;
    this.#validUntil = sentAt + this.ttl * 1_000 * SAFE_TTL_FRACTION;
    this.#renewAt = sentAt + this.#renewIntervalMs;
    this.#scheduleTimer();
  }

  #scheduleTimer(): void {
    this.#timer?.stop();
    if (this.#isRenewalStopped) return;
    const now = this.#context.clock.now();
    let dueAt = this.#isRenewing ? Number.POSITIVE_INFINITY : this.#renewAt;
    // An observed lease outlives its validity, and reports that only once.
    if (this.#observer === undefined || now < this.#validUntil) dueAt = Math.min(dueAt, this.#validUntil);
    if (Number.isFinite(dueAt))
      this.#timer = this.#context.clock.after(Math.max(0, dueAt - now), () => this.#onTimer());
  }

  #onTimer(): void {
    const now = this.#context.clock.now();
    if (now >= this.#validUntil && this.#observer === undefined) {
      const message = `lease ${this.id} could not be renewed for ${this.ttl} s`;
      this.#markLost(this.#rejection ?? localError('LEASE_NOT_FOUND', message, { op: 'renew' }));
      return;
    }
    if (now >= this.#renewAt && !this.#isRenewing) void this.#renew(now);
    this.#scheduleTimer();
    this.#notifyObserver();
  }

  #notifyObserver(): void {
    if (!this.#isRenewalStopped) this.#observer?.(this.#rejection);
  }

  async #renew(sentAt: number): Promise<void> {
    this.#isRenewing = true;
    // Time out before the next renewal is due, so that the next renewal can go to another node if this node hangs.
    const remainingMs = this.#observer === undefined ? this.#validUntil - sentAt : Number.POSITIVE_INFINITY;
    const timeout = Math.ceil(Math.max(MIN_RENEW_TIMEOUT_MS, Math.min(this.#renewIntervalMs, remainingMs)));
    const { signal } = this.#renewalController;
    try {
      await this.#context.request('renew', { lease: this.id }, { timeout, signal });
      this.#isRenewing = false;
      if (!this.#isRenewalStopped) this.#recordRenewal(sentAt);
    } catch (error) {
      this.#isRenewing = false;
      if (signal.aborted) return;
      const isPermanent = error instanceof ClientError && !error.retry && error.code !== 'SESSION_EXPIRED';
      const isGone = hasCode(error, 'LEASE_NOT_FOUND') || hasCode(error, 'CLUSTER_MISMATCH');
      const mayPass = isPermanent && !isGone && (isDenial(error) || this.#observer !== undefined);
      if (isPermanent && !mayPass) this.#markLost(error);
      else {
        if (mayPass) this.#rejection = error;
        this.#renewalFailures += 1;
        // The node may be cut off from the others. But it is not to blame if most of the time was spent reaching it.
        if (hasCode(error, 'TIMEOUT')) {
          this.#context.switchNode(`did not renew lease ${this.id} in time`, timeout / 2);
        }
        this.#renewAt = this.#context.clock.now() + this.#retryDelayMs();
        this.#scheduleTimer();
      }
    }
    this.#notifyObserver();
  }

  /** A rejected renewal is repeated quickly only while that can still save the lease. */
  #retryDelayMs(): number {
    const { random } = this.#context;
    if (this.#rejection === undefined || this.isHeld) return backoffMs(this.#renewalFailures, random);
    return refusalBackoffMs(this.#renewalFailures, MAX_REJECTION_BACKOFF_MS, random);
  }

  #markLost(error: ClientError): void {
    if (this.#isRenewalStopped) return;
    this.#stopRenewing();
    this.#unregister();
    this.#lostAt = this.#context.clock.now();
    this.#inOwnerScope(() => this.#lostController.abort(error));
  }

  #stopRenewing(): void {
    if (!this.#isRenewalStopped) {
      const now = this.#context.clock.now();
      const expiryMs = this.ttl * 1_000 + EXPIRY_MARGIN_MS;
      // Assume a full TTL, since a renewal may still be in flight.
      this.#expiresBy = now + expiryMs;
      // An observed lease is renewed beyond its validity, but that must not prolong the life of its process.
      this.#retryRevokeUntil = Math.min(now, this.#validUntil) + expiryMs;
    }
    this.#isRenewalStopped = true;
    this.#clusterReplaced.removeEventListener('abort', this.#onClusterReplaced);
    this.#timer?.stop();
  }
}

export function renewalIntervalMs(ttl: number): number {
  return (ttl * 1_000) / RENEWALS_PER_TTL;
}

/** Whether a failed revocation is worth retrying. One that the caller aborted is retried too. */
function isRetryable(error: unknown): error is ClientError {
  return error instanceof ClientError && (error.retry || !error.definite || error.name === 'AbortError');
}

/** `expiresBy` is the monotonic time at which the last unrevoked lease expires. */
export function notRevokedError(clock: Clock, expiresBy: number, cause?: ClientError): ClientError {
  const time = new Date(clock.date() + expiresBy - clock.now()).toISOString();
  const reason = cause === undefined ? 'no node has confirmed it in time' : cause.message;
  const expiryNote = `it expires at ${time}, or later if the cluster is unavailable until then`;
  const message = `a lease is not released yet: ${reason}; ${expiryNote}`;
  const errorContext = { op: 'revoke', address: cause?.address, cause };
  const details = { definite: false, retry: true, until: time };
  return localError(cause?.code ?? 'TIMEOUT', message, errorContext, details);
}
