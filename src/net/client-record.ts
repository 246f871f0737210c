import type { Clock } from '../ports/clock.ts';

/** A connection's request rate is averaged over the previous and the current period of this length. */
export const RATE_PERIOD_MS = 5_000;

/** The statistics of one connection, for the `clients` operation. */
export class ClientRecord {
  static #lastNumber = 0;
  /** Later connections have higher numbers. */
  readonly number: number;
  readonly connectedAt: number;
  #previousCount = 0;
  #currentCount = 0;
  #previousStartedAt: number;
  #currentStartedAt: number;

  constructor(clock: Clock) {
    const now = clock.now();
    this.connectedAt = clock.date();
    ClientRecord.#lastNumber += 1;
    this.number = ClientRecord.#lastNumber;
    this.#previousStartedAt = now;
    this.#currentStartedAt = now;
  }

  countRequest(): void {
    this.#currentCount += 1;
  }

  startPeriod(now: number): void {
    this.#previousCount = this.#currentCount;
    this.#previousStartedAt = this.#currentStartedAt;
    this.#currentCount = 0;
    this.#currentStartedAt = now;
  }

  /** Requests per second, rounded to one decimal. */
  rateAt(now: number): number {
    const seconds = Math.max(1, (now - this.#previousStartedAt) / 1_000);
    return Math.round(((this.#previousCount + this.#currentCount) / seconds) * 10) / 10;
  }
}
