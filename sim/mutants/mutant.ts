import type { SeedRun } from '../runner/task.ts';
import type { UnitTest } from './unit-test.ts';
import type { Patch } from './variants.ts';

/** A search tries the seeds from 1 to this one. */
export const MAX_SEARCHED_SEEDS = 50;

export interface SeedSearch {
  readonly run: SeedRun;
  readonly property: string;
}

/**
 * A bug that is put into the production code on purpose. It belongs here only if `npm run mutate` cannot
 * generate it, or an exercise uses it.
 */
export interface Mutant extends Patch {
  readonly name: string;
  /** For a bug that takes several changes. */
  readonly morePatches?: readonly Patch[];
  /**
   * The scenario or the test that must catch the bug, or the property that a seed must violate. Any change of timing
   * gives each seed another history, so a search suits only a bug that many seeds catch.
   */
  readonly caughtBy: string | UnitTest | SeedSearch;
}

export function isSeedSearch(caughtBy: Mutant['caughtBy']): caughtBy is SeedSearch {
  return typeof caughtBy === 'object' && 'run' in caughtBy;
}
