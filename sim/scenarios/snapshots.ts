import type { NodeMessage } from '../../src/peers/codec.ts';
import type { Scenario, ScenarioDriver } from '../scenario-driver.ts';
import { LARGE_VALUE_CHARS } from '../sim-client.ts';
import type { SimNode } from '../sim-node.ts';
import { isVoteFile, lastIndexOf } from './entries.ts';

/** Logs are compacted only on request, and then as far as possible. */
const MANUAL_COMPACTION = { entries: 100_000, bytes: 67_108_864, tail: 0 } as const;

function compact(driver: ScenarioDriver, node: SimNode): void {
  driver.expectOk(driver.request(node, { op: 'snapshot' }), `a snapshot at ${node.id}`);
}

function writeKeys(driver: ScenarioDriver, node: SimNode, count: number): void {
  for (let keyNumber = 1; keyNumber <= count; keyNumber += 1)
    driver.expectOk(driver.set(node, `/${keyNumber}`, `${keyNumber}`), 'a write');
}

/** After this the leader considers an isolated node inactive. */
const INACTIVE_AFTER_MS = 3_000;

/** Takes a follower away and compacts the entries that it lacks, so that it will need a snapshot. */
function compactPastFollower(driver: ScenarioDriver, leader: SimNode, disconnect: () => void): void {
  driver.start();
  driver.establishLeader(leader);
  driver.elapse(300);
  disconnect();
  driver.elapse(INACTIVE_AFTER_MS);
  writeKeys(driver, leader, 5);
  compact(driver, leader);
}

/** The chunks of snapshots that come to a node from now on. */
function recordChunksTo(driver: ScenarioDriver, node: SimNode): NodeMessage[] {
  const chunks: NodeMessage[] = [];
  driver.dropMessages((_from, to, message) => {
    if (to === node.id && message.type === 'install') chunks.push(message);
    return false;
  });
  return chunks;
}

/** The leader compacts while it has uncommitted entries. The snapshot covers only applied ones. */
function uncommittedTail(driver: ScenarioDriver): void {
  const leader = driver.node(1);
  driver.start();
  driver.establishLeader(leader);
  writeKeys(driver, leader, 3);
  driver.dropMessages((_from, to, message) => to === leader.id && message.type === 'appended');
  const waiting = driver.set(leader, '/a', 'not committed yet');
  driver.elapse(20);
  driver.expect(lastIndexOf(leader) > (leader.raft?.state.commitIndex ?? 0), 'an entry waits');
  compact(driver, leader);
  driver.expect((leader.raft?.state.snapshot.index ?? 0) < lastIndexOf(leader), 'the snapshot leaves it out');
  driver.clearFilters();
  driver.expectOk(waiting, 'the write that waited');
  driver.recover();
}

/**
 * A node has unreplicated entries at indexes that the others have compacted. The snapshot replaces its whole log, on disk
 * too.
 */
function conflictingLog(driver: ScenarioDriver): void {
  const [old, newLeader] = [driver.node(1), driver.node(2)];
  const { world } = driver;
  driver.start();
  driver.establishLeader(old);
  driver.elapse(300);
  driver.isolate(old);
  for (let keyNumber = 1; keyNumber <= 5; keyNumber += 1) driver.set(old, '/a', `lost ${keyNumber}`);
  driver.waitUntil(() => old.durable.last >= 5, 'the old leader appends unreplicated entries');
  driver.establishLeader(newLeader);
  driver.elapse(INACTIVE_AFTER_MS);
  writeKeys(driver, newLeader, 10);
  compact(driver, newLeader);
  driver.healNetwork();
  driver.waitForConvergence();
  driver.expect((old.raft?.state.log.base.index ?? 0) > 5, 'the snapshot replaced its log');
  writeKeys(driver, newLeader, 2);
  driver.waitForConvergence();
  world.kill(old);
  world.start(old);
  driver.recover();
}

