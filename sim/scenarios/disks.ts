import type { Failure } from '../../src/wire/errors.ts';
import { commitIndexOf, hasEntriesAfter, isLogFile, lastIndexOf, sentBy } from './entries.ts';
import { isEstablished, type Scenario, scenarioDeclarer } from './scenario-driver.ts';

export const DISK_SCENARIOS: Scenario[] = [];
const scenario = scenarioDeclarer(DISK_SCENARIOS);

/** The leader's disk hangs. The followers are a majority, so writes continue. */
scenario("the cluster keeps working while the leader's disk hangs", driver => {
  const [leader] = driver.startWithLeader();
  driver.elapse(300);
  leader.disk.stalls = () => true;
  driver.expectOk(driver.set(driver.node(2), '/a', 'on two disks'), 'a write while the disk hangs');
  driver.requestOk(driver.node(3), { op: 'get', key: '/a' }, 'a read while the disk hangs');
  driver.world.losePower(leader);
  driver.waitUntil(
    () => driver.world.leader !== undefined && driver.world.leader !== leader,
    'another leads',
  );
});

/** With full disks no write is acknowledged, and writes resume when space is freed. */
scenario(
  'a node with a full disk loses nothing, acknowledges nothing, and continues when space is freed',
  driver => {
    const { world } = driver;
    driver.start();
    driver.establishLeader(driver.node(1));
    driver.expectOk(driver.set(driver.node(1), '/a', 'before'), 'a write before the disk is full');
    for (const node of driver.nodes) node.disk.freeBytes = 30; // less than one record, which causes a short write
    const stuck = driver.set(driver.node(1), '/a', 'does not fit');
    driver.waitUntil(() => stuck.outcome !== undefined, 'the write that fills the disk gets a reply', 3_000);
    const { error } = (stuck.outcome ?? {}) as { error?: Failure };
    driver.expect(error?.code === 'NO_SPACE', `the error is NO_SPACE, not ${error?.code}`);
    driver.expect(error?.definite === false, 'the error is not definite');
    const rejected = driver.set(driver.node(1), '/a', 'refused');
    driver.waitUntil(() => rejected.outcome !== undefined, 'a write is rejected while the disk is full');
    const code = rejected.outcome?.ok === false ? rejected.outcome.error.code : 'no error';
    driver.expect(code === 'NO_SPACE', `a write is rejected with NO_SPACE, not with ${code}`);
    const read = driver.request(driver.node(1), { op: 'get', key: '/a', read: 'stale' });
    driver.expectOk(read, 'a read while the disk is full');
    for (const node of driver.nodes) node.disk.freeBytes = Number.POSITIVE_INFINITY;
    driver.waitUntil(() => world.leader?.replica !== undefined, 'somebody leads', 10_000);
    driver.elapse(3_000);
    const laterWrite = driver.set(driver.node(2), '/a', 'after');
    driver.expectOk(laterWrite, 'a write when space is free again');
  },
);

/** Only the leader's disk is full. Another node takes over, and writes continue. */
scenario('a leader whose disk is full lets another lead', driver => {
  const { world } = driver;
  const [leader] = driver.startWithLeader();
  leader.disk.freeBytes = 30;
  const last = driver.set(leader, '/a', 'on two disks');
  driver.expectOk(last, 'a write that only the others have space for');
  driver.waitUntil(() => world.leader !== undefined && world.leader !== leader, 'another leads', 3_000);
  driver.expectOk(driver.set(leader, '/a', 'after'), 'a write sent to the node whose disk is full');
  driver.expect(leader.isRunning, 'the node whose disk is full keeps running');
  leader.disk.freeBytes = Number.POSITIVE_INFINITY;
});

/** The disks are full when the nodes first have to record their peers. Every node must keep running. */
scenario('a node with a full disk does not stop when other nodes connect to it', driver => {
  driver.start();
  for (const node of driver.nodes) node.disk.freeBytes = 20;
  driver.elapse(2_000);
  driver.expect(
    driver.nodes.every(node => node.isRunning),
    'every node keeps running',
  );
  for (const node of driver.nodes) node.disk.freeBytes = Number.POSITIVE_INFINITY;
});

/** A failed fsync stops the process, and is never retried. */
scenario('a node stops when a sync fails', driver => {
  const { world } = driver;
  const [leader, follower] = driver.startWithLeader();
  driver.elapse(300);
  let fatalCount = 0;
  world.onFatal = node => {
    fatalCount += 1;
    world.losePower(node);
  };
  follower.disk.failsNextSync = true;
  driver.expectOk(driver.set(leader, '/a', 'on two disks'), 'a write that one disk fails to sync');
  driver.waitUntil(() => fatalCount === 1, 'the process with the failing disk exits');
  driver.elapse(1_000);
});

scenario('a new cluster survives a loss of power at any moment', driver => {
  const { world } = driver;
  for (let time = 0; time < 120; time += 1) {
    driver.start();
    driver.elapse(time % 40 === 0 ? 1_500 : (time % 40) / 4);
    for (const node of driver.nodes) world.losePower(node);
  }
});

