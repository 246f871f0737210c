import type { Clock } from '../../src/ports/clock.ts';

/** A connection's request rate is averaged over the previous and the current period of this length. */
const RATE_PERIOD_MS = 5_000;

/** The statistics of one connection, for the `clients` operation. */
export class ClientRecord {
  static #lastNumber = 0;
  /** Later connections have higher numbers. */
  readonly number: number;
  readonly connectedAt: number;
  #previousCount = 0;
  #currentCount = 0;
  readonly #openedAt: number;
  /** The number of whole periods before the one that `#currentCount` counts. */
  #period = 0;

  constructor(clock: Clock) {
    this.#openedAt = clock.now();
    this.connectedAt = clock.date();
    ClientRecord.#lastNumber += 1;
    this.number = ClientRecord.#lastNumber;
  }

  countRequest(now: number): void {
    this.#advanceTo(now);
    this.#currentCount += 1;
  }

  #advanceTo(now: number): void {
    const period = Math.floor((now - this.#openedAt) / RATE_PERIOD_MS);
    if (period <= this.#period) return;
    this.#previousCount = period === this.#period + 1 ? this.#currentCount : 0;
    this.#currentCount = 0;
    this.#period = period;
  }

  /** Requests per second, rounded to one decimal. */
  rateAt(now: number): number {
    this.#advanceTo(now);
    const previousStartedAt = this.#openedAt + Math.max(0, this.#period - 1) * RATE_PERIOD_MS;
    const seconds = Math.max(1, (now - previousStartedAt) / 1_000);
    return Math.round(((this.#previousCount + this.#currentCount) / seconds) * 10) / 10;
  }
}
