import { MAX_FEATURE_LEVEL } from '../../src/state/command-levels.ts';
import type { Request } from '../../src/wire/ops.ts';
import { type Build, CURRENT_BUILD, nextBuild } from '../builds.ts';
import { markCondition } from '../ledger.ts';
import type { RequestHandle, Scenario, ScenarioDriver } from '../scenario-driver.ts';
import type { SimNode } from '../sim-node.ts';
import { hasEntriesAfter, lastIndexOf } from './entries.ts';

/** Starts a node again with another version of the program. */
function restartWith(driver: ScenarioDriver, node: SimNode, build: Build): void {
  driver.world.kill(node);
  node.build = build;
  driver.elapse(100);
  driver.world.start(node);
}

/** Sends the operation that only the next version has. */
function put(driver: ScenarioDriver, node: SimNode, mark: string): RequestHandle {
  const request = { op: 'put', key: '/new', value: mark, if: [markCondition(mark)] };
  return driver.request(node, request as unknown as Request);
}

function waitForLevel(driver: ScenarioDriver, node: SimNode, level: number): void {
  driver.waitUntil(() => node.replica?.store.level === level, `${node.id} is at level ${level}`);
}

/** Whoever leads, and whatever it knows itself: what is new waits until the last member was upgraded. */
function rollingUpgrade(driver: ScenarioDriver): void {
  const [first, second, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(first);
  waitForLevel(driver, first, MAX_FEATURE_LEVEL);
  for (const node of [first, second]) {
    restartWith(driver, node, nextBuild());
    driver.establishLeader(node);
    driver.expectRejected(put(driver, node, `${node.id} leads`), 'CHANGE_IN_PROGRESS', 'what is new');
    driver.expectOk(driver.set(node, '/old', node.id), 'what every member knows');
  }
  restartWith(driver, third, nextBuild());
  waitForLevel(driver, third, MAX_FEATURE_LEVEL + 1);
  driver.expectOk(put(driver, third, 'done'), 'what is new');
  driver.waitForConvergence();
  driver.establishLeader(third);
  driver.recover();
}

/** A node goes back to the version before, just as the others go on to a level that this one does not know. */
function downgradedPastLevel(driver: ScenarioDriver): void {
  const [leader, second, third] = [driver.node(1), driver.node(2), driver.node(3)];
  let stopped: SimNode | undefined;
  driver.world.onOutdated = node => {
    stopped = node;
    driver.world.kill(node);
  };
  driver.start();
  driver.establishLeader(leader);
  waitForLevel(driver, leader, MAX_FEATURE_LEVEL);
  for (const node of [second, leader]) restartWith(driver, node, nextBuild());
  driver.establishLeader(leader);
  driver.waitForConvergence();
  const upgradeIndex = lastIndexOf(leader) + 1;
  const heldAcks = driver.holdMessages(
    (_from, to, message) => to === leader.id && message.type === 'appended' && message.match >= upgradeIndex,
  );
  const appends = driver.holdMessages(
    (_from, to, message) => to === third.id && hasEntriesAfter(message, upgradeIndex - 1),
  );
  restartWith(driver, third, nextBuild());
  driver.waitUntil(() => heldAcks.count() > 0, 'the step to the next level is in the log of two');
  restartWith(driver, third, CURRENT_BUILD);
  driver.elapse(500);
  appends.release();
  driver.waitUntil(
    () => third.durable.last === upgradeIndex,
    'the third has it, and is back at the version before',
  );
  driver.elapse(10);
  heldAcks.release();
  driver.set(leader, '/a', 'told with the step');
  driver.waitUntil(() => stopped === third, 'the node that does not know the level stops');
  restartWith(driver, third, nextBuild());
  driver.expectOk(put(driver, third, 'done'), 'what is new');
  driver.recover();
}

/** An operator holds the level at one node. Then no leader raises it, and every node can go back to the version before. */
function heldLevel(driver: ScenarioDriver): void {
  const [first, second, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(second);
  waitForLevel(driver, second, MAX_FEATURE_LEVEL);
  restartWith(driver, first, nextBuild());
  driver.expectOk(driver.request(first, { op: 'hold-level', on: true }), 'the hold');
  for (const node of [second, third]) restartWith(driver, node, nextBuild());
  for (const node of [third, first, second]) {
    driver.establishLeader(node);
    driver.elapse(2_000);
    driver.expectRejected(put(driver, node, `${node.id} leads`), 'CHANGE_IN_PROGRESS', 'what is new');
  }
  for (const node of [first, second, third]) restartWith(driver, node, CURRENT_BUILD);
  driver.establishLeader(first);
  driver.expectOk(driver.set(first, '/old', 'back'), 'what both versions know');
  for (const node of [first, second, third]) restartWith(driver, node, nextBuild());
  driver.establishLeader(third);
  driver.elapse(2_000);
  driver.expectRejected(put(driver, third, 'held'), 'CHANGE_IN_PROGRESS', 'what is new, after the way back');
  driver.expectOk(driver.request(first, { op: 'hold-level', on: false }), 'the release');
  waitForLevel(driver, third, MAX_FEATURE_LEVEL + 1);
  driver.expectOk(put(driver, first, 'done'), 'what is new');
  driver.recover();
}

export const VERSION_SCENARIOS: readonly Scenario[] = [
  { name: 'a new operation is refused until every member knows it', size: 3, play: rollingUpgrade },
  { name: 'a level that is held stays until it is released', size: 3, play: heldLevel },
  { name: 'a node that does not know the level of its cluster stops', size: 3, play: downgradedPastLevel },
];
