import { DEFAULT_TIMING, type Timing } from '../../src/raft/core.ts';
import { lastIndexOf, sentBy, sentTo } from './entries.ts';
import { type Scenario, scenarioDeclarer } from './scenario-driver.ts';

/** The timing that is recommended for high-latency links. */
const HIGH_LATENCY_TIMING: Timing = { ...DEFAULT_TIMING, electionTicks: 2_000 / DEFAULT_TIMING.tick };

export const CLIENT_SCENARIOS: Scenario[] = [];
const scenario = scenarioDeclarer(CLIENT_SCENARIOS);

/** A write is in flight to the old leader when leadership moves. Later writes must not overtake it. */
scenario('writes of one connection keep their order when the leader changes', driver => {
  const [oldLeader, newLeader, entryNode] = driver.startWithLeader();
  driver.elapse(300);
  const connection = driver.connect(entryNode);
  const heldForwards = driver.holdMessages(
    (from, to, { type }) => from === entryNode.id && to === oldLeader.id && type === 'forward',
  );
  const writes = ['first', 'second'].map(value => driver.sendInOrder(connection, { key: '/a', value }));
  driver.waitUntil(() => heldForwards.count() === writes.length, 'they are forwarded');
  driver.requestOk(oldLeader, { op: 'transfer-leader', to: newLeader.id }, 'the transfer');
  driver.waitUntil(
    () => entryNode.raft?.state.leader === newLeader.id,
    'the forwarding node knows the new leader',
  );
  writes.push(driver.sendInOrder(connection, { key: '/a', value: 'third' }));
  driver.elapse(50);
  heldForwards.release();
  for (const write of writes)
    driver.expectOk(write, 'a write that was sent while leadership was handed over');
  const read = driver.request(newLeader, { op: 'get', key: '/a' });
  driver.expectOk(read, 'a read');
  driver.expect(read.outcome?.ok === true && read.outcome.value === 'third', 'the last one wins');
});

/**
 * A forwarded write arrives long after its client got an error, at a node that was deposed and re-elected meanwhile.
 */
scenario('a leader accepts no write that was forwarded to it in an earlier term', driver => {
  const [n1, n2, entryNode] = driver.startWithLeader();
  driver.elapse(300);
  const connection = driver.connect(entryNode);
  const heldForwards = driver.holdMessages(
    (from, to, { type }) => from === entryNode.id && to === n1.id && type === 'forward',
  );
  const first = driver.sendInOrder(connection, { key: '/a', value: 'first' });
  driver.waitUntil(() => heldForwards.count() === 1, 'it is forwarded');
  driver.requestOk(n1, { op: 'transfer-leader', to: n2.id }, 'the transfer');
  const second = driver.sendInOrder(connection, { key: '/a', value: 'second' });
  driver.expectOk(second, 'the write after it');
  driver.expect(first.outcome?.ok === false, 'the first write fails');
  driver.requestOk(n2, { op: 'transfer-leader', to: n1.id }, 'the transfer back');
  heldForwards.release();
  driver.elapse(200);
});

/**
 * A follower learns late that a write it forwarded is committed. Meanwhile it gets requests that it could serve
 * locally.
 */
scenario('a client never reads older data than it has already seen', driver => {
  const [, , entryNode] = driver.startWithLeader();
  driver.elapse(300);
  const connection = driver.connect(entryNode);
  const heldUpdates = driver.holdMessages(
    (_from, to, { type }) => to === entryNode.id && (type === 'append' || type === 'heartbeat'),
  );
  const write = driver.sendInOrder(connection, { key: '/a', value: 'new' });
  const others = [
    driver.sendInOrder(connection, { op: 'get', key: '/a', read: 'stale' }),
    driver.sendInOrder(connection, { op: 'ping' }),
    driver.sendInOrder(connection, { op: 'snapshot' }),
  ];
  driver.expectOk(write, 'a write');
  driver.elapse(100);
  heldUpdates.release();
  for (const other of others) driver.expectOk(other, 'a later request');
});

