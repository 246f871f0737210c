import type { SimNode } from '../world/sim-node.ts';
import { commitIndexOf, hasEntriesAfter, isAppend, lastIndexOf, sentBy, sentTo } from './entries.ts';
import { isEstablished, type Scenario, scenarioDeclarer } from './scenario-driver.ts';

/** Long enough for a leader to commit what it can, and to notify a removed node. */
const COMMIT_WAIT_MS = 500;
const REMOVAL_GRACE_MS = 3_000;

function isMember(node: SimNode, observer: SimNode): boolean {
  return Object.hasOwn(observer.raft?.state.configuration.nodes ?? {}, node.id);
}

export const MEMBER_SCENARIOS: Scenario[] = [];
const scenario = scenarioDeclarer(MEMBER_SCENARIOS);

/** A learner has every entry, but the second of two voters does not. The leader and the learner are not a majority. */
scenario('a learner does not count for a majority', { size: 2 }, driver => {
  const [leader, other] = driver.startWithLeader();
  driver.joinLearner(leader);
  driver.dropMessages(sentTo(other, 'append'));
  const change = driver.set(leader, '/a', 'on one disk that counts');
  driver.elapse(COMMIT_WAIT_MS);
  driver.expect(change.outcome === undefined, 'the write waits for the other voter');
  driver.clearFilters();
  driver.expectOk(change, 'the change');
});

/** A learner with an up-to-date log is isolated for a long time. */
scenario('a learner without a leader does not ask for votes', driver => {
  const [leader] = driver.startWithLeader();
  const node = driver.joinLearner(leader);
  driver.isolate(node);
  for (let check = 0; check < 50; check += 1) {
    driver.elapse(100);
    driver.expect(node.raft?.state.role === 'follower', 'it does not ask for votes');
  }
});

/** The joint configuration reaches all old voters, but none of the new voters. */
scenario('the old voters alone cannot commit a joint configuration', driver => {
  const [leader, ...oldVoters] = driver.startWithLeader();
  const newVoters = [driver.joinLearner(leader), driver.joinLearner(leader)];
  driver.dropMessages((_from, to, message) => newVoters.some(({ id }) => id === to) && isAppend(message));
  const last = lastIndexOf(leader);
  const change = driver.changeVoters(leader, newVoters);
  driver.waitUntil(() => oldVoters.every(({ durable }) => durable.last > last), 'the old voters have it');
  driver.elapse(COMMIT_WAIT_MS);
  driver.expect(commitIndexOf(leader) <= last, 'the joint configuration waits for the new voters');
  driver.clearFilters();
  driver.expectOk(change, 'the change');
});

/** The joint configuration reaches all new voters, but only one of the old voters. */
scenario('the new voters alone cannot commit a joint configuration', driver => {
  const [leader, ...oldVoters] = driver.startWithLeader();
  const newVoters = [driver.joinLearner(leader), driver.joinLearner(leader)];
  driver.dropMessages((_from, to, message) => oldVoters.some(({ id }) => id === to) && isAppend(message));
  const last = lastIndexOf(leader);
  const change = driver.changeVoters(leader, newVoters);
  driver.waitUntil(() => newVoters.every(({ durable }) => durable.last > last), 'the new voters have it');
  driver.elapse(COMMIT_WAIT_MS);
  driver.expect(commitIndexOf(leader) <= last, 'the joint configuration waits for the old voters');
  driver.clearFilters();
  driver.expectOk(change, 'the change');
});

/** The leader hears three of the five voters, which are all old ones, but only itself of the three new ones. */
scenario(
  'the old voters alone neither confirm a read nor keep the leader of a joint configuration',
  driver => {
    driver.world.checkDerivedState();
    const [leader] = driver.startWithLeader();
    const newcomers = [driver.joinLearner(leader), driver.joinLearner(leader)];
    for (const node of newcomers) driver.isolate(node);
    driver.changeVoters(leader, [leader, ...newcomers]);
    driver.waitUntil(() => leader.raft?.state.configuration.old !== undefined, 'the configuration is joint');
    const read = driver.request(leader, { op: 'get', key: '/a' });
    driver.waitUntil(() => leader.raft?.state.role !== 'leader', 'the leader steps down');
    driver.expect(read.outcome?.ok !== true, 'the read waits for the new voters');
  },
);

/** Before its no-op commits, a new leader cannot know whether its latest configuration is committed. */
scenario("no membership change starts before the leader's no-op is committed", driver => {
  const [, second, third] = driver.startWithLeader();
  driver.elapse(300);
  driver.dropMessages(sentBy(second, 'append'));
  driver.elect(second);
  driver.expectRejected(
    driver.changeVoters(second, [second, third]),
    'CHANGE_IN_PROGRESS',
    'a change before the no-op',
  );
  driver.clearFilters();
  driver.establishLeader(second);
  driver.expectOk(driver.changeVoters(second, [second, third]), 'a change after the no-op');
});

/** A new leader presumes that every member is active until CheckQuorum shows otherwise. */
scenario('a new leader rejects a change whose majority needs a voter that is down', driver => {
  const [first, second, third] = driver.startWithLeader();
  driver.elapse(300);
  driver.world.losePower(first);
  driver.establishLeader(second);
  const removal = driver.request(second, { op: 'remove-node', node: third.id });
  driver.expectRejected(removal, 'NO_QUORUM', 'the removal of a running voter');
  driver.requestOk(second, { op: 'remove-node', node: first.id }, 'the removal of the failed voter');
});

