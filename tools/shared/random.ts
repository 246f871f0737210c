/** Random numbers from a seed. The same seed gives the same numbers on every machine. */
export class Random {
  #state: number;

  constructor(seed: number) {
    this.#state = seed >>> 0;
  }

  /** A number in [0, 1). The generator is mulberry32. */
  next(): number {
    this.#state = (this.#state + 0x6d2b79f5) >>> 0;
    let mixed = this.#state;
    mixed = Math.imul(mixed ^ (mixed >>> 15), mixed | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  }

  /** An integer in [0, end). */
  below(end: number): number {
    return Math.floor(this.next() * end);
  }

  chance(probability: number): boolean {
    return this.next() < probability;
  }

  pick<T>(items: readonly T[]): T {
    if (items.length === 0) throw new Error('cannot pick from an empty list');
    return items[this.below(items.length)] as T;
  }

  /** A string of up to `maxLength` code points from an alphabet. */
  text(alphabet: readonly string[], maxLength: number): string {
    return Array.from({ length: this.below(maxLength + 1) }, () => this.pick(alphabet)).join('');
  }
}

/**
 * Runs a test with random numbers from a new seed, or from the one in `SEED`. A failure names the seed that repeats it.
 * A synchronous test stays synchronous, so that `npm run mutate` can use it.
 */
export function withSeed(test: (random: Random) => void | Promise<void>): void | Promise<void> {
  const seed =
    process.env.SEED === undefined ? Math.floor(Math.random() * 2 ** 32) : Number(process.env.SEED);
  const rethrow = (error: unknown): never => {
    if (error instanceof Error) error.message = `${error.message} (repeat it with SEED=${seed})`;
    throw error;
  };
  try {
    const result = test(new Random(seed));
    return result instanceof Promise ? result.catch(rethrow) : undefined;
  } catch (error) {
    return rethrow(error);
  }
}
