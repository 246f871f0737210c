import { MAX_GAP_MS } from '../../sim/checks/availability.ts';
import { runScenario, ScenarioDriver } from '../../sim/scenarios/scenario-driver.ts';
import type { SimNode } from '../../sim/world/sim-node.ts';
import { slow } from '../shared/long.ts';

/** Fills the memory of n1, the leader of five nodes. `disturb` gets the node to which it tries to hand over first. */
function expectHandover(disturb: (driver: ScenarioDriver, successor: SimNode) => void): void {
  const violation = runScenario(new ScenarioDriver({ size: 5 }), driver => {
    const [leader] = driver.startWithLeader();
    const target = () => driver.nodes.find(({ id }) => id === leader.raft?.state.transfer?.to);
    driver.waitForLevel(leader);
    driver.waitForConvergence();
    driver.dropMessages((_from, _to, { type }) => type === 'timeout-now');
    leader.heap.fill(0.94);
    driver.waitUntil(() => target() !== undefined, 'the leader starts a transfer');
    disturb(driver, target() as SimNode);
    const hasMoved = () => driver.world.leader !== undefined && driver.world.leader !== leader;
    driver.waitUntil(hasMoved, 'another node leads', MAX_GAP_MS - 1_000);
    leader.heap.fill(0);
  });
  if (violation !== undefined) throw violation;
}

slow.describe('a leader whose memory is full', () => {
  it('hands over soon after a first attempt has failed', () => {
    expectHandover(driver => {
      driver.elapse(100);
      driver.clearFilters();
    });
  });

  it('tries another voter if the best one does not take over', () => {
    expectHandover((driver, successor) => {
      driver.clearFilters();
      driver.dropMessages((_from, to, { type }) => to === successor.id && type === 'timeout-now');
    });
  });
});