/** Power fails right after a compaction, twice in a row. A durable snapshot must cover the removed entries. */
function powerAfterCompaction(driver: ScenarioDriver): void {
  const { world } = driver;
  const [leader, node] = [driver.node(1), driver.node(2)];
  driver.start();
  driver.establishLeader(leader);
  for (let round = 0; round < 20; round += 1) {
    for (let snapshot = 0; snapshot < 2; snapshot += 1) {
      writeKeys(driver, leader, 6);
      driver.waitForConvergence();
      compact(driver, node);
    }
    driver.elapse(20);
    world.losePower(node);
    world.start(node);
    driver.waitForConvergence();
  }
  driver.recover();
}

/** The response to the last chunk is lost, so the snapshot is resent to a node that already has it. */
function installedTwice(driver: ScenarioDriver): void {
  const [leader, node] = [driver.node(1), driver.node(3)];
  compactPastFollower(driver, leader, () => driver.world.kill(node));
  const { index } = leader.raft?.state.snapshot ?? { index: 0 };
  const chunks = recordChunksTo(driver, node);
  driver.dropMessages((from, _to, message) => from === node.id && message.type === 'appended');
  driver.world.start(node);
  driver.waitUntil(() => node.raft?.state.snapshot.index === index, 'the snapshot is installed');
  const firstTransferChunks = chunks.length;
  driver.waitUntil(() => chunks.length > firstTransferChunks + 1, 'it is sent again and again');
  driver.clearFilters();
  writeKeys(driver, leader, 1);
  driver.waitForConvergence();
  driver.recover();
}

/** While a received snapshot is being synced, another leader's log brings the node past it. */
function snapshotOvertakenByLog(driver: ScenarioDriver): void {
  const [leader, other, node] = [driver.node(1), driver.node(2), driver.node(3)];
  compactPastFollower(driver, leader, () => driver.isolate(node));
  const { index } = leader.raft?.state.snapshot ?? { index: 0 };
  node.disk.stalls = path => path.includes('/snapshots');
  driver.healNetwork();
  const chunks = recordChunksTo(driver, node);
  driver.waitUntil(() => chunks.length > 1, 'the snapshot arrives');
  driver.elapse(100);
  driver.expect((node.raft?.state.commitIndex ?? 0) < index, 'the snapshot waits for the disk');
  driver.establishLeader(other);
  writeKeys(driver, other, 2);
  driver.waitUntil(
    () => (node.raft?.state.commitIndex ?? 0) > index,
    'the log of the other leader brings more',
  );
  node.disk.unstall();
  driver.elapse(300);
  driver.expect((node.raft?.state.log.base.index ?? 0) < index, 'the snapshot is not installed');
  driver.recover();
}

/** Session results are part of the snapshot, both for a restart and for InstallSnapshot. */
function sessionsInSnapshot(driver: ScenarioDriver): void {
  const [leader, node] = [driver.node(1), driver.node(3)];
  const { world } = driver;
  driver.start();
  driver.establishLeader(leader);
  driver.elapse(300);
  world.kill(node);
  const session = driver.openSession(leader, 3_600);
  const request = { op: 'set', key: '/a', value: 'once', session, seq: 1 } as const;
  driver.expectOk(driver.request(leader, request), 'a write');
  writeKeys(driver, leader, 3);
  compact(driver, leader);
  world.start(node);
  driver.waitForConvergence();
  world.kill(leader);
  world.start(leader);
  for (const member of [leader, node]) {
    driver.waitForConvergence();
    driver.establishLeader(member);
    driver.expectOk(driver.request(member, request), 'the same write again');
  }
  driver.recover();
}

/** A stale snapshot reaches a node that is past it, and is ignored. */
function staleSnapshot(driver: ScenarioDriver): void {
  const [leader, node] = [driver.node(1), driver.node(3)];
  compactPastFollower(driver, leader, () => driver.world.kill(node));
  const chunks = recordChunksTo(driver, node);
  driver.world.start(node);
  driver.waitForConvergence();
  writeKeys(driver, leader, 5);
  driver.waitForConvergence();
  const applied = node.raft?.state.applyingIndex ?? 0;
  for (const message of chunks.splice(0)) {
    node.runIoCallback(() => node.onMessage(leader.id, message));
    driver.elapse(20);
  }
  driver.expect((node.raft?.state.applyingIndex ?? 0) >= applied, 'what was applied stays applied');
  driver.recover();
}

