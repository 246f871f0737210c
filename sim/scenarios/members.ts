import { isEstablished, type Scenario, type ScenarioDriver } from '../scenario-driver.ts';
import type { SimNode } from '../sim-node.ts';
import { hasEntriesAfter, isAppend, lastIndexOf } from './entries.ts';

/** Long enough for a leader to commit what it can, and to notify a removed node. */
const COMMIT_WAIT_MS = 500;
const REMOVAL_GRACE_MS = 3_000;

function isMember(node: SimNode, observer: SimNode): boolean {
  return Object.hasOwn(observer.raft?.state.configuration.nodes ?? {}, node.id);
}

/** A learner has every entry and the other voter does not. That is not a majority of two voters. */
function learnerDoesNotCount(driver: ScenarioDriver): void {
  const [leader, other] = [driver.node(1), driver.node(2)];
  driver.start();
  driver.establishLeader(leader);
  driver.joinLearner(leader);
  driver.dropMessages((_from, to, message) => to === other.id && isAppend(message));
  const change = driver.set(leader, '/a', 'on one disk that counts');
  driver.elapse(COMMIT_WAIT_MS);
  driver.expect(change.outcome === undefined, 'the write waits for the other voter');
  driver.clearFilters();
  driver.expectOk(change, 'the change');
  driver.recover();
}

/** A learner with an up-to-date log is isolated for a long time. */
function isolatedLearner(driver: ScenarioDriver): void {
  const leader = driver.node(1);
  driver.start();
  driver.establishLeader(leader);
  const node = driver.joinLearner(leader);
  driver.isolate(node);
  for (let check = 0; check < 50; check += 1) {
    driver.elapse(100);
    driver.expect(node.raft?.state.role === 'follower', 'it does not ask for votes');
  }
  driver.recover();
}

/** All old voters have the joint configuration, but none of the new ones. */
function oldVotersAlone(driver: ScenarioDriver): void {
  const [leader, ...oldVoters] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  const newVoters = [driver.joinLearner(leader), driver.joinLearner(leader)];
  driver.dropMessages((_from, to, message) => newVoters.some(({ id }) => id === to) && isAppend(message));
  const last = lastIndexOf(leader);
  const change = driver.changeVoters(leader, newVoters);
  driver.waitUntil(() => oldVoters.every(({ durable }) => durable.last > last), 'the old voters have it');
  driver.elapse(COMMIT_WAIT_MS);
  driver.expect(
    (leader.raft?.state.commitIndex ?? 0) <= last,
    'the joint configuration waits for the new voters',
  );
  driver.clearFilters();
  driver.expectOk(change, 'the change');
  driver.recover();
}

/** All new voters have the joint configuration, but only one of the old ones. */
function newVotersAlone(driver: ScenarioDriver): void {
  const [leader, ...oldVoters] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  const newVoters = [driver.joinLearner(leader), driver.joinLearner(leader)];
  driver.dropMessages((_from, to, message) => oldVoters.some(({ id }) => id === to) && isAppend(message));
  const last = lastIndexOf(leader);
  const change = driver.changeVoters(leader, newVoters);
  driver.waitUntil(() => newVoters.every(({ durable }) => durable.last > last), 'the new voters have it');
  driver.elapse(COMMIT_WAIT_MS);
  driver.expect(
    (leader.raft?.state.commitIndex ?? 0) <= last,
    'the joint configuration waits for the old voters',
  );
  driver.clearFilters();
  driver.expectOk(change, 'the change');
  driver.recover();
}

