import type { KeyOp } from '../../src/wire/key-ops.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import { PASSWORD_HASH } from '../clients/revoked-user-client.ts';
import type { SimNode } from '../world/sim-node.ts';
import { hasEntriesAfter, isAppend, lastIndexOf, sentBy, sentTo } from './entries.ts';
import {
  type RequestHandle,
  type Scenario,
  type ScenarioDriver,
  scenarioDeclarer,
} from './scenario-driver.ts';

/** The lease TTL, and how late the lease may expire. */
const LEASE_TTL_SECONDS = 5;
const EXPIRY_SLACK_MS = 2_000;

function hasKey({ replica }: SimNode, key: string): boolean {
  return [...(replica?.store.entries(key) ?? [])].length > 0;
}

/** Creates 8,960 keys below `/big/`. Removing them takes several Ready cycles. */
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

export const APPLICATION_SCENARIOS: Scenario[] = [];
const scenario = scenarioDeclarer(APPLICATION_SCENARIOS);

/** A transaction fails after two of its writes. Neither write takes effect. */
scenario('a transaction is applied completely or not at all', driver => {
  const [leader] = driver.startWithLeader();
  driver.expectOk(driver.set(leader, '/b', 'there'), 'a write');
  const handle = driver.transact(leader, [
    { op: 'set', key: '/a', value: 'half' },
    { op: 'set', key: '/b', value: 'never', if: [{ absent: true }] },
  ]);
  driver.expectRejected(handle, 'CONFLICT', 'a transaction that fails halfway');
  for (const node of driver.nodes) driver.requestOk(node, { op: 'get', key: '/a' }, 'a read');
});

/** A session write is sent three times: to the leader, to a follower, and to the next leader. */
scenario('a write in a session is applied once, however often it is sent', driver => {
  const [leader, other] = driver.startWithLeader();
  const session = driver.openSession(leader, 3_600);
  const request = { op: 'set', key: '/a', value: 'once', session, seq: 1 } as const;
  driver.requestOk(leader, request, 'a write');
  driver.expectOk(driver.set(leader, '/a', 'later'), 'a write by another client');
  driver.requestOk(other, request, 'a retry of the first write');
  driver.establishLeader(other);
  driver.requestOk(other, request, 'a retry at the next leader');
});

/** A client acknowledges some replies. The session evicts those, and retains the reply that was lost. */
scenario('a session evicts only the results that its client has received', driver => {
  const [leader, other] = driver.startWithLeader();
  const session = driver.openSession(leader, 3_600);
  driver.waitForLevel(leader);
  const writeRequest = (seq: number, ackField = {}) =>
    ({ op: 'set', key: '/a', value: `${seq}`, session, seq, ...ackField }) as const;
  driver.requestOk(leader, writeRequest(1), 'a write');
  driver.requestOk(leader, writeRequest(2), 'a write whose reply is lost');
  driver.requestOk(other, writeRequest(3, { answered: 1 }), 'a write that acknowledges the first reply');
  driver.requestOk(other, writeRequest(2), 'a retry of the write whose reply was lost');
  driver.establishLeader(other);
  driver.requestOk(leader, writeRequest(2), 'a retry at the next leader');
  driver.requestOk(other, writeRequest(4, { answered: 3 }), 'a write that acknowledges all replies');
  driver.expectRejected(
    driver.request(leader, writeRequest(2)),
    'SESSION_EXPIRED',
    'a late copy of an acknowledged write',
  );
});

/** Each write renews a session shortly before its TTL runs out. The session must stay alive on every node. */
scenario('a session that is in use expires at no node', driver => {
  const [leader] = driver.startWithLeader();
  const session = driver.openSession(leader, 2);
  for (let seq = 1; seq <= 12; seq += 1) {
    driver.elapse(1_500);
    driver.requestOk(leader, { op: 'set', key: '/a', value: `${seq}`, session, seq }, 'a write');
  }
  driver.elapse(4_000);
  const late = driver.request(leader, { op: 'set', key: '/a', value: 'late', session, seq: 13 });
  driver.expectRejected(late, 'SESSION_EXPIRED', 'a write in an expired session');
});

