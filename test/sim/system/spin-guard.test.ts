import { expect } from 'chai';
import { NO_SPINNING } from '../../../sim/system/spin-guard.ts';
import { sleep } from '../../../src/ports/clock.ts';
import { slow } from '../../shared/long.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';

/** Beyond the limit of the guard. */
const REPETITIONS = 150_000;

slow.describe(
  'the guard against loops that spin',
  simulated(() => {
    /** Runs a loop in a process of its own, ignores its outcome, and returns the rules that it has broken. */
    async function rulesBrokenBy(loop: (use: () => unknown, wait: () => Promise<void>) => Promise<unknown>) {
      const rules: unknown[] = [];
      const onThrow = (error: unknown) => rules.push((error as { property?: string }).property);
      const { clock } = simulation().createHost('looping', { onThrow });
      await loop(clock.now, () => sleep(clock, 1)).catch(() => {});
      await advance(1);
      return rules;
    }

    it('reports a loop that never waits for an event', async () => {
      const rules = await rulesBrokenBy(async use => {
        for (let count = 0; count < REPETITIONS; count += 1) await use();
      });
      expect(rules).to.deep.equal([NO_SPINNING]);
    });

    it('accepts as much work if it runs in parallel, or waits now and then', async () => {
      const rules = await rulesBrokenBy(async (use, wait) => {
        await Promise.all(Array.from({ length: REPETITIONS }, () => Promise.resolve().then(use)));
        for (let count = 1; count < REPETITIONS; count += 1) await (count % 50_000 === 0 ? wait() : use());
      });
      expect(rules).to.deep.equal([]);
    });
  }),
);
