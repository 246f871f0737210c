import { expect } from 'chai';
import { playScenario, SCENARIOS } from '../../sim/scenarios.ts';

describe('scenarios in the simulator', () => {
  for (const { name } of SCENARIOS) {
    it(name, () => {
      expect(playScenario(name)?.message).to.equal(undefined);
    });
  }
});
