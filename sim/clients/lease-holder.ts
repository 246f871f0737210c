import type { LeaseId } from '../../src/wire/fields.ts';
import type { Request } from '../../src/wire/ops.ts';
import { weighted } from '../generator/key-operations.ts';
import { MS } from '../world/event-loop.ts';
import { type ClientContext, RequestSender } from './attempt.ts';

/** A leader expects the next renewal within the last interval plus this, and then writes the last one to the log. */
const MISSED_RENEWAL_MS = 1_000;
const GRANT_RETRY_INTERVAL_MS = 15;
const TAKEOVER_TIMEOUT_MS = 6_000;

export interface LeaseHolderOptions {
  /** The TTLs of its leases in seconds. */
  readonly ttls: readonly number[];
  /** The share of its shortest leases whose id it asks for again after it has abandoned them. */
  readonly takeoverShare: number;
}

/**
 * A client that renews a lease at irregular intervals, abandons it, and takes another. The checks of the ledger and of
 * `LeaseExpiryChecker` hold each lease to its TTL.
 */
export class LeaseHolder {
  readonly attempts: RequestSender;
  readonly #context: ClientContext;
  readonly #options: LeaseHolderOptions;

  constructor(context: ClientContext, options: LeaseHolderOptions) {
    this.#options = options;
    this.#context = context;
    this.attempts = new RequestSender(context);
    this.#after(context.rng.exponential(1_000), () => this.#grant());
    this.attempts.repeat(1_000 * MS, () => this.attempts.send({ op: 'leases', timeout: 1_000 }, () => {}));
  }

  #after(delayMs: number, run: () => void): void {
    this.#context.timeline.after(delayMs * MS, () => {
      if (!this.attempts.isStopped) run();
    });
  }

  #grant(): void {
    const { rng } = this.#context;
    const ttl = rng.pick(this.#options.ttls);
    this.attempts.send({ op: 'grant', ttl, timeout: 1_000 }, ({ outcome }) => {
      if (outcome?.ok === true && rng.chance(ttl > 20 ? 0.3 : 0.9))
        this.#renewLater(outcome.lease as LeaseId, ttl, 0);
      else this.#after(outcome?.ok === true ? ttl * 500 : 300, () => this.#grant());
    });
  }

  #renewLater(lease: LeaseId, ttl: number, lastIntervalMs: number): void {
    const { rng } = this.#context;
    const isLate = rng.chance(0.4);
    // A late renewal arrives just when the leader stops waiting for it.
    const intervalMs = isLate
      ? lastIntervalMs + MISSED_RENEWAL_MS + rng.between(-10, 80)
      : weighted(rng, [
          [6, () => rng.between(20, 500)],
          [1, () => rng.below(Math.min(ttl, 5) * 1_000)],
          [ttl > 20 ? 0 : 0.5, () => ttl * 1_000 + rng.between(100, 400)],
        ]);
    // A renewal that follows a write has to be logged.
    if (rng.chance(isLate ? 0.7 : 0.05))
      this.#after(intervalMs - 2, () =>
        this.#send({ op: 'set', key: `/holders/${lease}`, value: '', lease }),
      );
    this.#after(intervalMs, () => {
      this.#send({ op: 'renew', lease });
      if (rng.chance(isLate ? 0.4 : 0.85)) this.#renewLater(lease, ttl, intervalMs);
      else if (rng.chance(1 - this.#options.takeoverShare) || ttl > 2) this.#grant();
      else this.#takeOver(lease, ttl, this.#context.timeline.now + TAKEOVER_TIMEOUT_MS * MS);
    });
  }

  /**
   * Asks for the id of the abandoned lease until it is free, as the successor of a crashed process would. If the cluster
   * is slow, several requests are in flight.
   */
  #takeOver(lease: LeaseId, ttl: number, deadline: number): void {
    const { timeline, model } = this.#context;
    const sentAt = timeline.now;
    const grant = { op: 'grant', lease, ttl } as const;
    this.#send(grant, () => {
      if (timeline.now - sentAt > GRANT_RETRY_INTERVAL_MS * MS) this.#after(0, () => this.#send(grant));
    });
    this.#after(GRANT_RETRY_INTERVAL_MS, () =>
      model.leases.has(lease) && sentAt < deadline ? this.#takeOver(lease, ttl, deadline) : this.#grant(),
    );
  }

  #send(request: Request, onEnd: () => void = () => {}): void {
    this.attempts.send({ ...request, timeout: 1_000 } as Request, onEnd);
  }
}