/** A leader compacts several times during two snapshot transfers. The entries after each snapshot must be retained. */
function compactionDuringTransfer(driver: ScenarioDriver): void {
  const [leader, ...nodes] = [driver.node(1), driver.node(4), driver.node(5)];
  compactPastFollower(driver, leader, () => {
    for (const node of nodes) driver.world.kill(node);
  });
  const transfers = nodes.map(node => {
    const chunks = driver.holdMessages((_from, to, message) => to === node.id && message.type === 'install');
    driver.world.start(node);
    driver.waitUntil(() => chunks.count() > 0, 'a snapshot is on its way');
    for (let round = 0; round < 2; round += 1) {
      writeKeys(driver, leader, 8);
      compact(driver, leader);
    }
    return chunks;
  });
  for (const chunks of transfers) {
    chunks.release();
    driver.elapse(500);
  }
  driver.waitForConvergence();
  driver.recover();
}

/** Compacts twice while a follower is slow. Returns how far the follower has got. */
function compactWithSlowFollower(driver: ScenarioDriver, leader: SimNode, node: SimNode): number {
  driver.start();
  driver.establishLeader(leader);
  driver.waitForConvergence();
  driver.dropMessages((_from, to, message) => to === node.id && message.type === 'append');
  for (let round = 0; round < 2; round += 1) {
    writeKeys(driver, leader, 20);
    compact(driver, leader);
  }
  return node.raft?.state.log.last.index ?? 0;
}

/** An active follower catches up from the log, however often the leader compacts. */
function catchUpFromLog(driver: ScenarioDriver): void {
  const [leader, node] = [driver.node(1), driver.node(3)];
  const last = compactWithSlowFollower(driver, leader, node);
  driver.expect((leader.raft?.state.log.base.index ?? 0) <= last, 'the log is kept for it');
  driver.clearFilters();
  driver.waitForConvergence();
  driver.expect(node.raft?.state.snapshot.index === 0, 'the follower needs no snapshot');
  driver.waitUntil(() => (leader.raft?.state.log.base.index ?? 0) > last, 'then the log is compacted');
  driver.recover();
}

/** A node misses more than the leader caches, and returns while writes and compaction continue. */
function catchUpFromLeaderDisk(driver: ScenarioDriver): void {
  const [leader, node] = [driver.node(1), driver.node(3)];
  const { world } = driver;
  driver.start();
  driver.establishLeader(leader);
  driver.waitForConvergence();
  world.kill(node);
  const write = () =>
    driver.expectOk(driver.set(leader, '/large', 'x'.repeat(LARGE_VALUE_CHARS)), 'a large change');
  for (let count = 0; count < 130; count += 1) write();
  const last = node.durable.last;
  driver.expect(
    (leader.raft?.state.log.firstCachedIndex ?? 0) > last + 1,
    'the missing entries are only on disk',
  );
  const heldMessages = driver.holdMessages(
    (_from, to, message) => to === node.id && message.type === 'append',
  );
  world.start(node);
  driver.waitUntil(() => heldMessages.count() > 0, 'the node has restarted');
  compact(driver, leader);
  write();
  heldMessages.release();
  driver.waitForConvergence();
  driver.expect(node.raft?.state.snapshot.index === 0, 'the follower needs no snapshot');
  driver.recover();
}

/** A leader restarts from a snapshot. The entries that the snapshot covers are then only on its disk, and a node lacks them. */
function catchUpAfterLeaderRestart(driver: ScenarioDriver): void {
  const [leader, node] = [driver.node(1), driver.node(3)];
  const { world } = driver;
  driver.start();
  driver.establishLeader(leader);
  driver.waitForConvergence();
  world.kill(node);
  const last = node.durable.last;
  for (let count = 0; count < 5; count += 1)
    driver.expectOk(driver.set(leader, '/large', 'x'.repeat(LARGE_VALUE_CHARS)), 'a large change');
  compact(driver, leader);
  writeKeys(driver, leader, 3); // the leader applies them while it starts
  world.kill(leader);
  world.start(leader);
  driver.establishLeader(leader);
  driver.expect(
    (leader.raft?.state.log.firstCachedIndex ?? 0) > last + 1,
    'the missing entries are only on disk',
  );
  world.start(node);
  driver.waitForConvergence();
  driver.expect(node.raft?.state.snapshot.index === 0, 'the follower needs no snapshot');
  driver.recover();
}

