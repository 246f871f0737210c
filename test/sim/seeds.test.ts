import { expect } from 'chai';
import { MAX_SEARCHED_SEEDS } from '../../sim/mutants/mutant.ts';
import { runSeeds } from '../../sim/runner/pool.ts';
import { describeFinding, Summary } from '../../sim/runner/summary.ts';
import type { TaskResult } from '../../sim/runner/task.ts';
import { long, RUNS_FULL_TESTS } from '../shared/long.ts';

/**
 * The seeds are consecutive, because they take the troubles and the mistakes in turn. A seed counts as catching a planted
 * bug only because it passes here, so `--full` runs all that a search may try.
 */
const SEED_COUNT = RUNS_FULL_TESTS ? Math.max(60, MAX_SEARCHED_SEEDS) : 24;
/** The most simulated seconds of fault injection per seed. */
const FAULT_SECONDS = 60;

describe('random simulations', () => {
  long.it('simulated clusters keep every invariant through random faults, and recover', async function () {
    // The workers yield the CPU to other tests, so their total time means nothing. The pool ends a seed that hangs.
    this.timeout(0).slow(60_000);
    const summary = new Summary();
    const onResult = (result: TaskResult) => {
      summary.add(result);
      return summary.findings.length > 0 ? 'stop' : 'go on';
    };
    const seeds = Array.from({ length: SEED_COUNT }, (_, index) => index + 1);
    await runSeeds(seeds, onResult, { duration: FAULT_SECONDS * 1_000 });
    expect(summary.findings.map(describeFinding).join('\n')).to.equal('');
  });
});
