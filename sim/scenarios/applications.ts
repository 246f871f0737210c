import { MAX_FEATURE_LEVEL } from '../../src/state/command-levels.ts';
import type { KeyOp } from '../../src/wire/key-ops.ts';
import { PASSWORD_HASH } from '../revoked-user-client.ts';
import type { RequestHandle, Scenario, ScenarioDriver } from '../scenario-driver.ts';
import type { SimNode } from '../sim-node.ts';
import { hasEntriesAfter, isAppend, lastIndexOf } from './entries.ts';

/** Seconds that a lease lives here, and milliseconds that it may outlive them. */
const LEASE_TTL_SECONDS = 5;
const EXPIRY_SLACK_MS = 2_000;

/** Two changes and a failure in the midst of a transaction: none of it has happened. */
function atomicTransaction(driver: ScenarioDriver): void {
  const leader = driver.node(1);
  driver.start();
  driver.establishLeader(leader);
  driver.expectOk(driver.set(leader, '/b', 'there'), 'a change');
  const handle = driver.transact(leader, [
    { op: 'set', key: '/a', value: 'half' },
    { op: 'set', key: '/b', value: 'never', if: [{ absent: true }] },
  ]);
  driver.expectRejected(handle, 'CONFLICT', 'a transaction that fails in its midst');
  for (const node of driver.nodes) driver.expectOk(driver.request(node, { op: 'get', key: '/a' }), 'a read');
  driver.recover();
}

/** A change under a session comes three times: its answer was lost, then its leader. */
function sessionDeduplicatesRetries(driver: ScenarioDriver): void {
  const [leader, other] = [driver.node(1), driver.node(2)];
  driver.start();
  driver.establishLeader(leader);
  const session = driver.openSession(leader, 3_600);
  const request = { op: 'set', key: '/a', value: 'once', session, seq: 1 } as const;
  driver.expectOk(driver.request(leader, request), 'a change');
  driver.expectOk(driver.set(leader, '/a', 'later'), 'a change of another');
  driver.expectOk(driver.request(other, request), 'the first one again');
  driver.establishLeader(other);
  driver.expectOk(driver.request(other, request), 'and again at the next leader');
  driver.recover();
}

/** A client says which answers it has. The session forgets those, and still has the one that got lost. */
function sessionKeepsUnackedReplies(driver: ScenarioDriver): void {
  const [leader, other] = [driver.node(1), driver.node(2)];
  driver.start();
  driver.establishLeader(leader);
  const session = driver.openSession(leader, 3_600);
  driver.waitUntil(
    () => leader.replica?.store.level === MAX_FEATURE_LEVEL,
    'the cluster reaches the level that this needs',
  );
  const writeRequest = (seq: number, answered = {}) =>
    ({ op: 'set', key: '/a', value: `${seq}`, session, seq, ...answered }) as const;
  driver.expectOk(driver.request(leader, writeRequest(1)), 'a change');
  driver.expectOk(driver.request(leader, writeRequest(2)), 'a change whose answer is lost');
  driver.expectOk(driver.request(other, writeRequest(3, { answered: 1 })), 'a change with the first answer');
  driver.expectOk(driver.request(other, writeRequest(2)), 'the change without an answer again');
  driver.establishLeader(other);
  driver.expectOk(driver.request(leader, writeRequest(2)), 'and again under the next leader');
  driver.expectOk(driver.request(other, writeRequest(4, { answered: 3 })), 'a change with all answers');
  driver.expectRejected(
    driver.request(leader, writeRequest(2)),
    'SESSION_EXPIRED',
    'a late copy of an answered change',
  );
  driver.recover();
}

/** A session is used again and again before it is due, and not looked at as often: it lives on, at all nodes. */
function sessionInUse(driver: ScenarioDriver): void {
  const leader = driver.node(1);
  driver.start();
  driver.establishLeader(leader);
  const session = driver.openSession(leader, 2);
  for (let seq = 1; seq <= 12; seq += 1) {
    driver.elapse(1_500);
    driver.expectOk(
      driver.request(leader, { op: 'set', key: '/a', value: `${seq}`, session, seq }),
      'a change',
    );
  }
  driver.elapse(4_000);
  const late = driver.request(leader, { op: 'set', key: '/a', value: 'late', session, seq: 13 });
  driver.expectRejected(late, 'SESSION_EXPIRED', 'a change under a session that nobody used for long');
  driver.recover();
}