/** The log that is retained for a stalled follower is bounded. */
function boundedLogRetention(driver: ScenarioDriver): void {
  const [leader, node] = [driver.node(1), driver.node(3)];
  const last = compactWithSlowFollower(driver, leader, node);
  driver.expect((leader.raft?.state.log.base.index ?? 0) > last, 'the log is not kept for it');
  driver.recover();
  driver.expect((node.raft?.state.snapshot.index ?? 0) > last, 'it is sent the snapshot');
}

/** A node that was away gets the new voters with a snapshot. Two nodes are a majority of the old three, not of the five. */
function votersInSnapshot(driver: ScenarioDriver): void {
  const [leader, second, isolated] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  const newVoters = [driver.joinLearner(leader), driver.joinLearner(leader)];
  driver.world.kill(isolated);
  driver.elapse(INACTIVE_AFTER_MS);
  driver.expectOk(
    driver.changeVoters(leader, [leader, second, isolated, ...newVoters]),
    'the change to five voters',
  );
  compact(driver, leader);
  driver.world.start(isolated);
  driver.waitUntil(() => (isolated.raft?.state.snapshot.index ?? 0) > 0, 'the snapshot is installed');
  driver.waitForConvergence();
  for (const node of [leader, ...newVoters]) driver.isolate(node);
  driver.elapse(5_000);
  const leaders = [second, isolated].filter(({ raft }) => raft?.state.role === 'leader');
  driver.expect(leaders.length === 0, 'two of five voters elect nobody');
  driver.recover();
}

