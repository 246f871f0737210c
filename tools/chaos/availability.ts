import { setTimeout as pause } from 'node:timers/promises';
import { isOk, NodeConnection } from './node-connection.ts';

const PROBE_INTERVAL_MS = 50;
const PROBE_TIMEOUT_MS = 1_000;
/** The longest gap in service that does not count as an outage. */
const MAX_TOLERATED_GAP_MS = 500;
/** How often this process checks for stalls of its own event loop. */
const STALL_CHECK_INTERVAL_MS = 20;

/**
 * Measures the cluster's availability by continuously sending small writes to every node. Every acknowledged
 * write counts as service, including those of other clients.
 */
export class AvailabilityMonitor {
  readonly #connections = new Map<string, NodeConnection>();
  readonly #addresses: () => readonly string[];
  readonly #timers: NodeJS.Timeout[] = [];
  #lastWriteAt = performance.now();
  #maxGapMs = 0;
  #maxGapSinceResetMs = 0;
  #resetAt = performance.now();
  /** When service resumed after the last fault; undefined during a fault. */
  #stableSince: number | undefined = performance.now();
  #waiters: (() => void)[] = [];
  #stallCheckedAt = performance.now();
  #stalledMs = 0;
  #isOpen = true;

  constructor(addresses: () => readonly string[]) {
    this.#addresses = addresses;
    this.#timers.push(
      setInterval(() => this.#probe(), PROBE_INTERVAL_MS),
      setInterval(() => this.#measureStall(), STALL_CHECK_INTERVAL_MS),
    );
  }

  /** The longest time without an acknowledged write, in milliseconds. */
  get maxGapMs(): number {
    return Math.max(this.#maxGapMs, performance.now() - this.#lastWriteAt);
  }

  get msSinceLastWrite(): number {
    return performance.now() - this.#lastWriteAt;
  }

  /** The longest time without an acknowledged write since the last call, in milliseconds. */
  takeMaxGap(): number {
    const now = performance.now();
    const maxGapMs = Math.max(this.#maxGapSinceResetMs, now - Math.max(this.#lastWriteAt, this.#resetAt));
    this.#resetAt = now;
    this.#maxGapSinceResetMs = 0;
    return maxGapMs;
  }

  /** The total time in milliseconds for which this process's event loop has stalled so far. */
  get stalledMs(): number {
    return this.#stalledMs;
  }

  /** Records that faults have started, or that they are over and service is restored. */
  setDisturbed(isDisturbed: boolean): void {
    this.#stableSince = isDisturbed ? undefined : performance.now();
  }

  /** Whether there has been no fault and no gap in service since `time`. */
  isStableSince(time: number): boolean {
    return this.#stableSince !== undefined && this.#stableSince < time;
  }

  recordWrite(): void {
    const now = performance.now();
    if (now - this.#lastWriteAt > MAX_TOLERATED_GAP_MS && this.#stableSince !== undefined)
      this.#stableSince = now;
    this.#maxGapMs = Math.max(this.#maxGapMs, now - this.#lastWriteAt);
    this.#maxGapSinceResetMs = Math.max(
      this.#maxGapSinceResetMs,
      now - Math.max(this.#lastWriteAt, this.#resetAt),
    );
    this.#lastWriteAt = now;
    for (const resolve of this.#waiters.splice(0)) resolve();
  }

  /** Resolves with the milliseconds until writes succeed again, or with undefined after the timeout. */
  async waitForRecovery(timeoutMs: number): Promise<number | undefined> {
    const startedAt = performance.now();
    const recovered = new AbortController();
    const timedOut = pause(timeoutMs, 'late', { ref: false, signal: recovered.signal });
    // The first acknowledgement may belong to an earlier request. Only the second proves that service has resumed.
    const nextWrite = () => new Promise<void>(resolve => this.#waiters.push(resolve));
    const outcome = await Promise.race([nextWrite().then(nextWrite), timedOut]);
    recovered.abort();
    return outcome === 'late' ? undefined : performance.now() - startedAt;
  }

  close(): void {
    this.#isOpen = false;
    for (const timer of this.#timers) clearInterval(timer);
    for (const connection of this.#connections.values()) connection.close();
  }

  #probe(): void {
    for (const address of this.#addresses()) {
      const connection = this.#connections.getOrInsertComputed(address, () => new NodeConnection(address));
      if (!connection.isBusy) this.#sendProbe(connection, address);
    }
  }

  async #sendProbe(connection: NodeConnection, address: string): Promise<void> {
    const probe = { op: 'set', key: `/probe/${address}`, value: '', timeout: PROBE_TIMEOUT_MS };
    if (isOk(await connection.request(probe)) && this.#isOpen) this.recordWrite();
  }

  #measureStall(): void {
    const now = performance.now();
    this.#stalledMs += Math.max(0, now - this.#stallCheckedAt - 2 * STALL_CHECK_INTERVAL_MS);
    this.#stallCheckedAt = now;
  }
}
