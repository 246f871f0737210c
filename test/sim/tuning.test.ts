import { expect } from 'chai';
import { hasDefaultThresholds } from '../../sim/checks/time-limit.ts';
import { Rng } from '../../sim/core/rng.ts';
import { chooseTuning } from '../../sim/world/tuning.ts';
import { DEFAULT_THRESHOLDS, type Thresholds } from '../../src/tuning/thresholds.ts';

describe('the thresholds of a seed', () => {
  it('each is tiny in some seeds and has its default in others, and all are positive integers', () => {
    const tunings = Array.from({ length: 60 }, (_, seed) => chooseTuning(new Rng(seed)));
    for (const name of Object.keys(DEFAULT_THRESHOLDS) as (keyof Thresholds)[]) {
      const values = tunings.map(({ thresholds }) => thresholds[name] ?? DEFAULT_THRESHOLDS[name]);
      expect(values.every(Number.isInteger), name).to.equal(true);
      expect([Math.min(...values), Math.max(...values)], name).to.deep.equal([1, DEFAULT_THRESHOLDS[name]]);
    }
  });

  it('about a fifth of the runs keep every default', () => {
    const tunings = Array.from({ length: 200 }, (_, seed) => chooseTuning(new Rng(seed)));
    const defaults = tunings.filter(({ thresholds }) => hasDefaultThresholds(thresholds));
    expect(defaults.length / tunings.length).to.be.within(0.15, 0.3);
  });
});