/** An isolated leader compacts a log that ends with a membership change, which never commits. */
function uncommittedConfiguration(driver: ScenarioDriver): void {
  const [old, newLeader, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(old);
  writeKeys(driver, old, 3);
  driver.waitForConvergence();
  driver.isolate(old);
  driver.changeVoters(old, [third]);
  driver.waitUntil(
    () => old.raft?.state.configuration.old !== undefined,
    'the old leader uses the new voters',
  );
  compact(driver, old);
  driver.establishLeader(newLeader);
  writeKeys(driver, newLeader, 1);
  driver.healNetwork();
  driver.waitForConvergence();
  driver.world.kill(old);
  driver.world.start(old);
  driver.establishLeader(old);
  driver.isolate(third); // with the lost voters, nothing would be committed without this one
  writeKeys(driver, old, 1);
  driver.recover();
}

/** A node's disk is slow to store a new term. A snapshot of that term must wait, whether received or local. */
function termBeforeSnapshot(driver: ScenarioDriver): void {
  const [leader, newLeader, node] = [driver.node(1), driver.node(2), driver.node(3)];
  const { world } = driver;
  for (const isReceived of [true, false]) {
    driver.start();
    driver.establishLeader(leader);
    driver.waitForConvergence();
    world.kill(node);
    driver.expectOk(driver.request(leader, { op: 'transfer-leader', to: newLeader.id }), 'a new term');
    driver.elapse(INACTIVE_AFTER_MS);
    writeKeys(driver, newLeader, 3);
    if (isReceived) compact(driver, newLeader);
    node.disk.stalls = isVoteFile;
    const chunks = recordChunksTo(driver, node);
    world.start(node);
    if (isReceived) driver.waitUntil(() => chunks.length > 0, 'the snapshot arrives');
    else {
      driver.waitUntil(
        () => node.raft?.state.lastApplied === lastIndexOf(newLeader),
        'the node applies entries of the new term',
      );
      driver.request(node, { op: 'snapshot' });
    }
    driver.elapse(200);
    world.losePower(node);
    driver.recover();
  }
}

/** The network keeps dropping chunks while the leader takes newer snapshots. The transfer in progress still completes. */
function newerSnapshots(driver: ScenarioDriver): void {
  const [leader, node] = [driver.node(1), driver.node(3)];
  compactPastFollower(driver, leader, () => driver.world.kill(node));
  writeKeys(driver, leader, 40);
  compact(driver, leader);
  let allowedChunks = 0;
  driver.dropMessages((_from, to, { type }) => {
    if (to !== node.id || type !== 'install') return false;
    allowedChunks -= 1;
    return allowedChunks < 0;
  });
  driver.world.start(node);
  for (let round = 0; round < 20 && !node.raft?.state.snapshot.index; round += 1) {
    allowedChunks = 3;
    driver.elapse(700);
    writeKeys(driver, leader, 1);
    compact(driver, leader);
  }
  driver.expect((node.raft?.state.snapshot.index ?? 0) > 0, 'a snapshot arrives in the end');
  driver.recover();
}

/** A node gets a lease in a snapshot, and becomes leader before it has applied an entry with the cluster time. */
function timeInSnapshot(driver: ScenarioDriver): void {
  const [leader, node] = [driver.node(1), driver.node(3)];
  const ttl = 5;
  compactPastFollower(driver, leader, () => driver.world.kill(node));
  driver.elapse(20_000);
  const lease = driver.grantLease(leader, ttl);
  driver.expectOk(
    driver.request(leader, { op: 'set', key: '/l', value: 'held', lease }),
    'a key of the lease',
  );
  compact(driver, leader);
  driver.world.start(node);
  driver.waitUntil(() => (node.raft?.state.snapshot.index ?? 0) > 0, 'the snapshot is installed');
  driver.waitForConvergence();
  driver.expectOk(driver.request(leader, { op: 'transfer-leader', to: node.id }), 'the transfer');
  driver.waitUntil(() => node.replica?.store.get('/l') === undefined, 'the lease expires', (ttl + 2) * 1_000);
  driver.recover();
}

const SCENARIOS: readonly Scenario[] = [
  { name: 'a snapshot covers only applied entries', size: 3, play: uncommittedTail },
  { name: 'a snapshot that conflicts with the log replaces the whole log', size: 3, play: conflictingLog },
  {
    name: 'nothing is lost when the power fails right after a compaction',
    size: 3,
    segmentBytes: 500,
    play: powerAfterCompaction,
  },
  { name: 'a node does not install a snapshot that it already has', size: 3, play: installedTwice },
  { name: 'a snapshot that is behind the log is not installed', size: 3, play: snapshotOvertakenByLog },
  { name: 'an old snapshot changes nothing', size: 3, play: staleSnapshot },
  { name: 'a snapshot has the results of sessions', size: 3, play: sessionsInSnapshot },
  {
    name: 'a leader may compact its log while it sends snapshots',
    size: 5,
    segmentBytes: 500,
    play: compactionDuringTransfer,
  },
  {
    name: 'the log is kept for a node that is catching up',
    size: 3,
    segmentBytes: 500,
    play: catchUpFromLog,
  },
  {
    name: "a node that was down gets old entries from the leader's disk",
    size: 3,
    play: catchUpFromLeaderDisk,
  },
  {
    name: 'a leader that has restarted from a snapshot sends the entries before it from its disk',
    size: 3,
    limits: { ...MANUAL_COMPACTION, tail: 100 },
    play: catchUpAfterLeaderRestart,
  },
  {
    name: 'the log is kept for a slow node only up to a limit',
    size: 3,
    segmentBytes: 500,
    limits: { ...MANUAL_COMPACTION, catchUp: 2_000 },
    play: boundedLogRetention,
  },
  { name: 'the voters of an installed snapshot count at once', size: 3, play: votersInSnapshot },
  {
    name: 'a snapshot stores the configuration of its last entry, not a later one',
    size: 3,
    play: uncommittedConfiguration,
  },
  {
    name: 'a snapshot that is being sent is completed, although there is a newer one',
    size: 3,
    limits: { ...MANUAL_COMPACTION, piece: 300 },
    play: newerSnapshots,
  },
  { name: 'a lease in an installed snapshot expires on time', size: 3, play: timeInSnapshot },
  { name: 'no snapshot is durable before its term', size: 3, play: termBeforeSnapshot },
];

export const SNAPSHOT_SCENARIOS: readonly Scenario[] = SCENARIOS.map(scenario => ({
  limits: MANUAL_COMPACTION,
  ...scenario,
}));
