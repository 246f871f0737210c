import { MAX_FEATURE_LEVEL } from '../../server/state/command-levels.ts';
import type { Request } from '../../src/wire/ops.ts';
import { markCondition } from '../checks/ledger.ts';
import { type Build, CURRENT_BUILD } from '../world/builds.ts';
import { nextBuild } from '../world/next-build.ts';
import type { SimNode } from '../world/sim-node.ts';
import { hasEntriesAfter, lastIndexOf } from './entries.ts';
import {
  type RequestHandle,
  type Scenario,
  type ScenarioDriver,
  scenarioDeclarer,
} from './scenario-driver.ts';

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

export const VERSION_SCENARIOS: Scenario[] = [];
const scenario = scenarioDeclarer(VERSION_SCENARIOS);

/** Whichever node leads, a new operation is rejected until the last member is upgraded. */
scenario('a new operation is rejected until every member supports it', driver => {
  const [first, second, third] = driver.startWithLeader();
  driver.waitForLevel(first);
  for (const node of [first, second]) {
    restartWith(driver, node, nextBuild());
    driver.establishLeader(node);
    driver.expectRejected(put(driver, node, `${node.id} leads`), 'CHANGE_IN_PROGRESS', 'the new operation');
    driver.expectOk(driver.set(node, '/old', node.id), 'an old operation');
    // The next node can be elected only if it has this write.
    driver.waitForConvergence();
  }
  restartWith(driver, third, nextBuild());
  driver.waitForLevel(third, MAX_FEATURE_LEVEL + 1);
  driver.expectOk(put(driver, third, 'done'), 'the new operation');
  driver.waitForConvergence();
  driver.establishLeader(third);
});

/** An operator holds the feature level at one node. No leader raises it, and every node can be downgraded. */
scenario('a held feature level stays until it is released', driver => {
  const [first, second, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(second);
  driver.waitForLevel(second);
  restartWith(driver, first, nextBuild());
  driver.requestOk(first, { op: 'hold-level', on: true }, 'the hold');
  for (const node of [second, third]) restartWith(driver, node, nextBuild());
  for (const node of [third, first, second]) {
    driver.establishLeader(node);
    driver.elapse(2_000);
    driver.expectRejected(put(driver, node, `${node.id} leads`), 'CHANGE_IN_PROGRESS', 'the new operation');
  }
  for (const node of [first, second, third]) restartWith(driver, node, CURRENT_BUILD);
  driver.establishLeader(first);
  driver.expectOk(driver.set(first, '/old', 'back'), 'an old operation');
  for (const node of [first, second, third]) restartWith(driver, node, nextBuild());
  driver.establishLeader(third);
  driver.elapse(2_000);
  driver.expectRejected(
    put(driver, third, 'held'),
    'CHANGE_IN_PROGRESS',
    'the new operation, after the downgrade',
  );
  driver.requestOk(first, { op: 'hold-level', on: false }, 'the release');
  driver.waitForLevel(third, MAX_FEATURE_LEVEL + 1);
  driver.expectOk(put(driver, first, 'done'), 'the new operation');
});

/** A node is downgraded just as the others move to a feature level that it does not support. */
scenario('a node that does not support the feature level of its cluster stops', driver => {
  const [leader, second, third] = [driver.node(1), driver.node(2), driver.node(3)];
  let stopped: SimNode | undefined;
  driver.world.onOutdated = node => {
    stopped = node;
    driver.world.kill(node);
  };
  driver.start();
  driver.establishLeader(leader);
  driver.waitForLevel(leader);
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
  driver.waitUntil(() => heldAcks.count() > 0, 'two nodes have the upgrade entry in their logs');
  restartWith(driver, third, CURRENT_BUILD);
  driver.elapse(500);
  appends.release();
  driver.waitUntil(() => third.durable.last === upgradeIndex, 'the third has it, and is downgraded');
  driver.elapse(10);
  heldAcks.release();
  driver.set(leader, '/a', 'told with the step');
  driver.waitUntil(() => stopped === third, 'the node that does not support the feature level stops');
  restartWith(driver, third, nextBuild());
  driver.expectOk(put(driver, third, 'done'), 'the new operation');
});