/** A voter that the change needs has just failed, and still counts as active when the request arrives. */
scenario('a change is rejected if its majority needs a voter that has just failed', driver => {
  const [leader, second, third] = driver.startWithLeader();
  driver.elapse(300);
  driver.world.losePower(third);
  const change = driver.request(leader, { op: 'change-membership', members: [leader.id, third.id] });
  driver.expectRejected(change, 'NO_QUORUM', 'the change');
  driver.expectOk(driver.set(second, '/a', 'still available'), 'a write');
});

/** A second membership change must wait while the first is only in the leader's log. */
scenario('a membership change waits for the previous one', driver => {
  const [leader, second, third] = driver.startWithLeader();
  driver.elapse(300);
  driver.dropMessages(sentBy(leader, 'append'));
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
  driver.requestOk(leader, { op: 'remove-node', node: second.id }, 'a change after it');
});

/** An isolated leader appends a configuration. Once the entry is truncated, the configuration no longer applies. */
scenario('a configuration that is truncated no longer counts', driver => {
  const [old, newLeader, third] = driver.startWithLeader();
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
});

/**
 * A leader removes itself. One of the two remaining voters has the entry, which is a majority only if the leader counts
 * itself.
 */
scenario('a removed leader does not count itself, and steps down', driver => {
  const [leader, second, third] = driver.startWithLeader();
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
});

/** A node is removed while it is isolated. When it returns, it changes neither the term nor the leader. */
scenario('a node that was removed while it was down disturbs nobody', driver => {
  const [leader, second, third] = driver.startWithLeader();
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
});

/**
 * A candidate with an up-to-date log requests votes while the leader is healthy. No node may help to depose the leader.
 */
scenario('no node votes against a leader that it still hears', driver => {
  const [leader, second, third] = driver.startWithLeader();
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
});

/** The leader dies during a joint configuration. The next leader completes the change. */
scenario('a new leader completes the joint configuration of its predecessor', driver => {
  const [leader, second, third] = driver.startWithLeader();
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
});

/** A new leader knows that the joint configuration is committed, but must commit its no-op before completing the change. */
scenario('a new leader commits its no-op before it completes a joint configuration', driver => {
  const [leader, second, third] = driver.startWithLeader();
  const newNode = driver.joinLearner(leader);
  const jointIndex = lastIndexOf(leader) + 1;
  driver.dropMessages((from, _to, message) => from === leader.id && hasEntriesAfter(message, jointIndex));
  driver.changeVoters(leader, [second, third, newNode]);
  driver.waitUntil(
    () => commitIndexOf(second) === jointIndex,
    'the joint configuration is known to be committed',
  );
  driver.world.kill(leader);
  driver.elapse(20);
  driver.clearFilters();
  driver.dropMessages(sentBy(second, 'append'));
  driver.elect(second);
  driver.elapse(100);
  driver.expect(lastIndexOf(second) === jointIndex + 1, 'a new leader appends its no-op, and nothing else');
  driver.clearFilters();
  driver.waitUntil(
    () => second.raft?.state.committedConfiguration.old === undefined,
    'the change is finished',
  );
});

/**
 * A node is removed, loses its disk, and is re-added while the leader still tracks it. Its old progress must be
 * discarded.
 */
scenario('a node that is added again without its data gets everything', driver => {
  const [leader] = driver.startWithLeader();
  const node = driver.joinLearner(leader);
  driver.expectOk(driver.set(leader, '/a', 'before'), 'a write that the learner gets');
  driver.waitForConvergence();
  driver.requestOk(leader, { op: 'remove-node', node: node.id }, 'the removal');
  driver.world.wipe(node);
  driver.dropMessages(sentTo(node, 'append'));
  const { id, address } = node;
  driver.requestOk(leader, { op: 'add-learner', node: { id, address } }, 'its return');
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
});

/** A change waits for a new voter that is down, and leadership is transferred. The change fails with a definite error. */
scenario('a pending membership change is dropped when the term of its leader ends', driver => {
  const [first, second] = driver.startWithLeader();
  const newNode = driver.joinLearner(first);
  driver.world.kill(newNode);
  const members = driver.nodes.map(({ id }) => id);
  const change = driver.request(first, { op: 'change-membership', members });
  driver.elapse(100);
  driver.expect(change.outcome === undefined, 'the change waits for the new voter');
  driver.requestOk(first, { op: 'transfer-leader', to: second.id }, 'the transfer');
  driver.expectRejected(change, 'NOT_LEADER', 'the change');
  driver.requestOk(second, { op: 'transfer-leader', to: first.id }, 'the transfer back');
  driver.world.start(newNode);
  driver.elapse(2_000);
  driver.expect(first.raft?.state.quorum.has(newNode.id) === false, 'the node is not a voter');
});

/** A leader removes a node, and another leader re-adds it. When the first is re-elected, it treats the node as a member. */
scenario('a node that another leader has added again gets every entry', driver => {
  const [first, second] = driver.startWithLeader();
  const node = driver.joinLearner(first);
  driver.requestOk(first, { op: 'remove-node', node: node.id }, 'the removal');
  driver.requestOk(first, { op: 'transfer-leader', to: second.id }, 'the transfer');
  driver.world.wipe(node);
  driver.addLearner(second, node);
  driver.requestOk(second, { op: 'transfer-leader', to: first.id }, 'the transfer back');
  driver.elapse(REMOVAL_GRACE_MS);
  driver.expectOk(driver.set(first, '/a', 'for all members'), 'a write');
  driver.waitUntil(
    () => node.raft?.state.applyingIndex === driver.world.ledger.lastIndex,
    'the node gets the write',
  );
});

/** A leader is removed and steps down. After it is re-added and re-elected, it must not step down again. */
scenario('a leader that was removed can lead when it is a member again', driver => {
  const [leader, second, third] = driver.startWithLeader();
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
});
