import { expect } from 'chai';
import { MISTAKES, OUTAGES } from '../../sim/applications/recovery/faults.ts';
import { TROUBLES } from '../../sim/applications/timeliness/troubles.ts';
import { MAX_SEARCHED_SEEDS } from '../../sim/mutants/mutant.ts';
import { runSeeds } from '../../sim/runner/pool.ts';
import { describeFinding, Summary } from '../../sim/runner/summary.ts';
import type { TaskResult } from '../../sim/runner/task.ts';
import { long, sampleSeeds } from '../shared/long.ts';

/** Consecutive seeds take the troubles and the faults in turn, so this many have each of them. */
const SEEDS_PER_ROUND = Math.max(
  Object.keys(TROUBLES).length,
  Object.keys({ ...MISTAKES, ...OUTAGES }).length,
);
/** A seed counts as catching a planted bug only because it passes here, so `--full` runs all that a search may try. */
const SEEDS = sampleSeeds(1, Math.max(60, MAX_SEARCHED_SEEDS), SEEDS_PER_ROUND);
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
    await runSeeds(SEEDS, onResult, { duration: FAULT_SECONDS * 1_000 });
    expect(summary.findings.map(describeFinding).join('\n')).to.equal('');
  });
});
