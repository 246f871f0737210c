import { expect } from 'chai';
import { playScenario, SCENARIOS } from '../../sim/scenarios.ts';
import { IS_MUTATION_RUN, long } from '../shared/long.ts';

/** Some scenarios take ten seconds of CPU time, so only those whose name matches run without `--all`. */
const QUICK_SCENARIO_PATTERN = /Figure 8|until every member/;

describe('scenarios in the simulator', () => {
  for (const { name } of SCENARIOS) {
    long.unless(QUICK_SCENARIO_PATTERN.test(name) || IS_MUTATION_RUN)(name, () => {
      expect(playScenario(name)?.message).to.equal(undefined);
    });
  }
});
