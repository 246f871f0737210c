/** Chooses the tests that are most likely to kill a mutant at the least cost. */
import { basename } from 'node:path';
import type { Profile } from './coverage.ts';

/** The code near a mutant is that of this many mutants before it and after it. */
const NEIGHBOURS = 100;
/** How much nearer a test counts if its file is named after the mutated one. */
const SAME_NAME_FACTOR = 100;
/** What any test costs, besides its steps. */
const BASE_STEPS = 1_000;

export class TestSelection {
  readonly #profiles: readonly Profile[];
  readonly #maxSteps: number;
  /** The number of tests that reach each mutant. */
  readonly #testCounts: Uint32Array;

  /** `maxSteps` is the budget of one mutant. A test beyond it might kill the mutant, so scores are lower bounds. */
  constructor(profiles: readonly Profile[], maxSteps: number) {
    this.#profiles = profiles;
    this.#maxSteps = maxSteps;
    this.#testCounts = Uint32Array.from(profiles[0]?.reached ?? [], (_, id) =>
      profiles.reduce((count, { reached }) => count + (reached[id] ?? 0), 0),
    );
  }

  /** Selects tests by their steps, so that every machine selects the same, and orders them by their CPU time. */
  testsFor(mutant: number, sourceFile: string): Profile[] {
    const name = basename(sourceFile, '.ts');
    const candidates = this.#profiles
      .filter(({ reached }) => reached[mutant] === 1)
      .map(test => {
        const factor = basename(test.file).startsWith(name) ? SAME_NAME_FACTOR : 1;
        return { test, nearness: factor * this.#nearness(test, mutant) };
      })
      .sort((a, b) => (a.test.steps + BASE_STEPS) / a.nearness - (b.test.steps + BASE_STEPS) / b.nearness);
    let steps = 0;
    return candidates
      .filter(({ test }) => {
        const isAffordable = steps < this.#maxSteps;
        steps += test.steps;
        return isAffordable;
      })
      .sort((a, b) => a.test.cpuMicros / a.nearness - b.test.cpuMicros / b.nearness)
      .map(({ test }) => test);
  }

  /** Most tests pass through the hot paths. Those that are about a piece of code also reach its rare branches. */
  #nearness({ reached }: Profile, mutant: number): number {
    let nearness = 0;
    for (let id = Math.max(0, mutant - NEIGHBOURS); id <= mutant + NEIGHBOURS; id += 1)
      if (reached[id] === 1)
        nearness += 1 / (this.#testCounts[id] ?? 1) / Math.sqrt(1 + Math.abs(id - mutant));
    return nearness;
  }
}