/** A node receives a newer snapshot in the middle of a mass removal. The rest of the removal is dropped. */
scenario(
  'an installed snapshot cancels the application of entries that it covers',
  { limits: { entries: 100_000, bytes: 67_108_864, tail: 0, catchUp: 0 }, segmentBytes: 500 },
  driver => {
    const [leader, , node] = driver.startWithLeader();
    createManyKeys(driver, leader);
    driver.waitForConvergence();
    const appends = driver.holdMessages(sentTo(node, 'append'));
    const heldAcks = driver.holdMessages(from => from === node.id);
    node.disk.stalls = path => path.includes('/snapshots');
    driver.expectOk(driver.write(leader, { op: 'remove', prefix: '/big/' }), 'the removal');
    const removal = lastIndexOf(leader);
    for (const value of ['1', '2', '3']) driver.expectOk(driver.set(leader, '/after', value), 'a write');
    driver.elapse(3_000);
    driver.requestOk(leader, { op: 'snapshot' }, 'a snapshot');
    heldAcks.release();
    driver.elapse(1_000); // the node receives the whole snapshot, but its disk stalls
    const { state } = node.raft ?? {};
    for (let count = 1; count <= appends.count() && state?.commitIndex !== removal; count += 1)
      appends.deliverCopies(count);
    driver.waitUntil(() => state?.isApplying === true, 'the node starts the removal');
    node.disk.syncLatencyUs = 1;
    node.disk.unstall();
    driver.waitUntil(() => (state?.snapshot.index ?? 0) > removal, 'the snapshot is installed');
  },
);

/** A lease is renewed under one leader, and expires on time under the next leader, whose uptime is much longer. */
scenario('a lease expires on time under a new leader', driver => {
  const [leader, other] = [driver.node(1), driver.node(2)];
  const { world } = driver;
  driver.start();
  driver.elapse(20_000);
  driver.restart(leader);
  driver.establishLeader(leader);
  const lease = driver.grantLease(leader, LEASE_TTL_SECONDS);
  driver.requestOk(leader, { op: 'set', key: '/l', value: 'held', lease }, 'a key of the lease');
  driver.elapse(1_000);
  // With a session, the renewal does not cover later ones, so the new leader depends on cluster time alone.
  const session = driver.openSession(leader, 60);
  driver.requestOk(leader, { op: 'renew', lease, session, seq: 1 }, 'its renewal');
  const renewedAt = world.seconds;
  driver.establishLeader(other);
  driver.waitUntil(
    () => !hasKey(other, '/l'),
    'the lease expires',
    LEASE_TTL_SECONDS * 1_000 + EXPIRY_SLACK_MS,
  );
  driver.expect(world.seconds - renewedAt >= LEASE_TTL_SECONDS, 'the lease does not expire early');
  driver.expect(
    world.seconds - renewedAt <= LEASE_TTL_SECONDS + EXPIRY_SLACK_MS / 1_000,
    'the lease does not expire late',
  );
});

/** All nodes are frozen for longer than a TTL. The followers resume first, and elect one of themselves. */
scenario('a lease outlasts a freeze of all nodes', driver => {
  const [leader, follower, other] = driver.startWithLeader();
  const { world } = driver;
  const frozenMs = 2 * LEASE_TTL_SECONDS * 1_000;
  world.checkLeaseExpiry();
  const lease = driver.grantLease(leader, LEASE_TTL_SECONDS);
  driver.elapse(500);
  world.pause(leader, 2 * frozenMs);
  for (const node of [follower, other]) world.pause(node, frozenMs);
  driver.elapse(frozenMs);
  driver.establishLeader(follower);
  driver.elapse(500);
  driver.requestOk(follower, { op: 'renew', lease }, 'its renewal');
});

/** A user's write is appended after the entry that removes the user, before any node has applied the removal. */
scenario('a removed user changes nothing after the removal', driver => {
  const [leader, follower] = driver.startWithLeader();
  driver.waitForLevel(leader);
  for (const user of ['root', 'leaver'])
    driver.requestOk(leader, { op: 'set-user', user, hash: PASSWORD_HASH, all: true }, 'a user');
  driver.requestOk(leader, { op: 'access', on: true }, 'access control');
  const { login } = leader.replica?.store.access.user('leaver') ?? {};
  const write = (node: SimNode, value: string) => driver.write(node, { op: 'set', key: '/a', value }, login);
  driver.expectOk(write(follower, 'before'), 'a change of the user');
  const heldAcks = driver.holdMessages(sentTo(leader, 'appended'));
  const removal = driver.request(leader, { op: 'remove-user', user: 'leaver' });
  driver.elapse(10);
  const lateWrites = [write(leader, 'late'), write(follower, 'late')];
  driver.elapse(10);
  heldAcks.release();
  driver.expectOk(removal, 'the removal');
  for (const handle of lateWrites) driver.expectRejected(handle, 'UNAUTHENTICATED', 'a later write');
  driver.establishLeader(follower);
  for (const node of driver.nodes)
    driver.expectRejected(write(node, 'later'), 'UNAUTHENTICATED', `a write through ${node.id}`);
});

