import type { NodeMessage } from '../../server/peers/codec.ts';
import { LARGE_VALUE_CHARS } from '../clients/sim-client.ts';
import type { SimNode } from '../world/sim-node.ts';
import { commitIndexOf, isVoteFile, lastIndexOf, sentBy, sentTo, snapshotIndexOf } from './entries.ts';
import { type Scenario, type ScenarioDriver, scenarioDeclarer } from './scenario-driver.ts';

/** Logs are compacted only on request, and then as far as possible. */
const MANUAL_COMPACTION = { entries: 100_000, bytes: 67_108_864, tail: 0 } as const;

function compact(driver: ScenarioDriver, node: SimNode): void {
  driver.requestOk(node, { op: 'snapshot' }, `a snapshot at ${node.id}`);
}

function writeKeys(driver: ScenarioDriver, node: SimNode, count: number): void {
  for (let keyNumber = 1; keyNumber <= count; keyNumber += 1)
    driver.expectOk(driver.set(node, `/${keyNumber}`, `${keyNumber}`), 'a write');
}

/** The time after which the leader considers an unresponsive node inactive. */
const INACTIVE_AFTER_MS = 3_000;

/** Makes a follower miss entries and compacts them, so that the follower will need a snapshot. */
function compactPastFollower(driver: ScenarioDriver, leader: SimNode, disconnect: () => void): void {
  driver.start();
  driver.establishLeader(leader);
  driver.elapse(300);
  disconnect();
  driver.elapse(INACTIVE_AFTER_MS);
  writeKeys(driver, leader, 5);
  compact(driver, leader);
}

/** Records the snapshot chunks that a node receives from now on. */
function recordChunksTo(driver: ScenarioDriver, node: SimNode): NodeMessage[] {
  const chunks: NodeMessage[] = [];
  driver.dropMessages((_from, to, message) => {
    if (to === node.id && message.type === 'install') chunks.push(message);
    return false;
  });
  return chunks;
}

/** Compacts the leader's log twice while a follower gets no entries. Returns the follower's last log index. */
function compactWithSlowFollower(driver: ScenarioDriver, leader: SimNode, node: SimNode): number {
  driver.start();
  driver.establishLeader(leader);
  driver.waitForConvergence();
  driver.dropMessages(sentTo(node, 'append'));
  for (let round = 0; round < 2; round += 1) {
    writeKeys(driver, leader, 20);
    compact(driver, leader);
  }
  return node.raft?.state.log.last.index ?? 0;
}

export const SNAPSHOT_SCENARIOS: Scenario[] = [];
const scenario = scenarioDeclarer(SNAPSHOT_SCENARIOS, { limits: MANUAL_COMPACTION });

/** The leader compacts while it has uncommitted entries. The snapshot covers only applied ones. */
scenario('a snapshot covers only applied entries', driver => {
  const [leader] = driver.startWithLeader();
  writeKeys(driver, leader, 3);
  driver.dropMessages(sentTo(leader, 'appended'));
  const waiting = driver.set(leader, '/a', 'not committed yet');
  driver.elapse(20);
  driver.expect(lastIndexOf(leader) > commitIndexOf(leader), 'an entry waits');
  compact(driver, leader);
  driver.expect(snapshotIndexOf(leader) < lastIndexOf(leader), 'the snapshot leaves it out');
  driver.clearFilters();
  driver.expectOk(waiting, 'the write that waited');
});

/**
 * A node has unreplicated entries at indexes that the others have compacted. The snapshot replaces its whole log, on disk
 * too.
 */
scenario('a snapshot that conflicts with the log replaces the whole log', driver => {
  const [old, newLeader] = driver.startWithLeader();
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
  driver.restart(old);
});

/** Power fails right after a compaction, twice in a row. A durable snapshot must cover the removed entries. */
scenario('nothing is lost when the power fails right after a compaction', { segmentBytes: 500 }, driver => {
  const { world } = driver;
  const [leader, node] = driver.startWithLeader();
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
});

/** The response to the last chunk is lost, so the snapshot is resent to a node that already has it. */
scenario('a node does not install a snapshot that it already has', driver => {
  const [leader, node] = [driver.node(1), driver.node(3)];
  compactPastFollower(driver, leader, () => driver.world.kill(node));
  const { index } = leader.raft?.state.snapshot ?? { index: 0 };
  const chunks = recordChunksTo(driver, node);
  driver.dropMessages(sentBy(node, 'appended'));
  driver.world.start(node);
  driver.waitUntil(() => node.raft?.state.snapshot.index === index, 'the snapshot is installed');
  // With a later entry, the node rejects the empty AppendEntries that follows a reconnect.
  writeKeys(driver, leader, 1);
  const firstTransferChunks = chunks.length;
  driver.world.machines.closeConnectionsOf(node);
  driver.waitUntil(() => chunks.length > firstTransferChunks, 'a new connection resumes the transfer');
  driver.elapse(100);
  driver.clearFilters();
  writeKeys(driver, leader, 1);
  driver.waitForConvergence();
});

