import type { Clock } from '../../src/ports/clock.ts';

const BYTES_PER_TURN = 8_388_608;
/** zlib allocates this much for even the smallest message. */
const MIN_MESSAGE_BYTES = 16_384;

/**
 * Limits what a node decompresses in one iteration of the event loop, since 11 kB may become 11 MB. Decompression is
 * synchronous: in the thread pool, each message would take several iterations of a busy loop.
 */
export class DecompressionBudget {
  readonly #clock: Clock;
  readonly #waiting = new Set<() => void>();
  #spentBytes = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isSpent(): boolean {
    return this.#spentBytes >= BYTES_PER_TURN;
  }

  spend(bytes: number): void {
    if (this.#spentBytes === 0) this.#clock.soon(() => this.#renew());
    this.#spentBytes += Math.max(bytes, MIN_MESSAGE_BYTES);
  }

  /** Called while the budget is spent. Calls `decompress` in its turn, and returns a function that stops waiting. */
  wait(decompress: () => void): () => void {
    this.#waiting.add(decompress);
    return () => this.#waiting.delete(decompress);
  }

  #renew(): void {
    this.#spentBytes = 0;
    for (const decompress of this.#waiting) {
      if (this.isSpent) return;
      this.#waiting.delete(decompress);
      decompress();
    }
  }
}