/** A lease is renewed at a leader, and goes on at the next, whose process has run for much longer. */
function leaseAcrossLeaders(driver: ScenarioDriver): void {
  const [leader, other] = [driver.node(1), driver.node(2)];
  const { world } = driver;
  driver.start();
  driver.elapse(20_000);
  world.kill(leader);
  world.start(leader);
  driver.establishLeader(leader);
  const lease = driver.grantLease(leader, LEASE_TTL_SECONDS);
  driver.expectOk(
    driver.request(leader, { op: 'set', key: '/l', value: 'held', lease }),
    'a key of the lease',
  );
  driver.elapse(1_000);
  driver.expectOk(driver.request(leader, { op: 'renew', lease }), 'its renewal');
  const renewedAt = world.seconds;
  driver.establishLeader(other);
  driver.waitUntil(() => !hasKey(other, '/l'), 'the lease ends', LEASE_TTL_SECONDS * 1_000 + EXPIRY_SLACK_MS);
  driver.expect(world.seconds - renewedAt >= LEASE_TTL_SECONDS, 'no earlier than it may');
  driver.expect(
    world.seconds - renewedAt <= LEASE_TTL_SECONDS + EXPIRY_SLACK_MS / 1_000,
    'and no later than it must',
  );
  driver.recover();
}

/** A user is removed, and a change of theirs comes into the log behind the removal, before anybody has applied that. */
function removedUser(driver: ScenarioDriver): void {
  const [leader, follower] = [driver.node(1), driver.node(2)];
  driver.start();
  driver.establishLeader(leader);
  driver.waitUntil(() => leader.replica?.store.level === MAX_FEATURE_LEVEL, 'every member knows users');
  for (const user of ['root', 'leaver'])
    driver.expectOk(
      driver.request(leader, { op: 'set-user', user, hash: PASSWORD_HASH, all: true }),
      'a user',
    );
  driver.expectOk(driver.request(leader, { op: 'access', on: true }), 'access control');
  const { login } = leader.replica?.store.access.user('leaver') ?? {};
  const write = (node: SimNode, value: string) => driver.write(node, { op: 'set', key: '/a', value }, login);
  driver.expectOk(write(follower, 'before'), 'a change of the user');
  const heldAcks = driver.holdMessages(
    (_from, to, message) => to === leader.id && message.type === 'appended',
  );
  const removal = driver.request(leader, { op: 'remove-user', user: 'leaver' });
  driver.elapse(10);
  const lateWrites = [write(leader, 'late'), write(follower, 'late')];
  driver.elapse(10);
  heldAcks.release();
  driver.expectOk(removal, 'the removal');
  for (const handle of lateWrites) driver.expectRejected(handle, 'UNAUTHENTICATED', 'a change behind it');
  driver.establishLeader(follower);
  for (const node of driver.nodes)
    driver.expectRejected(write(node, 'later'), 'UNAUTHENTICATED', `a change through ${node.id}`);
  driver.recover();
}

/**
 * Users are made and access control is turned on, and the next leader has that in its log, but has not applied it. What it
 * is asked then must not be judged by its old rights.
 */
function permissionsAtNewLeader(driver: ScenarioDriver): void {
  const [leader, next, other] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  driver.waitUntil(() => leader.replica?.store.level === MAX_FEATURE_LEVEL, 'every member knows users');
  driver.waitForConvergence();
  const last = lastIndexOf(leader);
  const heldAcks = driver.holdMessages(
    (_from, to, message) => to === leader.id && message.type === 'appended',
  );
  const writes = [
    driver.request(leader, { op: 'set-user', user: 'root', hash: PASSWORD_HASH, all: true }),
    driver.request(leader, { op: 'set-user', user: 'guest', hash: PASSWORD_HASH }),
    driver.request(leader, { op: 'access', on: true }),
  ];
  driver.waitUntil(() => lastIndexOf(next) === last + writes.length, 'the next leader has them');
  driver.dropMessages((from, to) => from === leader.id && to === next.id);
  heldAcks.release();
  for (const writeRequest of writes) driver.expectOk(writeRequest, 'a user, or access control');
  const logins = ['root', 'guest'].map(user => leader.replica?.store.access.user(user)?.login);
  const heldNoOpAcks = driver.holdMessages(
    (_from, to, message) => to === next.id && message.type === 'appended',
  );
  driver.elect(next);
  driver.expect(next.replica?.store.access.isOn === false, 'the new leader does not know of access control');
  const [root, guest] = logins;
  const transfer = driver.request(next, { op: 'transfer-leader', to: other.id }, guest);
  const learner = { id: 'n9', address: 'n9:1' };
  const addition = driver.request(next, { op: 'add-learner', node: learner }, guest);
  const writeRequest = driver.write(next, { op: 'set', key: '/a', value: 'mine' }, root);
  driver.elapse(10);
  heldNoOpAcks.release();
  driver.expectRejected(transfer, 'DENIED', 'a transfer of leadership');
  driver.expectRejected(addition, 'CHANGE_IN_PROGRESS', 'a new member');
  driver.expectOk(writeRequest, 'a change of a user whom the new leader did not know');
  driver.recover();
}

