import { monotonicNow } from '../../program/clock.ts';

const FIRST_PAUSE_MS = 1_000;

/** When to repeat a step that has failed. The pause doubles with each failure in a row. */
export class Backoff {
  readonly #maxPauseMs: number;
  #failures = 0;
  #retryAt = 0;

  constructor(maxPauseMs: number) {
    this.#maxPauseMs = maxPauseMs;
  }

  get hasFailed(): boolean {
    return this.#failures > 0;
  }

  /** The rest of the pause. It is infinite after a success. */
  get remainingMs(): number {
    return this.hasFailed ? Math.max(0, this.#retryAt - monotonicNow()) : Number.POSITIVE_INFINITY;
  }

  record({ hasFailed }: { readonly hasFailed: boolean }): void {
    this.#retryAt = monotonicNow() + Math.min(FIRST_PAUSE_MS * 2 ** this.#failures, this.#maxPauseMs);
    this.#failures = hasFailed ? this.#failures + 1 : 0;
  }
}