/** Every client operation, with 250 ms of latency between nodes. */
scenario('everything works between nodes that are far apart', { timing: HIGH_LATENCY_TIMING }, driver => {
  const [leader, follower, third] = driver.startWithLeader();
  driver.setLatency(250);
  driver.elapse(3_000);
  for (const node of [follower, leader]) {
    for (const value of ['1', '2', '3']) {
      driver.expectOk(driver.set(node, '/a', value), `a write at ${node.id}`);
      driver.requestOk(node, { op: 'get', key: '/a' }, `a read at ${node.id}`);
    }
    const session = driver.openSession(node, 60);
    driver.requestOk(node, { op: 'set', key: '/a', value: 's', session, seq: 1 }, 'a session write');
    const lease = driver.grantLease(node, 60);
    driver.requestOk(node, { op: 'renew', lease }, 'a renewal');
    driver.requestOk(node, { op: 'revoke', lease }, 'a revocation');
    driver.requestOk(node, { op: 'list', prefix: '/' }, 'a list');
  }
  const connection = driver.connect(follower);
  const pipelinedWrites = ['1', '2', '3', '4'].map(value =>
    driver.sendInOrder(connection, { key: '/b', value }),
  );
  driver.requestOk(follower, { op: 'transfer-leader', to: third.id }, 'a transfer');
  pipelinedWrites.push(driver.sendInOrder(connection, { key: '/b', value: '5' }));
  for (const write of pipelinedWrites) driver.expectOk(write, 'a write of a series');
  const fourth = driver.world.machines.join();
  driver.setLatency(250);
  driver.world.start(fourth);
  driver.addLearner(follower, fourth);
  driver.expectOk(driver.changeVoters(follower, [leader, follower, third, fourth]), 'another voter');
  // With four voters, a follower's read needs a heartbeat round too, and outlasts the retry interval.
  driver.requestOk(follower, { op: 'get', key: '/a' }, 'a read that takes two round trips');
  driver.requestOk(follower, { op: 'remove-node', node: leader.id }, 'a removal');
  driver.world.kill(third);
  const write = driver.set(follower, '/a', 'with another leader');
  driver.waitUntil(() => write.outcome !== undefined, 'a write without a leader is answered');
  driver.expectOk(driver.set(follower, '/a', 'with another leader'), 'a write at another leader');
});

/** A leader is paused during an election. When it resumes, a read arrives before any message from its peers. */
scenario('a leader that was paused during an election returns no stale reads', driver => {
  const [oldLeader, newLeader] = driver.startWithLeader();
  driver.expectOk(driver.set(oldLeader, '/a', 'old'), 'a write');
  driver.elapse(300);
  driver.world.pause(oldLeader, 3_600_000);
  driver.isolate(oldLeader);
  driver.establishLeader(newLeader);
  driver.expectOk(driver.set(newLeader, '/a', 'new'), 'a write at the new leader');
  oldLeader.process?.loop.resume();
  const read = driver.request(oldLeader, { op: 'get', key: '/a', timeout: 2_000 });
  driver.elapse(3_000);
  driver.expect(read.outcome !== undefined && !read.outcome.ok, 'the read at the old leader fails');
});

/** A leader and one follower of five nodes are partitioned from the others, and paused during an election. */
scenario('a follower in a minority with its leader returns no stale reads', { size: 5 }, driver => {
  const [oldLeader, follower, newLeader] = driver.startWithLeader();
  driver.expectOk(driver.set(oldLeader, '/a', 'old'), 'a write');
  driver.elapse(300);
  const minority = [oldLeader, follower];
  const isInMinority = (id: string) => minority.some(node => node.id === id);
  for (const node of minority) driver.world.pause(node, 3_600_000);
  driver.dropMessages((from, to) => isInMinority(from) !== isInMinority(to));
  driver.establishLeader(newLeader);
  driver.expectOk(driver.set(newLeader, '/a', 'new'), 'a write at the new leader');
  for (const node of minority) node.process?.loop.resume();
  const read = driver.request(follower, { op: 'get', key: '/a', timeout: 2_000 });
  driver.elapse(3_000);
  driver.expect(read.outcome !== undefined && !read.outcome.ok, 'the read at the follower fails');
  driver.clearFilters();
});

