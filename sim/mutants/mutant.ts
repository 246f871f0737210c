import type { UnitTest } from './unit-test.ts';
import type { Patch } from './variants.ts';

/**
 * A bug that is put into the compiled production code on purpose. It belongs here only if `npm run mutate` cannot
 * generate it, or an exercise uses it.
 */
export interface Mutant extends Patch {
  readonly name: string;
  /** The scenario that must catch the bug, or the unit test if no scenario can. */
  readonly caughtBy: string | UnitTest;
}