/** If the log file stalls and the vote file does not, a vote survives a crash that loses the first entry. */
scenario('a vote may reach the disk before the first entry does', { size: 5 }, driver => {
  const { world } = driver;
  const [candidate, ...voters] = driver.nodes;
  if (candidate === undefined) return;
  world.start(candidate);
  for (const voter of voters) {
    voter.disk.stalls = path => path.includes('/log/');
    driver.dropMessages(sentBy(voter, 'request-vote'));
    world.start(voter);
  }
  driver.waitUntil(
    () => voters.every(voter => voter.durable.voteIn(2) === candidate.id),
    'all have voted',
    20_000,
  );
  for (const voter of voters) world.losePower(voter);
  driver.expect(
    voters.some(voter => voter.durable.last === 0),
    'an entry was lost',
  );
  for (let time = 0; time < 2; time += 1) {
    driver.elapse(100);
    for (const voter of voters) {
      voter.disk.unstall();
      driver.restart(voter);
    }
  }
});

scenario('nothing is lost when all nodes lose power, again and again', { segmentBytes: 500 }, driver => {
  const { world } = driver;
  for (let round = 0; round < 100; round += 1) {
    driver.start();
    // Also test before the leader's no-op commits, when some writes are still queued and not in the log.
    const isReady = () => world.leader !== undefined && (round % 2 === 0 || isEstablished(world.leader));
    driver.waitUntil(isReady, 'a node leads');
    for (let count = 0; count < 5; count += 1) {
      const node = driver.nodes[count % driver.nodes.length];
      if (node !== undefined) driver.set(node, `/${count}`, 'x'.repeat(100 * count));
    }
    driver.elapse(round % 10);
    for (const node of driver.nodes) world.losePower(node);
  }
});

/** Unreplicated entries are overwritten by the next leader, on disk too: no restart brings them back. */
scenario('replaced entries do not come back after a restart', driver => {
  const [oldLeader, newLeader] = driver.startWithLeader();
  driver.elapse(300);
  const last = lastIndexOf(oldLeader);
  driver.isolate(oldLeader);
  for (let count = 1; count <= 5; count += 1) driver.set(oldLeader, '/a', `lost ${count}`);
  driver.waitUntil(() => oldLeader.durable.last === last + 5, 'the old leader appends unreplicated entries');
  driver.establishLeader(newLeader);
  driver.expectOk(driver.set(newLeader, '/a', 'kept'), 'a write at the new leader');
  driver.healNetwork();
  driver.waitForConvergence();
  driver.restart(oldLeader);
});

/**
 * A leader's entries are overwritten, and it is re-elected. Its next entry reuses an index that was once synced, but
 * must not count as durable yet.
 */
scenario('a new entry in the place of a replaced one is not durable before it is written', driver => {
  const [leader, other, follower] = [driver.node(1), driver.node(2), driver.node(3)];
  for (const isWritten of [true, false]) {
    driver.start();
    driver.establishLeader(leader);
    driver.waitForConvergence();
    const lost = lastIndexOf(leader) + 10;
    if (!isWritten) leader.disk.stalls = isLogFile;
    driver.isolate(leader);
    for (let count = 1; count <= 10; count += 1) driver.set(leader, '/a', `lost ${count}`);
    driver.waitUntil(() => lastIndexOf(leader) === lost, 'the leader appends unreplicated entries');
    if (isWritten) driver.waitUntil(() => leader.durable.last === lost, 'its disk has all of it');
    driver.establishLeader(other);
    driver.healNetwork();
    // A new connection makes the other leader send its entry again, even if a stalled disk delays every response.
    driver.world.machines.closeConnectionsOf(leader);
    driver.waitUntil(() => lastIndexOf(leader) < lost, 'the other leader replaces it');
    leader.disk.unstall();
    driver.waitForConvergence();
    driver.world.kill(other);
    driver.elect(leader);
    leader.disk.stalls = isLogFile;
    driver.waitUntil(() => follower.durable.last === lastIndexOf(leader), 'the follower has the next entry');
    driver.elapse(100);
    driver.expect(commitIndexOf(leader) < lastIndexOf(leader), 'one disk of three is no majority');
    driver.recover();
  }
});

/**
 * A sole voter campaigns while its disk is stalled. An older log write completes first, which must not make its vote
 * count.
 */
scenario(
  "a candidate's own vote counts when it is durable, not when an earlier write is",
  { size: 2 },
  driver => {
    const [leader, last] = driver.startWithLeader();
    driver.waitForConvergence();
    const joint = lastIndexOf(leader) + 1;
    const appends = driver.holdMessages((_from, _to, message) => hasEntriesAfter(message, joint));
    driver.changeVoters(leader, [last]);
    driver.waitUntil(() => appends.count() > 0, 'the leader removes itself');
    last.disk.stalls = () => true;
    appends.release();
    driver.waitUntil(() => lastIndexOf(last) > joint, 'the other is the only voter now');
    driver.world.kill(leader);
    driver.waitUntil(() => last.raft?.state.role === 'candidate', 'it votes for itself');
    last.disk.unstall(isLogFile);
    driver.waitUntil(() => last.durable.last > joint, 'the older write completes');
    driver.elapse(100);
    driver.expect(last.raft?.state.role === 'candidate', 'it waits for its vote');
  },
);

