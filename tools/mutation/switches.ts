/**
 * The runtime that instrumented code calls. It selects the active mutant, records coverage, and stops endless loops by counting steps
 * instead of time, so that a slow machine never kills a mutant.
 */

export const NO_MUTANT = -1;
/** Code that has caught this many errors of `step` would never stop, so its thread is ended. */
const MAX_CAUGHT_ERRORS = 1_000;

let active = NO_MUTANT;
let steps = 0;
let maxSteps = Number.POSITIVE_INFINITY;
let caughtErrors = 0;
let reached: Uint8Array | undefined;

/** Counts a call or an iteration. The count does not depend on which mutants are compiled in. */
export function step(count = 1): void {
  steps += count;
  if (steps <= maxSteps) return;
  caughtErrors += 1;
  if (caughtErrors > MAX_CAUGHT_ERRORS) process.exit();
  throw new Error(`the test took more than ${maxSteps} steps`);
}

/** Records a visit to a site that has `count` mutants. Returns whether one of them is active. */
export function reach(first: number, count: number): boolean {
  if (reached?.[first] === 0) reached.fill(1, first, first + count);
  return active >= first && active < first + count;
}

export function isActive(id: number): boolean {
  return id === active;
}

/** Starts to count the steps of a test. `coverage` receives a 1 at the id of each mutant that it reaches. */
export function activate(mutant: number, limit: number, coverage?: Uint8Array): void {
  [active, steps, maxSteps, caughtErrors, reached] = [mutant, 0, limit, 0, coverage];
}

/** Returns the number of steps since `activate`. */
export function deactivate(): number {
  [active, maxSteps, reached] = [NO_MUTANT, Number.POSITIVE_INFINITY, undefined];
  return steps;
}
