import { messageOf } from '../../sim/checks/violation.ts';
import { formatBounds, STAGE_SEARCHES } from '../../sim/explore/bounds.ts';
import { saveCounterexample, toCounterexample } from '../../sim/explore/counterexample.ts';
import { loadOpenCore } from '../../sim/explore/open-core.ts';
import { describeExtent, Search } from '../../sim/explore/search.ts';
import { IS_MUTATION_RUN, slow } from './long.ts';

/** Declares a test for each search of a stage. The reporter prints the `history` of a failure at the end of the run. */
export function testShortHistories(stage: number): void {
  // The search loads its own copy of the core, which has no mutants.
  if (IS_MUTATION_RUN) return;
  slow.describe(`stage ${stage}: every short history of three nodes`, function () {
    this.timeout(0); // the number of states bounds a search
    this.bail(true); // a second failure would overwrite the saved scenario
    for (const bounds of STAGE_SEARCHES.filter(search => search.stage === stage)) {
      const test = it(`no invariant is violated within ${formatBounds(bounds)}`, async () => {
        const make = await loadOpenCore(stage);
        const result = new Search(make, bounds).run();
        if (result.failingHistory === undefined) {
          test.title += ` (${describeExtent(result)})`;
          return;
        }
        const counterexample = toCounterexample(make, result.failingHistory);
        const { error: cause } = counterexample;
        throw Object.assign(new Error(messageOf(cause)), {
          cause,
          history:
            process.env.SAVE_HISTORIES === '0'
              ? counterexample.lines
              : saveCounterexample(stage, counterexample),
        });
      });
    }
  });
}
