import type { NodeMessage } from '../../server/peers/codec.ts';
import type { SimNode } from '../world/sim-node.ts';
import { hasEntriesAfter, isAppend, lastIndexOf, sentBy } from './entries.ts';
import { type Scenario, scenarioDeclarer } from './scenario-driver.ts';

/** This value alone fills a probe message, so that the next entry is sent separately. */
const LARGE_VALUE = 'x'.repeat(5_000);

export const CORE_SCENARIOS: Scenario[] = [];
const scenario = scenarioDeclarer(CORE_SCENARIOS);

/** Figure 8 of the paper, (a) to (d): an entry of an old term reaches a majority, but must not count as committed. */
scenario('an entry of an earlier term is not committed by counting (Figure 8)', { size: 5 }, driver => {
  const [s1, s2, s3, s5] = [driver.node(1), driver.node(2), driver.node(3), driver.node(5)];
  const { world } = driver;
  driver.start();
  driver.establishLeader(s1);
  driver.elapse(300);
  // (a) S1 leads and replicates an entry to S2 alone.
  const index = lastIndexOf(s1) + 1;
  driver.dropMessages((_from, to, message) => to !== s2.id && hasEntriesAfter(message, index - 1));
  driver.set(s1, '/a', LARGE_VALUE);
  driver.waitUntil(() => s2.durable.last === index, 'S2 gets the entry');
  // (b) S1 crashes; S5 leads and appends its own entry at that index, but replicates it to no other node.
  world.kill(s1);
  driver.elapse(20);
  driver.clearFilters();
  driver.dropMessages(sentBy(s5, 'append'));
  driver.elect(s5);
  driver.waitUntil(() => s5.durable.last === index, 'S5 has written its no-op');
  world.kill(s5);
  driver.elapse(20); // messages still in flight must be lost too
  // (c) S1 restarts, leads, and replicates the old entry to S3, so a majority has it. Its no-op reaches only S2, because
  // S3 receives only the probe.
  driver.clearFilters();
  world.start(s1);
  driver.dropMessages((from, to, message) => {
    if (from !== s1.id || !isAppend(message) || to === s2.id) return false;
    return to !== s3.id || (hasEntriesAfter(message, index) && lastIndexOf(s3) >= index);
  });
  driver.elect(s1);
  driver.waitUntil(() => s3.durable.last === index, 'S3 gets the entry');
  driver.elapse(300);
  // (d) S1 crashes; S5 may lead with the votes of S3 and S4, and replaces the entry.
  world.kill(s1);
  driver.elapse(20);
  driver.clearFilters();
  world.start(s5);
  driver.establishLeader(s5);
});

/** Two candidates of one term request the same node's vote, one before and one after it restarts. */
scenario('no node votes twice in a term, even after a restart', driver => {
  const [n1, voter, other] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.dropMessages(
    (from, to) => (from === n1.id && to === other.id) || (from === other.id && to === n1.id),
  );
  const isVoteRequest = (message: NodeMessage) => message.type === 'request-vote' && !message.pre;
  const first = driver.holdMessages(
    (from, to, message) => from === n1.id && to === voter.id && isVoteRequest(message),
  );
  const second = driver.holdMessages(
    (from, to, message) => from === other.id && to === voter.id && isVoteRequest(message),
  );
  driver.dropMessages(sentBy(voter, 'request-vote'));
  driver.start();
  const termOf = ({ raft }: SimNode) => raft?.state.term ?? 0;
  const areBothCandidates = () =>
    n1.raft?.state.role === 'candidate' && other.raft?.state.role === 'candidate';
  const isOfCurrentTerm = (message: NodeMessage) =>
    message.type === 'request-vote' && message.term === termOf(n1);
  const haveBothRequestedVotes = () =>
    areBothCandidates() &&
    termOf(n1) === termOf(other) &&
    first.some(isOfCurrentTerm) &&
    second.some(isOfCurrentTerm);
  driver.waitUntil(haveBothRequestedVotes, 'two candidates campaign in one term', 60_000);
  const term = termOf(n1);
  driver.dropMessages((from, to) => from === n1.id && to === voter.id); // the voter never hears from the leader
  first.release();
  driver.waitUntil(() => voter.durable.voteIn(term) === n1.id, 'the voter has voted');
  second.deliverCopies();
  driver.elapse(20);
  driver.restart(voter);
  driver.elapse(20);
  second.deliverCopies();
  driver.elapse(20);
});

