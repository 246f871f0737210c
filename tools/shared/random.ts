import { Rng } from '../../sim/core/rng.ts';

/** The simulator's generator, with what only tests need. */
export class Random extends Rng {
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
