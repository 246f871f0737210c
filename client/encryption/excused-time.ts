import type { ClientContext } from '../context/context.ts';
import { ClientError } from '../errors.ts';

/**
 * The time spent on encryption and on its reads, which does not count against the timeouts of the calls that wait. Time
 * is excused only once a batch makes progress, so that calls to a silent node still time out.
 */
export class ExcusedTime {
  readonly #context: Pick<ClientContext, 'awakeClock'>;
  /** Oldest first. */
  readonly #batches = new Set<{ readonly startedAt: number }>();
  #encryptionCount = 0;
  /** What `take` has yet to return, as of `#countedAt`. */
  #milliseconds = 0;
  #countedAt = 0;

  constructor(context: Pick<ClientContext, 'awakeClock'>) {
    this.#context = context;
  }

  /** Returns the milliseconds since the last call, which the caller adds to the deadlines. */
  take(): number {
    if (this.#encryptionCount > 0) this.#onProgress();
    const milliseconds = this.#milliseconds;
    this.#milliseconds = 0;
    return milliseconds;
  }

  /** The time to compare with a deadline that has yet to be extended. */
  get now(): number {
    return this.#context.awakeClock.now() - this.#milliseconds;
  }

  async duringBatch(run: () => Promise<void>): Promise<void> {
    const batch = { startedAt: this.#context.awakeClock.now() };
    this.#batches.add(batch);
    await run();
    this.#batches.delete(batch);
  }

  async duringEncryption(encrypt: () => Promise<unknown>): Promise<void> {
    this.#encryptionCount += 1;
    await encrypt();
    this.#onProgress();
    this.#encryptionCount -= 1;
  }

  /** A read makes progress once a node answers it, even with a final error. */
  afterRead<Result>(read: Promise<Result>): Promise<Result> {
    read.then(
      () => this.#onProgress(),
      error => isTransient(error) || this.#onProgress(),
    );
    return read;
  }

  #onProgress(): void {
    const now = this.#context.awakeClock.now();
    const [{ startedAt } = { startedAt: now }] = this.#batches;
    this.#milliseconds += now - Math.max(startedAt, this.#countedAt);
    this.#countedAt = now;
  }
}

export function isTransient(error: unknown): boolean {
  return error instanceof ClientError && (error.retry || error.code === 'TIMEOUT');
}
