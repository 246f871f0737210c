import { TextIndex } from '../../src/collections/text-index.ts';

/** The number of tokens that a node extends on use. Further tokens are valid only until their signed expiry. */
const MAX_TOKENS = 100_000;
/** About a thousand tokens are kept on the heap. All of them would take 30 MB. */
const MAX_HEAP_CHARACTERS = 100_000;

/** The tokens that were used in one period. */
class Generation {
  readonly #slots = new TextIndex(MAX_HEAP_CHARACTERS);
  readonly #expiries: number[] = [];

  get size(): number {
    return this.#expiries.length;
  }

  get(token: string): number | undefined {
    const slot = this.#slots.get(token);
    return slot === undefined ? undefined : this.#expiries[slot];
  }

  set(token: string, expiresAt: number): void {
    const slot = this.#slots.get(token) ?? this.size;
    // Copied, since a slice would retain its whole header.
    if (slot === this.size) this.#slots.set(Buffer.from(token).toString(), slot);
    this.#expiries[slot] = expiresAt;
  }
}

/**
 * Until when this node has extended each token, in Unix milliseconds. A period lasts for at least one TTL, so the tokens
 * that were used neither in this period nor in the previous one have expired, and are dropped together.
 */
export class TokenExtensions {
  readonly #ttlMs: number;
  #current = new Generation();
  #previous = new Generation();
  #periodStartedAt = 0;
  /** The number of distinct tokens in both generations. */
  #size = 0;

  constructor(ttlMs: number) {
    this.#ttlMs = ttlMs;
  }

  expiryOf(token: string): number | undefined {
    return this.#current.get(token) ?? this.#previous.get(token);
  }

  extend(token: string, now: number): void {
    if (Math.abs(now - this.#periodStartedAt) >= this.#ttlMs) this.#startPeriod(now);
    const expiresAt = this.expiryOf(token);
    if (expiresAt === undefined) {
      if (this.#size >= MAX_TOKENS) return;
      this.#size += 1;
    }
    this.#current.set(token, Math.max(expiresAt ?? 0, now + this.#ttlMs));
  }

  #startPeriod(now: number): void {
    // Each token of the current generation was used within one TTL of its start.
    const hasExpired = now - this.#periodStartedAt >= 2 * this.#ttlMs;
    this.#previous = hasExpired ? new Generation() : this.#current;
    this.#current = new Generation();
    this.#size = this.#previous.size;
    this.#periodStartedAt = now;
  }
}