/** A node is started again, and asked before anything else happens there. It knows the rights that it knew before. */
function permissionsAfterRestart(driver: ScenarioDriver): void {
  const [leader, follower] = [driver.node(1), driver.node(2)];
  driver.start();
  driver.establishLeader(leader);
  driver.waitUntil(() => leader.replica?.store.level === MAX_FEATURE_LEVEL, 'every member knows users');
  driver.expectOk(driver.set(leader, '/secret', 'x'), 'a change');
  for (const user of ['root', 'guest'])
    driver.expectOk(
      driver.request(leader, { op: 'set-user', user, hash: PASSWORD_HASH, all: user === 'root' }),
      'a user',
    );
  driver.expectOk(driver.request(leader, { op: 'access', on: true }), 'access control');
  const { login } = leader.replica?.store.access.user('guest') ?? {};
  driver.waitForConvergence();
  driver.elapse(1_000);
  driver.world.kill(follower);
  driver.world.start(follower);
  const read = driver.request(follower, { op: 'get', key: '/secret', read: 'stale' }, login);
  driver.expectRejected(read, 'DENIED', 'a read');
  driver.recover();
}

function hasKey({ replica }: SimNode, key: string): boolean {
  return [...(replica?.store.entries(key) ?? [])].length > 0;
}

/** Somebody watches at a leader that dies, and goes on at another when much has happened: nothing is left out. */
function watchAcrossFailover(driver: ScenarioDriver): void {
  const [leader, other] = [driver.node(1), driver.node(2)];
  driver.start();
  driver.establishLeader(leader);
  let watchedNode = leader;
  const watcher = driver.watch('/', () => [watchedNode]);
  for (let count = 1; count <= 3; count += 1) {
    driver.expectOk(driver.set(leader, '/a', `${count}`), 'a change');
    driver.elapse(300);
  }
  driver.waitUntil(() => watcher.isCaughtUp, 'the watcher is told of all');
  driver.world.kill(leader);
  driver.establishLeader(other);
  for (let count = 4; count <= 6; count += 1)
    driver.expectOk(driver.set(other, '/a', `${count}`), 'a change that nobody watches');
  watchedNode = other;
  driver.elapse(1_500);
  driver.expectOk(driver.set(other, '/a', '7'), 'a change that is watched again');
  driver.waitUntil(() => watcher.isCaughtUp, 'the watcher is told of all that it missed');
  driver.recover();
}

/** A follower has a change that nobody has committed: whoever watches there is not told. */
function watchAtFollower(driver: ScenarioDriver): void {
  const [leader, follower] = [driver.node(1), driver.node(2)];
  driver.start();
  driver.establishLeader(leader);
  driver.elapse(300);
  const watcher = driver.watch('/', () => [follower]);
  driver.expectOk(driver.set(leader, '/a', 'before'), 'a change');
  driver.waitUntil(() => watcher.isCaughtUp, 'the watcher is told of it');
  const index = lastIndexOf(leader);
  driver.dropMessages((_from, to, message) => to !== follower.id && hasEntriesAfter(message, index));
  driver.dropMessages((from, _to, message) => from === follower.id && message.type === 'appended');
  const waiting = driver.set(leader, '/a', 'not committed');
  driver.waitUntil(() => follower.durable.last > index, 'the follower has the change');
  driver.elapse(300);
  driver.expect(waiting.outcome === undefined, 'nobody is told that it is done');
  driver.clearFilters();
  driver.expectOk(waiting, 'the change');
  driver.waitUntil(() => watcher.isCaughtUp, 'the watcher is told of it now');
  driver.recover();
}