/** A leader is paused during an election, and the responses to its last heartbeat round arrive after it resumes. */
scenario('replies to an earlier heartbeat round do not confirm a read', driver => {
  const [oldLeader, newLeader] = driver.startWithLeader();
  driver.expectOk(driver.set(oldLeader, '/a', 'old'), 'a write');
  driver.elapse(300);
  const heldReplies = driver.holdMessages(sentTo(oldLeader, 'heartbeat-answer'));
  driver.waitUntil(() => heldReplies.count() >= 2, 'a round is answered');
  driver.world.pause(oldLeader, 3_600_000);
  driver.isolate(oldLeader);
  driver.establishLeader(newLeader);
  driver.expectOk(driver.set(newLeader, '/a', 'new'), 'a write at the new leader');
  oldLeader.process?.loop.resume();
  driver.request(oldLeader, { op: 'get', key: '/a', timeout: 2_000 });
  driver.elapse(1);
  heldReplies.release();
  driver.elapse(100);
});

/** A leader is deposed and re-elected. Heartbeat responses in the new term must not confirm a read from the old one. */
scenario('replies in a later term do not confirm a read of an earlier one', driver => {
  const [n1, n2, n3] = driver.startWithLeader();
  driver.expectOk(driver.set(n1, '/a', 'old'), 'a write');
  driver.elapse(300);
  // All nodes have the next write, but the leader gets no acknowledgement.
  driver.dropMessages(sentTo(n1, 'appended'));
  const index = lastIndexOf(n1) + 1;
  driver.set(n1, '/a', 'new');
  driver.waitUntil(() => [n2, n3].every(({ durable }) => durable.last === index), 'all nodes have the write');
  driver.world.pause(n1, 3_600_000);
  const appends = driver.holdMessages(sentTo(n1, 'append'));
  driver.dropMessages((_from, to) => to === n1.id);
  driver.establishLeader(n2);
  driver.requestOk(n2, { op: 'get', key: '/a' }, 'a read that shows the change');
  // n1 resumes and gets a read, then the new leader's first AppendEntries, which does not commit the write yet.
  n1.process?.loop.resume();
  const read = driver.request(n1, { op: 'get', key: '/a' });
  driver.elapse(5);
  appends.deliverCopies(1);
  driver.waitUntil(() => n1.raft?.state.leader === n2.id, 'the old leader follows the new one');
  driver.world.kill(n2);
  driver.elapse(20);
  driver.clearFilters();
  driver.dropMessages(sentTo(n1, 'appended'));
  driver.elect(n1);
  driver.elapse(200);
  driver.expect(read.outcome === undefined, 'the read waits until the no-op is committed');
  driver.clearFilters();
  driver.expectOk(read, 'the read');
});

/** The response to a follower's ReadIndex request reaches the follower's next incarnation. */
scenario('a reply sent before a restart does not confirm a read after it', driver => {
  const [leader, follower, third] = driver.startWithLeader();
  driver.expectOk(driver.set(leader, '/a', 'old'), 'a write');
  const heldReplies = driver.holdMessages(sentTo(follower, 'read-index-answer'));
  driver.elapse(300);
  driver.request(follower, { op: 'get', key: '/a' });
  driver.waitUntil(() => heldReplies.count() > 0, 'the leader responds to the old process');
  driver.restart(follower);
  driver.elapse(500);
  // The follower misses a write. Its new process sends a request, and gets the response meant for the old one.
  driver.dropMessages(
    (_from, to, message) =>
      to === follower.id && message.type !== 'read-index-answer' && message.type !== 'heartbeat',
  );
  driver.expectOk(driver.set(third, '/a', 'new'), 'a write that the follower misses');
  driver.request(follower, { op: 'get', key: '/a', timeout: 1_000 });
  driver.elapse(50);
  heldReplies.deliverCopies(1);
  driver.elapse(50);
});