/** While a node syncs a received snapshot, entries from another leader advance its log beyond the snapshot. */
scenario('a snapshot that is behind the log is not installed', driver => {
  const [leader, other, node] = [driver.node(1), driver.node(2), driver.node(3)];
  compactPastFollower(driver, leader, () => driver.isolate(node));
  const { index } = leader.raft?.state.snapshot ?? { index: 0 };
  node.disk.stalls = path => path.includes('/snapshots');
  driver.healNetwork();
  const chunks = recordChunksTo(driver, node);
  driver.waitUntil(() => chunks.length > 1, 'the snapshot arrives');
  driver.elapse(100);
  driver.expect(commitIndexOf(node) < index, 'the snapshot waits for the disk');
  driver.establishLeader(other);
  writeKeys(driver, other, 2);
  driver.waitUntil(() => commitIndexOf(node) > index, 'the log of the other leader brings more');
  node.disk.unstall();
  driver.elapse(300);
  driver.expect((node.raft?.state.log.base.index ?? 0) < index, 'the snapshot is not installed');
});

/** A node ignores a stale snapshot that its log has already passed. */
scenario('an old snapshot changes nothing', driver => {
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
});

/** Session results are part of the snapshot, both for a restart and for InstallSnapshot. */
scenario('a snapshot has the results of sessions', driver => {
  const { world } = driver;
  const [leader, , node] = driver.startWithLeader();
  driver.elapse(300);
  world.kill(node);
  const session = driver.openSession(leader, 3_600);
  const request = { op: 'set', key: '/a', value: 'once', session, seq: 1 } as const;
  driver.requestOk(leader, request, 'a write');
  writeKeys(driver, leader, 3);
  compact(driver, leader);
  world.start(node);
  driver.waitForConvergence();
  driver.restart(leader);
  for (const member of [leader, node]) {
    driver.waitForConvergence();
    driver.establishLeader(member);
    driver.requestOk(member, request, 'the same write again');
  }
});