/** A leader answers for a change, and dies before another hears that it is committed: nobody reads what was before. */
function readAtNewLeader(driver: ScenarioDriver): void {
  const [oldLeader, newLeader] = [driver.node(1), driver.node(2)];
  driver.start();
  driver.establishLeader(oldLeader);
  driver.expectOk(driver.set(oldLeader, '/a', 'old'), 'a change');
  driver.elapse(300);
  const index = lastIndexOf(oldLeader) + 1;
  driver.dropMessages(
    (_from, to, message) =>
      to === newLeader.id && (isAppend(message) || message.type === 'heartbeat') && message.commit >= index,
  );
  driver.expectOk(
    driver.set(oldLeader, '/a', 'new'),
    'a change that a follower does not know to be committed',
  );
  driver.waitUntil(() => newLeader.durable.last >= index, 'the follower has it');
  driver.world.kill(oldLeader);
  driver.elapse(20);
  driver.clearFilters();
  driver.dropMessages((from, _to, message) => from === newLeader.id && isAppend(message));
  driver.elect(newLeader);
  const read = driver.request(newLeader, { op: 'get', key: '/a' });
  driver.elapse(300);
  driver.expect(read.outcome === undefined, 'a read waits for the no-op');
  driver.clearFilters();
  driver.expectOk(read, 'the read');
  driver.recover();
}

/** Creates 8,960 keys below `/big/`. A node needs several turns to remove them. */
function createManyKeys(driver: ScenarioDriver, leader: SimNode): void {
  const lease = driver.grantLease(leader, 3_600);
  const txns = Array.from({ length: 70 }, (_, txn) =>
    driver.transact(
      leader,
      Array.from(
        { length: 128 },
        (__, n): KeyOp => ({ op: 'set', key: `/big/${txn}/${n}`, value: '', lease }),
      ),
    ),
  );
  for (const txn of txns) driver.expectOk(txn, 'a transaction');
}

/** Nine thousand keys go in one step, while somebody watches and somebody reads: the nodes need several turns for it. */
function massRemoval(driver: ScenarioDriver): void {
  const [leader, follower, third] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  createManyKeys(driver, leader);
  const watcher = driver.watch('/', () => [follower]);
  driver.elapse(300);
  const { term } = leader.raft?.state ?? {};
  const removal = driver.write(leader, { op: 'remove', prefix: '/big/' });
  const later = driver.set(leader, '/after', 'x');
  const sizes = new Set<number>();
  let snapshot: RequestHandle | undefined;
  driver.waitUntil(() => {
    for (const { replica } of driver.nodes) sizes.add(replica?.store.size ?? 0);
    driver.request(follower, { op: 'get', key: '/big/0/0', read: 'stale' });
    if (third.raft?.state.isApplying) snapshot ??= driver.request(third, { op: 'snapshot' });
    return removal.outcome !== undefined && snapshot !== undefined;
  }, 'the removal is answered, and takes a follower several turns');
  driver.expect(
    [...sizes].every(size => size === 8_960 || size <= 1),
    'nobody sees a part of it',
  );
  driver.expectOk(later, 'a change behind it');
  driver.waitUntil(() => watcher.isCaughtUp, 'the watcher is told of both');
  driver.expect(leader.raft?.state.term === term, 'the leader still leads');
  // A node begins again with the snapshot that it was asked for while it removed them.
  if (snapshot !== undefined) driver.expectOk(snapshot, 'a snapshot');
  driver.world.kill(third);
  driver.recover();
}