/**
 * The next leader has entries that create users and enable access control, but has not applied them. It must not
 * authorize requests with its stale permissions.
 */
scenario('a new leader does not use outdated permissions', driver => {
  const [leader, next, other] = driver.startWithLeader();
  driver.waitForLevel(leader);
  driver.waitForConvergence();
  const last = lastIndexOf(leader);
  const heldAcks = driver.holdMessages(sentTo(leader, 'appended'));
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
  const heldNoOpAcks = driver.holdMessages(sentTo(next, 'appended'));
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
  driver.expectOk(writeRequest, 'a write of a user whom the new leader did not know');
});

/** A node gets a request immediately after a restart. It enforces the permissions that it had applied before. */
scenario('a restarted node keeps all permissions that it knew before', driver => {
  const [leader, follower] = driver.startWithLeader();
  driver.waitForLevel(leader);
  driver.expectOk(driver.set(leader, '/secret', 'x'), 'a write');
  for (const user of ['root', 'guest'])
    driver.requestOk(leader, { op: 'set-user', user, hash: PASSWORD_HASH, all: user === 'root' }, 'a user');
  driver.requestOk(leader, { op: 'access', on: true }, 'access control');
  const { login } = leader.replica?.store.access.user('guest') ?? {};
  driver.waitForConvergence();
  driver.elapse(1_000);
  driver.restart(follower);
  const read = driver.request(follower, { op: 'get', key: '/secret', read: 'stale' }, login);
  driver.expectRejected(read, 'DENIED', 'a read');
});

/** A watcher's leader dies, and the watcher resumes at another node several writes later, without a gap. */
scenario('a watch resumes at another node without a gap', driver => {
  const [leader, other] = driver.startWithLeader();
  let watchedNode = leader;
  const watcher = driver.watch('/', () => [watchedNode]);
  for (let count = 1; count <= 3; count += 1) {
    driver.expectOk(driver.set(leader, '/a', `${count}`), 'a write');
    driver.elapse(300);
  }
  driver.waitUntil(() => watcher.isCaughtUp, 'the watcher receives all events');
  driver.world.kill(leader);
  driver.establishLeader(other);
  for (let count = 4; count <= 6; count += 1)
    driver.expectOk(driver.set(other, '/a', `${count}`), 'a write that nobody watches');
  watchedNode = other;
  driver.elapse(1_500);
  driver.expectOk(driver.set(other, '/a', '7'), 'a write that is watched again');
  driver.waitUntil(() => watcher.isCaughtUp, 'the watcher receives the events that it missed');
});

/** A follower has an uncommitted write. Its watchers must not see it. */
scenario('a watch at a follower receives only committed changes', driver => {
  const [leader, follower] = driver.startWithLeader();
  driver.elapse(300);
  const watcher = driver.watch('/', () => [follower]);
  driver.expectOk(driver.set(leader, '/a', 'before'), 'a write');
  driver.waitUntil(() => watcher.isCaughtUp, 'the watcher receives the event');
  const index = lastIndexOf(leader);
  driver.dropMessages((_from, to, message) => to !== follower.id && hasEntriesAfter(message, index));
  driver.dropMessages(sentBy(follower, 'appended'));
  const waiting = driver.set(leader, '/a', 'not committed');
  driver.waitUntil(() => follower.durable.last > index, 'the follower has the write');
  driver.elapse(300);
  driver.expect(waiting.outcome === undefined, 'the write is not acknowledged');
  driver.clearFilters();
  driver.expectOk(waiting, 'the write');
  driver.waitUntil(() => watcher.isCaughtUp, 'the watcher receives the event after the commit');
});

/** A leader acknowledges a write, and dies before any follower learns the commit index. No read returns the older value. */
scenario('a read at a new leader waits for its no-op', driver => {
  const [oldLeader, newLeader] = driver.startWithLeader();
  driver.expectOk(driver.set(oldLeader, '/a', 'old'), 'a write');
  driver.elapse(300);
  const index = lastIndexOf(oldLeader) + 1;
  driver.dropMessages(
    (_from, to, message) =>
      to === newLeader.id && (isAppend(message) || message.type === 'heartbeat') && message.commit >= index,
  );
  driver.expectOk(
    driver.set(oldLeader, '/a', 'new'),
    'a write that a follower does not know to be committed',
  );
  driver.waitUntil(() => newLeader.durable.last >= index, 'the follower has it');
  driver.world.kill(oldLeader);
  driver.elapse(20);
  driver.clearFilters();
  driver.dropMessages(sentBy(newLeader, 'append'));
  driver.elect(newLeader);
  const read = driver.request(newLeader, { op: 'get', key: '/a' });
  driver.elapse(300);
  driver.expect(read.outcome === undefined, 'a read waits for the no-op');
  driver.clearFilters();
  driver.expectOk(read, 'the read');
});

