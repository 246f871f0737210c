import { ClientError } from '../../../client/client.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { Doubt } from '../../../client/coordination/doubt.ts';
import { sleep } from '../../program/clock.ts';

const PROBE_INTERVAL_MS = 500;

/**
 * Decides when the active mirror should give way to a standby: once it has been unable to read its clusters for a
 * while. It probes them only after a sign of trouble, since on a thin link a probe would wait behind a large change.
 */
export class TurnCheck {
  readonly #doubt: Doubt;
  readonly #probe: (signal: AbortSignal) => Promise<unknown>;
  readonly #stopController = new AbortController();
  #isProbing = false;
  /** Whether the watch has stopped being current. */
  #isWatchStale = false;

  /** `probe` resolves if both clusters serve a linearizable read. */
  constructor(limitMs: number, probe: (signal: AbortSignal) => Promise<unknown>) {
    this.#doubt = new Doubt(currentPlatform().clock, limitMs);
    this.#probe = probe;
  }

  /** Aborted when the mirror should resign. */
  get failed(): AbortSignal {
    return this.#doubt.expired;
  }

  observeWatch(isCurrent: boolean): void {
    this.#isWatchStale = !isCurrent;
    if (!isCurrent) this.suspect();
  }

  suspect(): void {
    if (!this.#isProbing) void this.#probeUntilConfirmed();
  }

  stop(): void {
    this.#stopController.abort();
    this.#doubt.end();
  }

  async #probeUntilConfirmed(): Promise<void> {
    const { signal } = this.#stopController;
    this.#isProbing = true;
    while (!signal.aborted) {
      this.#doubt.start();
      // A rejection, as for a rate limit, shows that the cluster is there.
      const isServed = await this.#probe(signal).then(
        () => true,
        error => error instanceof ClientError && error.code === 'LIMIT_REACHED',
      );
      if (isServed) this.#doubt.end();
      if (isServed && !this.#isWatchStale) break;
      await sleep(PROBE_INTERVAL_MS, signal);
    }
    this.#isProbing = false;
  }
}
