import { channel } from 'node:diagnostics_channel';
import { expect } from 'chai';
import { playAnyScenario } from '../../sim/runner/scenarios.ts';
import { playScenario, SCENARIOS } from '../../sim/scenarios/scenarios.ts';
import { WHOLE_NODE_SCENARIOS } from '../../sim/scenarios/whole-nodes.ts';
import type { World } from '../../sim/world/world.ts';
import { IS_MUTATION_RUN, long } from '../shared/long.ts';

/** Some scenarios take ten seconds of CPU time, so only those whose name matches run without `--all`. */
const QUICK_SCENARIO_PATTERN = /Figure 8|until every member/;

/** Lets `npm run mutate` count the events of a scenario towards its budget, like those of a `Simulation`. */
function publishSteps({ timeline }: World): void {
  const steps = channel('raftline:simulation:step');
  const step = timeline.step.bind(timeline);
  timeline.step = until => {
    steps.publish(timeline);
    return step(until);
  };
}

describe('scenarios in the simulator', () => {
  for (const { name } of SCENARIOS) {
    long.unless(QUICK_SCENARIO_PATTERN.test(name) || IS_MUTATION_RUN)(name, () => {
      expect(playScenario(name, undefined, publishSteps)?.message).to.equal(undefined);
    });
  }
});

long.describe('scenarios of whole nodes', () => {
  for (const name of Object.keys(WHOLE_NODE_SCENARIOS))
    it(name, async () => {
      expect((await playAnyScenario(name))?.message).to.equal(undefined);
    });
});