/** A node with a longer log of an older term must not be elected: it lacks committed entries. */
scenario('a longer log of an older term does not lead', driver => {
  const [oldLeader, newLeader, third] = driver.startWithLeader();
  driver.elapse(300);
  driver.isolate(oldLeader);
  for (let count = 0; count < 20; count += 1) driver.set(oldLeader, '/a', `lost ${count}`);
  driver.waitUntil(() => oldLeader.durable.last > 20, 'the old leader appends unreplicated entries');
  driver.elect(newLeader);
  driver.expectOk(driver.set(newLeader, '/a', 'kept'), 'a write at the new leader');
  driver.elapse(300);
  driver.world.kill(newLeader);
  driver.healNetwork();
  driver.dropMessages(sentBy(third, 'request-vote'));
  driver.elapse(4_000);
  driver.expect(oldLeader.raft?.state.role !== 'leader', 'the longer log does not lead');
});

/** A new leader must commit the entries that it inherits, even without a client request. */
scenario('a new leader commits the entries that it has, without any request', driver => {
  const [first, second] = driver.startWithLeader();
  driver.elapse(300);
  const index = lastIndexOf(first) + 1;
  driver.dropMessages(sentBy(second, 'appended'));
  driver.dropMessages((_from, to, message) => to !== second.id && hasEntriesAfter(message, index - 1));
  driver.set(first, '/a', 'found');
  driver.waitUntil(() => second.durable.last === index, 'one follower gets the entry');
  driver.world.kill(first);
  driver.elapse(20);
  driver.clearFilters();
  driver.elect(second);
  driver.waitUntil(() => driver.world.ledger.lastIndex >= index, 'the entry is committed');
});

/** A node rejoins after a long isolation without changing the term or the leader. */
scenario('a node that was isolated returns without an election', driver => {
  const [leader, , isolated] = driver.startWithLeader();
  const term = leader.raft?.state.term;
  driver.isolate(isolated);
  driver.elapse(10_000);
  driver.healNetwork();
  driver.elapse(3_000);
  driver.expect(leader.raft?.state.role === 'leader', 'the leader still leads');
  driver.expect(leader.raft?.state.term === term, 'the term is the same');
});

/** A leader that cannot receive steps down, and one that cannot send is replaced. */
scenario('a leader that cannot receive or cannot send is replaced', driver => {
  const leader = driver.node(1);
  for (const cannotReceive of [true, false]) {
    driver.start();
    driver.establishLeader(leader);
    for (const other of driver.nodes) {
      if (other === leader) continue;
      if (cannotReceive) driver.cut(other, leader);
      else driver.cut(leader, other);
    }
    const isReplaced = () => driver.nodes.some(node => node !== leader && node.raft?.state.role === 'leader');
    driver.waitUntil(
      isReplaced,
      cannotReceive ? 'a leader that cannot receive is replaced' : 'a leader that cannot send is replaced',
      5_000,
    );
    driver.recover();
  }
});

/** A leader steps down after losing its majority. When it is re-elected, it must not step down again. */
scenario('a leader that had lost its majority can lead again', driver => {
  const [leader] = driver.startWithLeader();
  driver.isolate(leader);
  driver.waitUntil(() => leader.raft?.state.role !== 'leader', 'the leader steps down', 2_000);
  driver.healNetwork();
  driver.waitForConvergence();
  driver.establishLeader(leader);
  const term = leader.raft?.state.term;
  driver.elapse(3_000);
  driver.expect(leader.raft?.state.role === 'leader', 'the leader is unchanged');
  driver.expect(leader.raft?.state.term === term, 'the term is the same');
});