/**
 * A process is killed while it creates a log segment, and the next process writes to that segment. Power fails before
 * anything else has synced the directory.
 */
scenario('nothing is lost in a segment that a killed process created', { segmentBytes: 500 }, driver => {
  const { world } = driver;
  const [leader, , node] = driver.startWithLeader();
  for (let round = 0; round < 5; round += 1) {
    driver.waitForConvergence();
    node.disk.stalls = path => path.endsWith('/log');
    while (node.durable.last === lastIndexOf(leader)) {
      driver.expectOk(driver.set(leader, '/a', 'x'.repeat(50)), 'a write');
      driver.elapse(10);
    }
    driver.restart(node);
    const isAcknowledged = () => leader.raft?.state.progress.get(node.id)?.matchIndex === lastIndexOf(leader);
    driver.waitUntil(isAcknowledged, 'the node acknowledges what it writes to the segment');
    world.losePower(node);
    node.disk.unstall();
    world.start(node);
  }
});

/**
 * A process is killed while it replaces its vote file, and the next process votes in the new file. Power fails before
 * anything else has synced the directory.
 */
scenario('no vote is lost in a file that a killed process created', driver => {
  const { world } = driver;
  const node = driver.node(3);
  let [leader, next] = [driver.node(1), driver.node(2)];
  const transferLeadership = () => {
    driver.requestOk(leader, { op: 'transfer-leader', to: next.id }, 'a new term');
    [leader, next] = [next, leader];
    driver.elapse(10);
  };
  driver.start();
  driver.establishLeader(leader);
  for (let round = 0; round < 5; round += 1) {
    driver.waitForConvergence();
    node.disk.stalls = path => path === '/data';
    while (node.durable.term === leader.raft?.state.term) transferLeadership();
    driver.restart(node);
    driver.waitForConvergence();
    transferLeadership();
    world.losePower(node);
    node.disk.unstall();
    world.start(node);
  }
});

/** A power loss tears a large record, and smaller records overwrite it. No bytes of the torn record may remain. */
scenario('nothing remains of a record that was torn by a power loss', { segmentBytes: 500 }, driver => {
  const { world } = driver;
  const [leader, crashingNode] = [driver.node(1), driver.node(3)];
  driver.start();
  for (let round = 0; round < 8; round += 1) {
    driver.establishLeader(crashingNode);
    driver.elapse(200);
    crashingNode.disk.stalls = path => path.endsWith('.ndjson');
    driver.isolate(crashingNode);
    driver.set(crashingNode, '/large', 'x'.repeat(4_000));
    driver.elapse(20);
    world.losePower(crashingNode);
    driver.establishLeader(leader);
    crashingNode.disk.unstall();
    driver.healNetwork();
    world.start(crashingNode);
    for (let count = 0; count < 4; count += 1)
      driver.expectOk(driver.set(leader, `/${count}`, 'x'.repeat(100)), 'a small change');
    driver.waitForConvergence();
    driver.restart(crashingNode);
    driver.waitForConvergence();
  }
});

/** A follower needs entries that are no longer cached, so they come from the leader's disk. */
scenario(
  'entries that are no longer in memory are sent from the disk',
  { segmentBytes: 1_000_000 },
  driver => {
    const [leader, , follower] = driver.startWithLeader();
    driver.world.kill(follower);
    for (let count = 0; count < 30; count += 1) {
      driver.expectOk(driver.set(leader, '/large', `${count} ${'x'.repeat(400_000)}`), 'a large write');
    }
    const first = leader.raft?.state.log.firstCachedIndex ?? 0;
    driver.expect(first > 3, 'the leader no longer has the first writes in memory');
    driver.world.start(follower);
  },
);

/** Two of three nodes lose their disks while the third, which has the data, is down. */
scenario(
  'nodes that have lost their data do not outvote the last copy',
  { isUnrecoverable: true },
  driver => {
    const [survivor, ...wiped] = driver.startWithLeader();
    driver.expectOk(driver.set(survivor, '/a', 'in the last copy'), 'a write');
    driver.waitForConvergence();
    const last = lastIndexOf(survivor);
    driver.world.kill(survivor);
    for (const node of wiped) driver.world.wipe(node);
    driver.elapse(5_000);
    const areUninitialised = () => wiped.every(({ raft }) => raft === undefined);
    driver.expect(areUninitialised(), 'the empty nodes wait for the node with the data');
    driver.world.start(survivor);
    driver.elapse(5_000);
    driver.expect(areUninitialised(), 'the empty nodes have no vote when it is back');
    driver.expect(survivor.durable.last === last, 'the last copy is intact');
  },
);
