import { expect } from 'chai';
import { runSeeds } from '../../sim/runner/pool.ts';
import { describeFinding, Summary } from '../../sim/runner/summary.ts';
import type { TaskResult } from '../../sim/runner/task.ts';
import { long } from '../shared/long.ts';

/** The number of seeds, and the most simulated seconds of fault injection per seed. Neither scales with machine speed. */
const SEED_COUNT = 60;
const FAULT_SECONDS = 60;

describe('random simulations @only-newest', () => {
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
