import type { ClientContext } from '../recipes/context.ts';

/** The time spent on encryption and on its reads, which does not count against the timeouts of the calls that wait. */
export class ExcusedTime {
  readonly #context: Pick<ClientContext, 'awakeClock'>;
  #encryptionCount = 0;
  /** What `take` has yet to return, as of `#countedAt`. */
  #milliseconds = 0;
  #countedAt = 0;

  constructor(context: Pick<ClientContext, 'awakeClock'>) {
    this.#context = context;
  }

  /** Returns the milliseconds since the last call, which the caller adds to the deadlines. */
  take(): number {
    if (this.#encryptionCount > 0) this.#advance(true);
    const milliseconds = this.#milliseconds;
    this.#milliseconds = 0;
    return milliseconds;
  }

  /** The time to compare with a deadline that has yet to be extended. */
  get now(): number {
    return this.#context.awakeClock.now() - this.#milliseconds;
  }

  async whileEncrypting(encrypt: () => Promise<unknown>): Promise<void> {
    this.#advance(this.#encryptionCount > 0);
    this.#encryptionCount += 1;
    await encrypt();
    this.#advance(true);
    this.#encryptionCount -= 1;
  }

  onReadsStarted(): void {
    this.#advance(this.#encryptionCount > 0);
  }

  /** The wait for a read is excused only once it is answered, so that calls to a silent node still time out. */
  onReadAnswered(): void {
    this.#advance(true);
  }

  #advance(isExcused: boolean): void {
    const now = this.#context.awakeClock.now();
    if (isExcused) this.#milliseconds += now - this.#countedAt;
    this.#countedAt = now;
  }
}