/** Before its no-op commits, a new leader cannot know whether its latest configuration is committed. */
function changeBeforeNoOp(driver: ScenarioDriver): void {
  const [first, second, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(first);
  driver.elapse(300);
  driver.dropMessages((from, _to, message) => from === second.id && isAppend(message));
  driver.elect(second);
  driver.expectRejected(
    driver.changeVoters(second, [second, third]),
    'CHANGE_IN_PROGRESS',
    'a change before the no-op',
  );
  driver.clearFilters();
  driver.establishLeader(second);
  driver.expectOk(driver.changeVoters(second, [second, third]), 'a change after the no-op');
  driver.recover();
}

/** A second membership change must wait while the first is only in the leader's log. */
function secondChange(driver: ScenarioDriver): void {
  const [leader, second, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  driver.elapse(300);
  driver.dropMessages((from, _to, message) => from === leader.id && isAppend(message));
  const change = driver.changeVoters(leader, [leader, second]);
  driver.elapse(100);
  driver.expectRejected(
    driver.changeVoters(leader, [leader, third]),
    'CHANGE_IN_PROGRESS',
    'a second change',
  );
  driver.expectRejected(
    driver.request(leader, { op: 'remove-node', node: second.id }),
    'CHANGE_IN_PROGRESS',
    'a removal meanwhile',
  );
  driver.clearFilters();
  driver.expectOk(change, 'the first change');
  driver.expectOk(driver.request(leader, { op: 'remove-node', node: second.id }), 'a change after it');
  driver.recover();
}

/** An isolated leader appends a configuration. Once the entry is truncated, the configuration no longer applies. */
function truncatedConfiguration(driver: ScenarioDriver): void {
  const [old, newLeader, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(old);
  driver.elapse(300);
  driver.isolate(old);
  driver.changeVoters(old, [third]);
  driver.waitUntil(() => old.raft?.state.configuration.old !== undefined, 'the old leader uses it');
  driver.establishLeader(newLeader);
  driver.expectOk(driver.set(newLeader, '/a', 'kept'), 'a write at the new leader');
  driver.healNetwork();
  driver.waitForConvergence();
  driver.establishLeader(old);
  driver.isolate(third); // under the truncated configuration, nothing would commit without this node
  driver.expectOk(driver.set(old, '/a', 'by a majority of three'), 'a write at the old leader');
  driver.expect(old.raft?.state.role === 'leader', 'the leader is unchanged');
  driver.recover();
}

/**
 * A leader removes itself. One of the two remaining voters has the entry, which is a majority only if the leader counts
 * itself.
 */
function removedLeader(driver: ScenarioDriver): void {
  const [leader, second, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  driver.elapse(300);
  const jointIndex = lastIndexOf(leader) + 1;
  driver.dropMessages((_from, to, message) => to === third.id && hasEntriesAfter(message, jointIndex));
  const change = driver.changeVoters(leader, [second, third]);
  driver.waitUntil(() => second.durable.last > jointIndex, 'one of the two has the new configuration');
  driver.elapse(COMMIT_WAIT_MS);
  driver.expect(
    leader.raft?.state.role === 'leader',
    'the leader that is removed leads until it is committed',
  );
  driver.expect(leader.raft?.state.commitIndex === jointIndex, 'it does not count itself');
  driver.clearFilters();
  driver.expectOk(change, 'the removal of the leader');
  driver.waitUntil(() => leader.raft?.membership.isRemoved === true, 'it knows that it was removed');
  driver.waitUntil(
    () => [second, third].some(({ raft }) => raft?.state.role === 'leader'),
    'one of the two leads',
  );
  const term = second.raft?.state.term;
  driver.elapse(10_000);
  driver.expect(second.raft?.state.term === term, 'the removed node causes no election');
  driver.recover();
}

/** A node is removed while it is isolated. When it returns, it changes neither the term nor the leader. */
function removedWhileIsolated(driver: ScenarioDriver): void {
  const [leader, second, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  driver.elapse(300);
  driver.isolate(third);
  driver.expectOk(driver.changeVoters(leader, [leader, second]), 'the removal');
  driver.elapse(REMOVAL_GRACE_MS);
  const term = leader.raft?.state.term;
  driver.healNetwork();
  driver.elapse(10_000);
  driver.expect(leader.raft?.state.role === 'leader', 'the leader still leads');
  driver.expect(leader.raft?.state.term === term, 'the term is the same');
  driver.expect(third.raft?.membership.isRemoved === true, 'the node knows that it was removed');
  driver.recover();
}

/** A candidate with an up-to-date log requests votes while every node hears the leader. No node helps to depose it. */
function disruptiveCandidate(driver: ScenarioDriver): void {
  const [leader, second, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  driver.elapse(300);
  const term = leader.raft?.state.term ?? 0;
  const { index: lastIndex, term: lastTerm } = third.raft?.state.log.last ?? { index: 0, term: 0 };
  const request = { type: 'request-vote', term: term + 1, transfer: false, lastIndex, lastTerm } as const;
  for (const pre of [true, false]) {
    for (const node of [leader, second])
      node.runIoCallback(() => node.onMessage(third.id, { ...request, pre }));
    driver.elapse(1_000);
    driver.expect(leader.raft?.state.role === 'leader', 'the leader still leads');
    driver.expect(second.raft?.state.term === term, 'the term is the same');
  }
  driver.recover();
}

/** The leader dies during a joint configuration. The next leader completes the change. */
function jointFinishedByNewLeader(driver: ScenarioDriver): void {
  const [leader, second, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  const newNode = driver.joinLearner(leader);
  const jointIndex = lastIndexOf(leader) + 1;
  driver.dropMessages((from, to, message) => from === leader.id && to === third.id && isAppend(message));
  driver.dropMessages((from, _to, message) => from === leader.id && hasEntriesAfter(message, jointIndex));
  driver.changeVoters(leader, [second, third, newNode]);
  driver.waitUntil(
    () => [second, newNode].every(({ durable }) => durable.last === jointIndex),
    'two have the joint one',
  );
  driver.world.kill(leader);
  driver.elapse(20);
  driver.clearFilters();
  driver.establishLeader(second);
  driver.waitUntil(
    () => second.raft?.state.committedConfiguration.old === undefined,
    'the change is finished',
  );
  driver.expect(!isMember(leader, second), 'the leader that died is no longer a member');
  driver.recover();
}

/** A new leader knows that the joint configuration is committed, but still waits for its no-op before it leaves it. */
function jointFinishedAfterNoOp(driver: ScenarioDriver): void {
  const [leader, second, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  const newNode = driver.joinLearner(leader);
  const jointIndex = lastIndexOf(leader) + 1;
  driver.dropMessages((from, _to, message) => from === leader.id && hasEntriesAfter(message, jointIndex));
  driver.changeVoters(leader, [second, third, newNode]);
  driver.waitUntil(
    () => (second.raft?.state.commitIndex ?? 0) === jointIndex,
    'the joint configuration is known to be committed',
  );
  driver.world.kill(leader);
  driver.elapse(20);
  driver.clearFilters();
  driver.dropMessages((from, _to, message) => from === second.id && isAppend(message));
  driver.elect(second);
  driver.elapse(100);
  driver.expect(lastIndexOf(second) === jointIndex + 1, 'a new leader appends its no-op, and nothing else');
  driver.clearFilters();
  driver.waitUntil(
    () => second.raft?.state.committedConfiguration.old === undefined,
    'the change is finished',
  );
  driver.recover();
}

/**
 * A node is removed, loses its disk, and is re-added while the leader still tracks it. Its old progress must be
 * discarded.
 */
function readdedWithoutData(driver: ScenarioDriver): void {
  const leader = driver.node(1);
  driver.start();
  driver.establishLeader(leader);
  const node = driver.joinLearner(leader);
  driver.expectOk(driver.set(leader, '/a', 'before'), 'a write that the learner gets');
  driver.waitForConvergence();
  driver.expectOk(driver.request(leader, { op: 'remove-node', node: node.id }), 'the removal');
  driver.world.wipe(node);
  driver.dropMessages((_from, to, message) => to === node.id && isAppend(message));
  const { id, address } = node;
  driver.expectOk(driver.request(leader, { op: 'add-learner', node: { id, address } }), 'its return');
  driver.elapse(COMMIT_WAIT_MS);
  driver.expect(
    (leader.raft?.state.progress.get(id)?.matchIndex ?? 0) === 0,
    'its lost entries do not count',
  );
  driver.clearFilters();
  driver.waitUntil(
    () => node.raft?.state.applyingIndex === driver.world.ledger.lastIndex,
    'it is sent every entry again',
  );
  driver.recover();
}

/** A change waits for a new voter that is down, and leadership is transferred. The change fails with a definite error. */
function changeAbortedOnTransfer(driver: ScenarioDriver): void {
  const [first, second] = [driver.node(1), driver.node(2)];
  driver.start();
  driver.establishLeader(first);
  const newNode = driver.joinLearner(first);
  driver.world.kill(newNode);
  const members = driver.nodes.map(({ id }) => id);
  const change = driver.request(first, { op: 'change-membership', members });
  driver.elapse(100);
  driver.expect(change.outcome === undefined, 'the change waits for the new voter');
  driver.expectOk(driver.request(first, { op: 'transfer-leader', to: second.id }), 'the transfer');
  driver.expectRejected(change, 'NOT_LEADER', 'the change');
  driver.expectOk(driver.request(second, { op: 'transfer-leader', to: first.id }), 'the transfer back');
  driver.world.start(newNode);
  driver.elapse(2_000);
  driver.expect(first.raft?.state.quorum.has(newNode.id) === false, 'the node is not a voter');
  driver.recover();
}

/** A leader removes a node, and another leader re-adds it. When the first is re-elected, it treats the node as a member. */
function readdedByAnotherLeader(driver: ScenarioDriver): void {
  const [first, second] = [driver.node(1), driver.node(2)];
  driver.start();
  driver.establishLeader(first);
  const node = driver.joinLearner(first);
  driver.expectOk(driver.request(first, { op: 'remove-node', node: node.id }), 'the removal');
  driver.expectOk(driver.request(first, { op: 'transfer-leader', to: second.id }), 'the transfer');
  driver.world.wipe(node);
  driver.addLearner(second, node);
  driver.expectOk(driver.request(second, { op: 'transfer-leader', to: first.id }), 'the transfer back');
  driver.elapse(REMOVAL_GRACE_MS);
  driver.expectOk(driver.set(first, '/a', 'for all members'), 'a write');
  driver.waitUntil(
    () => node.raft?.state.applyingIndex === driver.world.ledger.lastIndex,
    'the node gets the write',
  );
  driver.recover();
}

/** A leader is removed and steps down. After it is re-added and re-elected, it must not step down again. */
function removedLeaderReadded(driver: ScenarioDriver): void {
  const [leader, second, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  driver.expectOk(driver.changeVoters(leader, [second, third]), 'the removal of the leader');
  const successor = () => [second, third].find(isEstablished);
  driver.waitUntil(() => successor() !== undefined, 'one of the others leads');
  const next = successor() ?? second;
  driver.addLearner(next, leader);
  driver.expectOk(driver.changeVoters(next, [leader, second, third]), 'its return');
  driver.waitForConvergence();
  driver.establishLeader(leader);
  driver.elapse(COMMIT_WAIT_MS);
  driver.expect(leader.raft?.state.role === 'leader', 'the leader is unchanged');
  driver.recover();
}

export const MEMBER_SCENARIOS: readonly Scenario[] = [
  { name: 'a learner does not count for a majority', size: 2, play: learnerDoesNotCount },
  { name: 'a learner without a leader does not ask for votes', size: 3, play: isolatedLearner },
  { name: 'the old voters alone cannot commit a joint configuration', size: 3, play: oldVotersAlone },
  { name: 'the new voters alone cannot commit a joint configuration', size: 3, play: newVotersAlone },
  {
    name: "no membership change starts before the leader's no-op is committed",
    size: 3,
    play: changeBeforeNoOp,
  },
  { name: 'a membership change waits for the previous one', size: 3, play: secondChange },
  { name: 'a configuration that is truncated no longer counts', size: 3, play: truncatedConfiguration },
  { name: 'a removed leader does not count itself, and steps down', size: 3, play: removedLeader },
  { name: 'a node that was removed while it was down disturbs nobody', size: 3, play: removedWhileIsolated },
  { name: 'no node votes against a leader that it still hears', size: 3, play: disruptiveCandidate },
  {
    name: 'a new leader completes the joint configuration of its predecessor',
    size: 3,
    play: jointFinishedByNewLeader,
  },
  {
    name: 'a new leader commits its no-op before it completes a joint configuration',
    size: 3,
    play: jointFinishedAfterNoOp,
  },
  { name: 'a node that is added again without its data gets everything', size: 3, play: readdedWithoutData },
  {
    name: 'a pending membership change is dropped when the term of its leader ends',
    size: 3,
    play: changeAbortedOnTransfer,
  },
  {
    name: 'a node that another leader has added again gets every entry',
    size: 3,
    play: readdedByAnotherLeader,
  },
  {
    name: 'a leader that was removed can lead when it is a member again',
    size: 3,
    play: removedLeaderReadded,
  },
];