/** While no majority has free memory, only writes that remove keys are accepted. */
scenario('with full memory, a cluster rejects new data and still accepts removals', driver => {
  const [leader, n2, n3] = driver.startWithLeader();
  driver.expectOk(driver.set(leader, '/a', 'there'), 'a write');
  n2.heap.fill(0.7);
  driver.elapse(500);
  driver.expectOk(driver.set(n2, '/b', 'there'), 'a write while one of three is full');
  n3.heap.fill(0.7);
  driver.elapse(500);
  const rejected = [
    driver.set(n2, '/c', 'never'),
    driver.transact(leader, [{ op: 'set', key: '/c', value: 'never' }]),
    driver.request(leader, { op: 'grant', ttl: 10 }),
  ];
  for (const handle of rejected) driver.expectRejected(handle, 'NO_SPACE', 'what adds');
  driver.requestOk(leader, { op: 'get', key: '/a' }, 'a read');
  driver.expectOk(driver.write(n3, { op: 'remove', key: '/a' }), 'a removal');
  // The client library opens a session before its first write, even if that write is a removal.
  const session = driver.openSession(n3, 60);
  const removal = { op: 'remove', key: '/b', session, seq: 1 } as const;
  driver.requestOk(n3, removal, 'a removal under a new session');
  n3.heap.fill(0);
  driver.elapse(500);
  driver.expectOk(driver.set(n3, '/c', 'there'), 'a write when memory is free again');
});

/** A node with less memory than the others falls behind but keeps running, and catches up once it has more memory. */
scenario('a node without free memory accepts no entries, and keeps running', driver => {
  const [leader, , lowMemoryNode] = driver.startWithLeader();
  driver.expectOk(driver.set(leader, '/a', 'there'), 'a write');
  driver.elapse(500);
  const before = lowMemoryNode.replica?.store.rev;
  lowMemoryNode.heap.fill(0.9);
  for (let count = 0; count < 20; count += 1)
    driver.expectOk(driver.set(leader, '/b', `${count}`), 'a write');
  driver.elapse(3_000);
  driver.expect(lowMemoryNode.replica?.store.rev === before, 'the node accepts no more entries');
  driver.expect(lowMemoryNode.replica?.core.state.leader === leader.id, 'the node still follows its leader');
  lowMemoryNode.heap.fill(0);
});

/** Thousands of keys are removed over several Ready cycles. A watcher and a reader must see one atomic step. */
scenario('reads and watches see the removal of many keys as one step', driver => {
  const [leader, follower, third] = driver.startWithLeader();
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
  }, 'the removal is answered, and takes a follower several Ready cycles');
  driver.expect(
    [...sizes].every(size => size === 8_960 || size <= 1),
    'nobody sees a part of it',
  );
  driver.expectOk(later, 'a later write');
  driver.waitUntil(() => watcher.isCaughtUp, 'the watcher receives both');
  driver.expect(leader.raft?.state.term === term, 'the leader still leads');
  // A node restarts from the snapshot that was requested during the removal.
  if (snapshot !== undefined) driver.expectOk(snapshot, 'a snapshot');
  driver.world.kill(third);
});

/** After a long pause, a follower receives only the first heartbeats that it missed, since the leader drops the others. */
scenario('old heartbeats do not add to the time that a lease has left', driver => {
  const [leader, follower] = driver.startWithLeader();
  driver.waitForLevel(leader);
  driver.grantLease(leader, 90);
  driver.elapse(2_000);
  const heartbeats = driver.holdMessages(sentTo(follower, 'heartbeat'));
  driver.elapse(8_300);
  heartbeats.deliverCopies(5);
  const read = driver.request(follower, { op: 'leases' });
  driver.expectOk(read, 'a list of the leases');
  const left = (read.outcome as ReplyOf<'leases'>).leases[0]?.left;
  driver.expect(left === 80, `80 s are left, not ${left}`);
});
