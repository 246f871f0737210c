/**
 * The runtime that instrumented code calls. It selects the active mutant, records coverage, and stops endless loops by counting steps
 * instead of time, so that a slow machine never kills a mutant.
 */

export const NO_MUTANT = -1;

let active = NO_MUTANT;
let steps = 0;
let maxSteps = Number.POSITIVE_INFINITY;
let reached: Set<number> | undefined;

/** Counts one step at a site that has `count` mutants. Returns whether one of them is active. */
export function reach(first: number, count: number): boolean {
  steps += 1;
  if (steps > maxSteps) throw new Error(`the test took more than ${maxSteps} steps`);
  if (reached !== undefined) for (let id = first; id < first + count; id += 1) reached.add(id);
  return active >= first && active < first + count;
}

export function isActive(id: number): boolean {
  return id === active;
}

export interface Execution {
  readonly steps: number;
  readonly outcome: 'passed' | 'failed' | 'endless';
  readonly error?: unknown;
}

/** Runs a test with a mutant. `coverage` receives the mutants that it reaches. */
export function execute(test: () => void, mutant: number, limit: number, coverage?: Set<number>): Execution {
  [active, steps, maxSteps, reached] = [mutant, 0, limit, coverage];
  try {
    test();
    // The test may have caught the error of `reach`.
    return { steps, outcome: steps > limit ? 'endless' : 'passed' };
  } catch (error) {
    return { steps, outcome: steps > limit ? 'endless' : 'failed', error };
  } finally {
    [active, maxSteps, reached] = [NO_MUTANT, Number.POSITIVE_INFINITY, undefined];
  }
}
