import { expect } from 'chai';
import { runScenario, ScenarioDriver } from '../../sim/scenarios/scenario-driver.ts';
import { MS } from '../../sim/world/event-loop.ts';
import { slow } from '../shared/long.ts';

/** Plays a scenario in a cluster that n1 leads, with the duration of each node's fsync. */
function playWithDisks(fsyncsMs: readonly number[], play: (driver: ScenarioDriver) => void): void {
  const violation = runScenario(new ScenarioDriver({ size: fsyncsMs.length }), driver => {
    const [leader] = driver.startWithLeader();
    driver.waitForLevel(leader);
    driver.waitForConvergence();
    for (const [index, fsyncMs] of fsyncsMs.entries()) driver.node(index + 1).disk.throttleUs = fsyncMs * MS;
    play(driver);
  });
  expect(violation?.message).to.equal(undefined);
}

slow.describe('a cluster with slow disks', () => {
  for (const fsyncsMs of [
    [0, 0, 1_300],
    [2_000, 2_000, 2_000],
    [0, 0, 0, 2_000, 2_000],
  ])
    it(`replaces its leader with fsyncs of ${fsyncsMs.join(', ')} ms`, () => {
      playWithDisks(fsyncsMs, driver => {
        const { world } = driver;
        driver.expectOk(driver.set(driver.node(1), '/a', 'before'), 'a write at the old leader');
        world.kill(driver.node(1));
        driver.waitUntil(() => world.leader !== undefined, 'a leader is elected', 30_000);
        driver.expectOk(
          driver.set(world.leader ?? driver.node(2), '/a', 'after'),
          'a write at the new leader',
        );
      });
    });
});