scenario('a transfer to an unreachable node is cancelled, and writes continue', driver => {
  const [leader, unreachableNode] = driver.startWithLeader();
  driver.isolate(unreachableNode);
  driver.elapse(200);
  driver.expectOk(driver.set(leader, '/a', 'before'), 'a write before the transfer');
  const transfer = driver.request(leader, { op: 'transfer-leader', to: unreachableNode.id });
  driver.elapse(20);
  const write = driver.set(leader, '/a', 'meanwhile');
  driver.waitUntil(() => transfer.outcome !== undefined, 'the transfer is answered', 2_000);
  driver.expectOk(write, 'a write during the transfer');
  driver.expect(leader.raft?.state.role === 'leader', 'the old leader still leads');
});

/** A valid AppendEntries verifies only a prefix of the follower's log. The rest came from another leader. */
scenario('a follower commits no more than a message has verified', driver => {
  const [leader, follower] = [driver.node(1), driver.node(3)];
  driver.start();
  driver.establishLeader(follower);
  driver.elapse(300);
  const commonIndex = lastIndexOf(follower);
  driver.isolate(follower);
  for (const value of ['one', 'two', 'three']) driver.set(follower, '/a', value);
  driver.waitUntil(() => follower.durable.last === commonIndex + 3, 'it has entries of its own');
  driver.establishLeader(leader);
  driver.expectOk(driver.set(leader, '/a', 'kept'), 'a write at the new leader');
  const state = leader.raft?.state;
  if (state === undefined) return;
  const { term, log, commitIndex: commit } = state;
  const prevTerm = log.termAt(commonIndex - 1) ?? 0;
  const entries = log.range(commonIndex, commonIndex);
  const message = { type: 'append', term, prevIndex: commonIndex - 1, prevTerm, entries, commit } as const;
  follower.runIoCallback(() => follower.onMessage(leader.id, message));
  driver.elapse(50);
});

/** Every message that a follower ever received is replayed, in order, much later. */
scenario('old messages change nothing', driver => {
  const [leader, follower] = driver.startWithLeader();
  const recorded: NodeMessage[] = [];
  driver.dropMessages((from, to, message) => {
    if (from === leader.id && to === follower.id) recorded.push(message);
    return false;
  });
  for (let count = 0; count < 10; count += 1) {
    driver.expectOk(driver.set(leader, '/a', `${count}`), 'a write');
    driver.elapse(100);
  }
  const applied = follower.raft?.state.applyingIndex;
  for (const message of recorded.splice(0))
    follower.runIoCallback(() => follower.onMessage(leader.id, message));
  driver.elapse(100);
  driver.expect(
    (follower.raft?.state.applyingIndex ?? 0) >= (applied ?? 0),
    'what was applied stays applied',
  );
});

/** A follower's responses are lost while the others keep up. The leader must bound what it has in flight to it. */
scenario('a leader sends only a limited amount to a node that does not respond', driver => {
  const [leader, , silent] = driver.startWithLeader();
  for (const { value, count } of [
    { value: 'small', count: 150 },
    { value: 'x'.repeat(400_000), count: 15 },
  ]) {
    driver.waitForConvergence();
    driver.dropMessages(sentBy(silent, 'appended'));
    for (let round = 0; round < count; round += 1)
      driver.expectOk(driver.set(leader, '/a', value), 'a write');
    const { nextIndex: next = 0 } = leader.raft?.state.progress.get(silent.id) ?? {};
    driver.expect(next <= lastIndexOf(leader), 'the leader keeps some entries back');
    driver.clearFilters();
  }
});
