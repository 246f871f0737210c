import type { SeedRun } from '../runner/task.ts';
import type { UnitTest } from './unit-test.ts';
import type { Patch } from './variants.ts';

export interface SeedSearch {
  readonly run: SeedRun;
  readonly property: string;
  readonly fromSeed: number;
  /** For a bug that only causes a delay, which the longer limits of the other runs would accept. */
  readonly needsDefaultThresholds?: true;
}

/**
 * A bug that is put into the compiled production code on purpose. It belongs here only if `npm run mutate` cannot
 * generate it, or an exercise uses it.
 */
export interface Mutant extends Patch {
  readonly name: string;
  /** For a bug that takes several changes. */
  readonly morePatches?: readonly Patch[];
  /**
   * The scenario that must catch the bug, or the unit test if no scenario can. Or else the seeds that must violate a
   * property: those from `fromSeed` on, since any change of timing gives each seed another history.
   */
  readonly caughtBy: string | UnitTest | SeedSearch;
}