/** A leader compacts several times during two snapshot transfers. The entries after each snapshot must be retained. */
scenario('a leader may compact its log while it sends snapshots', { size: 5, segmentBytes: 500 }, driver => {
  const [leader, ...nodes] = [driver.node(1), driver.node(4), driver.node(5)];
  compactPastFollower(driver, leader, () => {
    for (const node of nodes) driver.world.kill(node);
  });
  const transfers = nodes.map(node => {
    const chunks = driver.holdMessages(sentTo(node, 'install'));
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
});

/** An active follower catches up from the log, however often the leader compacts. */
scenario('the log is kept for a node that is catching up', { segmentBytes: 500 }, driver => {
  const [leader, node] = [driver.node(1), driver.node(3)];
  const last = compactWithSlowFollower(driver, leader, node);
  driver.expect((leader.raft?.state.log.base.index ?? 0) <= last, 'the log is kept for it');
  driver.clearFilters();
  driver.waitForConvergence();
  driver.expect(node.raft?.state.snapshot.index === 0, 'the follower needs no snapshot');
  driver.waitUntil(() => (leader.raft?.state.log.base.index ?? 0) > last, 'then the log is compacted');
});

/** A node misses more than the leader caches, and returns while writes and compaction continue. */
scenario("a node that was down gets old entries from the leader's disk", driver => {
  const { world } = driver;
  const [leader, , node] = driver.startWithLeader();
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
  const heldMessages = driver.holdMessages(sentTo(node, 'append'));
  world.start(node);
  driver.waitUntil(() => heldMessages.count() > 0, 'the node has restarted');
  compact(driver, leader);
  write();
  heldMessages.release();
  driver.waitForConvergence();
  driver.expect(node.raft?.state.snapshot.index === 0, 'the follower needs no snapshot');
});

/** A leader restarts from a snapshot. A follower then needs earlier entries, which are only on the leader's disk. */
scenario(
  'a leader that has restarted from a snapshot sends the entries before it from its disk',
  { limits: { ...MANUAL_COMPACTION, tail: 100 } },
  driver => {
    const { world } = driver;
    const [leader, , node] = driver.startWithLeader();
    driver.waitForConvergence();
    world.kill(node);
    const last = node.durable.last;
    for (let count = 0; count < 5; count += 1)
      driver.expectOk(driver.set(leader, '/large', 'x'.repeat(LARGE_VALUE_CHARS)), 'a large change');
    compact(driver, leader);
    writeKeys(driver, leader, 3); // the leader applies these on startup
    driver.restart(leader);
    driver.establishLeader(leader);
    driver.expect(
      (leader.raft?.state.log.firstCachedIndex ?? 0) > last + 1,
      'the missing entries are only on disk',
    );
    world.start(node);
    driver.waitForConvergence();
    driver.expect(node.raft?.state.snapshot.index === 0, 'the follower needs no snapshot');
  },
);

/** The log that is retained for a stalled follower is bounded. */
scenario(
  'the log is kept for a slow node only up to a limit',
  { segmentBytes: 500, limits: { ...MANUAL_COMPACTION, catchUp: 2_000 } },
  driver => {
    const [leader, node] = [driver.node(1), driver.node(3)];
    const last = compactWithSlowFollower(driver, leader, node);
    driver.expect((leader.raft?.state.log.base.index ?? 0) > last, 'the log is not kept for it');
    driver.recover();
    driver.expect(snapshotIndexOf(node) > last, 'it is sent the snapshot');
  },
);

/** A lagging node learns of the new voters from a snapshot. Two nodes are a majority of the old three, not of the new five. */
scenario('the voters of an installed snapshot count at once', driver => {
  const [leader, second, isolated] = driver.startWithLeader();
  const newVoters = [driver.joinLearner(leader), driver.joinLearner(leader)];
  driver.world.kill(isolated);
  driver.elapse(INACTIVE_AFTER_MS);
  driver.expectOk(
    driver.changeVoters(leader, [leader, second, isolated, ...newVoters]),
    'the change to five voters',
  );
  compact(driver, leader);
  driver.world.start(isolated);
  driver.waitUntil(() => snapshotIndexOf(isolated) > 0, 'the snapshot is installed');
  driver.waitForConvergence();
  for (const node of [leader, ...newVoters]) driver.isolate(node);
  driver.elapse(5_000);
  const leaders = [second, isolated].filter(({ raft }) => raft?.state.role === 'leader');
  driver.expect(leaders.length === 0, 'two of five voters elect nobody');
});

/** An isolated leader compacts a log that ends with a membership change, which never commits. */
scenario('a snapshot stores the configuration of its last entry, not a later one', driver => {
  const [old, newLeader, third] = driver.startWithLeader();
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
  driver.restart(old);
  driver.establishLeader(old);
  driver.isolate(third); // under the uncommitted configuration, nothing would commit without this node
  writeKeys(driver, old, 1);
});

/** The network keeps dropping chunks while the leader takes newer snapshots. The transfer in progress still completes. */
scenario(
  'a snapshot that is being sent is completed, although there is a newer one',
  { limits: { ...MANUAL_COMPACTION, chunkBytes: 300 } },
  driver => {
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
    driver.expect(snapshotIndexOf(node) > 0, 'a snapshot arrives in the end');
  },
);

/** A node gets a lease in a snapshot, and becomes leader before it has applied an entry with the cluster time. */
scenario('a lease in an installed snapshot expires on time', driver => {
  const [leader, node] = [driver.node(1), driver.node(3)];
  const ttl = 5;
  compactPastFollower(driver, leader, () => driver.world.kill(node));
  driver.elapse(20_000);
  const lease = driver.grantLease(leader, ttl);
  driver.requestOk(leader, { op: 'set', key: '/l', value: 'held', lease }, 'a key of the lease');
  compact(driver, leader);
  driver.world.start(node);
  driver.waitUntil(() => snapshotIndexOf(node) > 0, 'the snapshot is installed');
  driver.waitForConvergence();
  driver.requestOk(leader, { op: 'transfer-leader', to: node.id }, 'the transfer');
  driver.waitUntil(() => node.replica?.store.get('/l') === undefined, 'the lease expires', (ttl + 2) * 1_000);
});

/**
 * A node's disk is slow to store a new term. Any snapshot of that term, received or local, must wait for that write.
 */
scenario('no snapshot is durable before its term', driver => {
  const [leader, newLeader, node] = [driver.node(1), driver.node(2), driver.node(3)];
  const { world } = driver;
  for (const isReceived of [true, false]) {
    driver.start();
    driver.establishLeader(leader);
    driver.waitForConvergence();
    world.kill(node);
    driver.requestOk(leader, { op: 'transfer-leader', to: newLeader.id }, 'a new term');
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
});