/** A node is busy with the removal of many keys when it has received a newer snapshot. The rest of that work is dropped. */
function snapshotDuringRemoval(driver: ScenarioDriver): void {
  const [leader, node] = [driver.node(1), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  createManyKeys(driver, leader);
  driver.waitForConvergence();
  const appends = driver.holdMessages((_from, to, message) => to === node.id && isAppend(message));
  const heldAcks = driver.holdMessages(from => from === node.id);
  node.disk.stalls = path => path.includes('/snapshots');
  driver.expectOk(driver.write(leader, { op: 'remove', prefix: '/big/' }), 'the removal');
  const removal = lastIndexOf(leader);
  for (const value of ['1', '2', '3']) driver.expectOk(driver.set(leader, '/after', value), 'a change');
  driver.elapse(3_000);
  driver.expectOk(driver.request(leader, { op: 'snapshot' }), 'a snapshot');
  heldAcks.release();
  driver.elapse(1_000); // the node gets all of the snapshot, and its disk is slow to store it
  const { state } = node.raft ?? {};
  for (let count = 1; count <= appends.count() && state?.commitIndex !== removal; count += 1)
    appends.deliverCopies(count);
  driver.waitUntil(() => state?.isApplying === true, 'the node begins with the removal');
  node.disk.syncLatencyUs = 1;
  node.disk.unstall();
  driver.waitUntil(() => (state?.snapshot.index ?? 0) > removal, 'the snapshot is installed');
  driver.recover();
}

/** The memory of nodes is full: as long as too few others could go on, only what removes keys is done. */
function fullMemory(driver: ScenarioDriver): void {
  const [leader, one, two] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  driver.expectOk(driver.set(leader, '/a', 'there'), 'a change');
  one.memory.isFull = true;
  driver.elapse(500);
  driver.expectOk(driver.set(one, '/b', 'there'), 'a change while one of three is full');
  two.memory.isFull = true;
  driver.elapse(500);
  const rejected = [
    driver.set(one, '/c', 'never'),
    driver.transact(leader, [{ op: 'set', key: '/c', value: 'never' }]),
    driver.request(leader, { op: 'grant', ttl: 10 }),
  ];
  for (const handle of rejected) driver.expectRejected(handle, 'NO_SPACE', 'what adds');
  driver.expectOk(driver.request(leader, { op: 'get', key: '/a' }), 'a read');
  driver.expectOk(driver.write(two, { op: 'remove', key: '/a' }), 'a removal');
  // The client library opens a session before its first change, whatever that is.
  const session = driver.openSession(two, 60);
  const removal = { op: 'remove', key: '/b', session, seq: 1 } as const;
  driver.expectOk(driver.request(two, removal), 'a removal under a new session');
  two.memory.isFull = false;
  driver.elapse(500);
  driver.expectOk(driver.set(two, '/c', 'there'), 'a change when there is room again');
  driver.recover();
}

/** One node has less memory than the others: it falls behind and stays, and catches up when it has more. */
function exhaustedMemory(driver: ScenarioDriver): void {
  const [leader, , small] = [driver.node(1), driver.node(2), driver.node(3)];
  driver.start();
  driver.establishLeader(leader);
  driver.expectOk(driver.set(leader, '/a', 'there'), 'a change');
  driver.elapse(500);
  const before = small.replica?.store.rev;
  Object.assign(small.memory, { isFull: true, isExhausted: true });
  for (let count = 0; count < 20; count += 1)
    driver.expectOk(driver.set(leader, '/b', `${count}`), 'a change');
  driver.elapse(3_000);
  driver.expect(small.replica?.store.rev === before, 'the node takes on nothing more');
  driver.expect(small.replica?.core.state.leader === leader.id, 'the node still follows its leader');
  Object.assign(small.memory, { isFull: false, isExhausted: false });
  driver.recover();
}

export const APPLICATION_SCENARIOS: readonly Scenario[] = [
  { name: 'a transaction is applied completely or not at all', size: 3, play: atomicTransaction },
  {
    name: 'a change in a session is applied once, however often it is sent',
    size: 3,
    play: sessionDeduplicatesRetries,
  },
  {
    name: 'a session forgets only the results that its client has received',
    size: 3,
    play: sessionKeepsUnackedReplies,
  },
  { name: 'a session that is in use ends at no node', size: 3, play: sessionInUse },
  {
    name: 'an installed snapshot ends the work on entries that it covers',
    size: 3,
    limits: { entries: 100_000, bytes: 67_108_864, tail: 0, catchUp: 0 },
    segmentBytes: 500,
    play: snapshotDuringRemoval,
  },
  { name: 'a lease ends on time under a new leader', size: 3, play: leaseAcrossLeaders },
  { name: 'a removed user changes nothing after the removal', size: 3, play: removedUser },
  { name: 'a new leader does not use outdated rights', size: 3, play: permissionsAtNewLeader },
  { name: 'a restarted node knows all rights that it knew before', size: 3, play: permissionsAfterRestart },
  { name: 'a watch resumes at another node without a gap', size: 3, play: watchAcrossFailover },
  { name: 'a watch at a follower receives only committed changes', size: 3, play: watchAtFollower },
  { name: 'a read at a new leader waits for its no-op', size: 3, play: readAtNewLeader },
  {
    name: 'with full memory, a cluster refuses new data and still accepts removals',
    size: 3,
    play: fullMemory,
  },
  {
    name: 'a node without free memory accepts no entries, and keeps running',
    size: 3,
    play: exhaustedMemory,
  },
  { name: 'reads and watches see the removal of many keys as one step', size: 3, play: massRemoval },
];
