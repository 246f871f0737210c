import { expect } from 'chai';
import { playScenario, SCENARIOS } from '../../sim/scenarios.ts';
import { long } from '../shared/long.ts';

/** Some scenarios take ten seconds of CPU time, so the quick ones are chosen by subject. */
const QUICK = /Figure 8|until every member/;

describe('scenarios in the simulator', () => {
  for (const { name } of SCENARIOS) {
    long.unless(QUICK.test(name))(name, () => {
      expect(playScenario(name)?.message).to.equal(undefined);
    });
  }
});
