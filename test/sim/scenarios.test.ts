import { expect } from 'chai';
import { playScenario, SCENARIOS } from '../../sim/scenarios.ts';
import { long } from '../shared/long.ts';

describe('scenarios in the simulator', () => {
  // Scenarios are ordered by subject, so these are a sample of several subjects.
  for (const [index, { name }] of SCENARIOS.entries()) {
    long.unless(index % 50 === 0)(name, () => {
      expect(playScenario(name)?.message).to.equal(undefined);
    });
  }
});
