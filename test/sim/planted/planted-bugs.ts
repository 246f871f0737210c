import { expect } from 'chai';
import { isSeedSearch, MAX_SEARCHED_SEEDS, type Mutant } from '../../../sim/mutants/mutant.ts';
import { MUTANTS } from '../../../sim/mutants/mutants.ts';
import { testMutant } from '../../../sim/mutants/mutation-testing.ts';

/** Each has a test file, so that Mocha's workers share the bugs. A file uses one core. */
type Group = 'scripted' | 'world seeds' | 'whole-node seeds';

function groupOf({ caughtBy }: Mutant): Group {
  if (!isSeedSearch(caughtBy)) return 'scripted';
  return caughtBy.run === 'world' ? 'world seeds' : 'whole-node seeds';
}

/** Declares a test for each bug of a group. */
export function testPlantedBugs(group: Group): void {
  for (const mutant of MUTANTS.filter(mutant => groupOf(mutant) === group))
    it(mutant.name, async function () {
      // The number of seeds bounds a search, and `TaskWorker` ends a run that hangs.
      this.timeout(0).slow(60_000);
      // Other files run the same seeds, scenarios and tests without the bug.
      const { killedBy } = await testMutant(mutant, { skipsBaseline: true });
      const miss = isSeedSearch(mutant.caughtBy)
        ? `none of ${MAX_SEARCHED_SEEDS} seeds violates "${mutant.caughtBy.property}". Aim the generator at the bug, or give it a scenario`
        : `${JSON.stringify(mutant.caughtBy)} does not catch the bug`;
      if (killedBy === undefined) expect.fail(miss);
    });
}