/** A ReadIndex response is duplicated while another read is pending and the follower is behind. */
scenario('a duplicated reply confirms only one read', driver => {
  const [leader, follower, third] = driver.startWithLeader();
  driver.expectOk(driver.set(leader, '/a', 'old'), 'a write');
  driver.elapse(300);
  const heldReplies = driver.holdMessages(sentTo(follower, 'read-index-answer'));
  const first = driver.request(follower, { op: 'get', key: '/a' });
  driver.waitUntil(() => heldReplies.count() > 0, 'the leader responds');
  heldReplies.deliverCopies(1);
  driver.expectOk(first, 'the first read');
  driver.dropMessages((_from, to, message) => to === follower.id && message.type !== 'heartbeat');
  driver.expectOk(driver.set(third, '/a', 'new'), 'a write that the follower misses');
  driver.request(follower, { op: 'get', key: '/a', timeout: 1_000 });
  driver.elapse(20);
  heldReplies.deliverCopies(1);
  driver.elapse(50);
});

/** An isolated leader's proposal is overwritten by the next leader. Its client must not get a success. */
scenario('a write whose entry was replaced is not acknowledged', driver => {
  const [oldLeader, newLeader] = driver.startWithLeader();
  driver.elapse(300);
  driver.dropMessages(sentBy(oldLeader, 'append'));
  driver.set(oldLeader, '/a', 'lost to a no-op');
  const lost = driver.set(oldLeader, '/a', 'lost to a change');
  driver.elapse(20);
  driver.elect(newLeader);
  driver.expectOk(driver.set(newLeader, '/b', 'kept'), 'a write at the new leader');
  driver.healNetwork();
  driver.waitUntil(() => lost.outcome !== undefined, 'the write that was replaced is answered', 2_500);
  driver.expect(lost.outcome?.ok === false, 'it is not acknowledged');
});

/** An isolated leader times out a proposal, which the next leader then commits. */
scenario('a write that timed out and is committed later did not get a definite error', driver => {
  const [oldLeader, newLeader, third] = driver.startWithLeader();
  driver.elapse(300);
  driver.dropMessages((_from, to, message) => to === oldLeader.id && message.type !== 'request-vote');
  driver.dropMessages(sentBy(third, 'request-vote'));
  const before = lastIndexOf(oldLeader);
  const timedOutWrite = driver.set(oldLeader, '/a', 'adopted');
  driver.waitUntil(
    () => newLeader.durable.last === oldLeader.durable.last && oldLeader.durable.last > before,
    'a follower gets the entry',
  );
  driver.isolate(oldLeader);
  driver.waitUntil(() => timedOutWrite.outcome !== undefined, 'the write times out', 6_000);
  driver.establishLeader(newLeader);
});

/** A leader proposes a write, is deposed and is re-elected. Its next proposal gets the same index as the first. */
scenario('a write whose entry is replaced still gets a reply', driver => {
  const [n1, n2] = driver.startWithLeader();
  driver.elapse(300);
  driver.dropMessages(sentBy(n1, 'append'));
  const lost = [1, 2, 3, 4, 5].map(count => driver.set(n1, '/a', `lost ${count}`));
  driver.elapse(20);
  driver.clearFilters();
  const first = (n1.raft?.state.log.last.index ?? 0) - 4;
  // The other node leads just long enough to truncate the entry, and its own no-op is not replicated further.
  driver.dropMessages((from, to, message) => from === n2.id && to !== n1.id && message.type === 'append');
  driver.dropMessages(sentBy(n1, 'append'));
  driver.dropMessages((from, to, message) => from === n1.id && to === n2.id && message.type === 'appended');
  driver.elect(n2);
  driver.waitUntil(() => n1.raft?.state.log.termAt(first) === n2.raft?.state.term, 'the entry is replaced');
  driver.world.kill(n2);
  driver.elapse(20);
  driver.clearFilters();
  driver.establishLeader(n1);
  for (const { length } of ['1', '22', '333', '4444']) driver.set(n1, '/a', `kept ${length}`);
  driver.elapse(200);
  driver.expect(
    lost.every(({ outcome }) => outcome !== undefined),
    'every write that was replaced is answered',
  );
});
