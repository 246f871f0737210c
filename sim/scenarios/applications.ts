import { LEVEL } from '../../src/state/command-levels.ts';
import type { KeyOp } from '../../src/wire/key-ops.ts';
import type { Asked, Director, Scenario } from '../director.ts';
import { HASH } from '../leaving-user.ts';
import type { SimNode } from '../sim-node.ts';
import { goesBeyond, isAppend, lastOf } from './entries.ts';

/** Seconds that a lease lives here, and milliseconds that it may outlive them. */
const TTL = 5;
const SLACK = 2_000;

/** Two changes and a failure in the midst of a transaction: none of it has happened. */
function wholeTransactions(director: Director): void {
  const leader = director.node(1);
  director.start();
  director.establish(leader);
  director.done(director.set(leader, '/b', 'there'), 'a change');
  const asked = director.transact(leader, [
    { op: 'set', key: '/a', value: 'half' },
    { op: 'set', key: '/b', value: 'never', if: [{ absent: true }] },
  ]);
  director.refused(asked, 'CONFLICT', 'a transaction that fails in its midst');
  for (const node of director.nodes) director.done(director.ask(node, { op: 'get', key: '/a' }), 'a read');
  director.recover();
}

/** A change under a session comes three times: its answer was lost, then its leader. */
function onceUnderSession(director: Director): void {
  const [leader, other] = [director.node(1), director.node(2)];
  director.start();
  director.establish(leader);
  const session = director.open(leader, 3_600);
  const request = { op: 'set', key: '/a', value: 'once', session, seq: 1 } as const;
  director.done(director.ask(leader, request), 'a change');
  director.done(director.set(leader, '/a', 'later'), 'a change of another');
  director.done(director.ask(other, request), 'the first one again');
  director.establish(other);
  director.done(director.ask(other, request), 'and again at the next leader');
  director.recover();
}

/** A client says which answers it has. The session forgets those, and still has the one that got lost. */
function unansweredUnderSession(director: Director): void {
  const [leader, other] = [director.node(1), director.node(2)];
  director.start();
  director.establish(leader);
  const session = director.open(leader, 3_600);
  director.until(
    () => leader.replica?.store.level === LEVEL,
    'the cluster reaches the level that this needs',
  );
  const change = (seq: number, answered = {}) =>
    ({ op: 'set', key: '/a', value: `${seq}`, session, seq, ...answered }) as const;
  director.done(director.ask(leader, change(1)), 'a change');
  director.done(director.ask(leader, change(2)), 'a change whose answer is lost');
  director.done(director.ask(other, change(3, { answered: 1 })), 'a change with the first answer');
  director.done(director.ask(other, change(2)), 'the change without an answer again');
  director.establish(other);
  director.done(director.ask(leader, change(2)), 'and again under the next leader');
  director.done(director.ask(other, change(4, { answered: 3 })), 'a change with all answers');
  director.refused(director.ask(leader, change(2)), 'SESSION_EXPIRED', 'a late copy of an answered change');
  director.recover();
}

/** A session is used again and again before it is due, and not looked at as often: it lives on, at all nodes. */
function sessionInUse(director: Director): void {
  const leader = director.node(1);
  director.start();
  director.establish(leader);
  const session = director.open(leader, 2);
  for (let seq = 1; seq <= 12; seq += 1) {
    director.elapse(1_500);
    director.done(director.ask(leader, { op: 'set', key: '/a', value: `${seq}`, session, seq }), 'a change');
  }
  director.elapse(4_000);
  const late = director.ask(leader, { op: 'set', key: '/a', value: 'late', session, seq: 13 });
  director.refused(late, 'SESSION_EXPIRED', 'a change under a session that nobody used for long');
  director.recover();
}

/** A lease is renewed at a leader, and goes on at the next, whose process has run for much longer. */
function leaseAcrossLeaders(director: Director): void {
  const [leader, other] = [director.node(1), director.node(2)];
  const { world } = director;
  director.start();
  director.elapse(20_000);
  world.kill(leader);
  world.start(leader);
  director.establish(leader);
  const lease = director.grant(leader, TTL);
  director.done(director.ask(leader, { op: 'set', key: '/l', value: 'held', lease }), 'a key of the lease');
  director.elapse(1_000);
  director.done(director.ask(leader, { op: 'renew', lease }), 'its renewal');
  const renewed = world.seconds;
  director.establish(other);
  director.until(() => !hasKey(other, '/l'), 'the lease ends', TTL * 1_000 + SLACK);
  director.expect(world.seconds - renewed >= TTL, 'no earlier than it may');
  director.expect(world.seconds - renewed <= TTL + SLACK / 1_000, 'and no later than it must');
  director.recover();
}

/** A user is removed, and a change of theirs comes into the log behind the removal, before anybody has applied that. */
function removedUser(director: Director): void {
  const [leader, follower] = [director.node(1), director.node(2)];
  director.start();
  director.establish(leader);
  director.until(() => leader.replica?.store.level === LEVEL, 'every member knows users');
  for (const user of ['root', 'leaver'])
    director.done(director.ask(leader, { op: 'set-user', user, hash: HASH, all: true }), 'a user');
  director.done(director.ask(leader, { op: 'access', on: true }), 'access control');
  const { login } = leader.replica?.store.access.user('leaver') ?? {};
  const write = (node: SimNode, value: string) =>
    director.change(node, { op: 'set', key: '/a', value }, login);
  director.done(write(follower, 'before'), 'a change of the user');
  const answers = director.hold((_from, to, message) => to === leader.id && message.type === 'appended');
  const removal = director.ask(leader, { op: 'remove-user', user: 'leaver' });
  director.elapse(10);
  const late = [write(leader, 'late'), write(follower, 'late')];
  director.elapse(10);
  answers.release();
  director.done(removal, 'the removal');
  for (const asked of late) director.refused(asked, 'UNAUTHENTICATED', 'a change behind it');
  director.establish(follower);
  for (const node of director.nodes)
    director.refused(write(node, 'later'), 'UNAUTHENTICATED', `a change through ${node.id}`);
  director.recover();
}

/**
 * Users are made and access control is turned on, and the next leader has that in its log, but has not applied it. What it
 * is asked then must not be judged by its old rights.
 */
function rightsAtNewLeader(director: Director): void {
  const [leader, next, other] = [director.node(1), director.node(2), director.node(3)];
  director.start();
  director.establish(leader);
  director.until(() => leader.replica?.store.level === LEVEL, 'every member knows users');
  director.level();
  const last = lastOf(leader);
  const answers = director.hold((_from, to, message) => to === leader.id && message.type === 'appended');
  const changes = [
    director.ask(leader, { op: 'set-user', user: 'root', hash: HASH, all: true }),
    director.ask(leader, { op: 'set-user', user: 'guest', hash: HASH }),
    director.ask(leader, { op: 'access', on: true }),
  ];
  director.until(() => lastOf(next) === last + changes.length, 'the next leader has them');
  director.lose((from, to) => from === leader.id && to === next.id);
  answers.release();
  for (const change of changes) director.done(change, 'a user, or access control');
  const logins = ['root', 'guest'].map(user => leader.replica?.store.access.user(user)?.login);
  const late = director.hold((_from, to, message) => to === next.id && message.type === 'appended');
  director.elect(next);
  director.expect(
    next.replica?.store.access.isOn === false,
    'the new leader does not know of access control',
  );
  const [root, guest] = logins;
  const transfer = director.ask(next, { op: 'transfer-leader', to: other.id }, guest);
  const learner = { id: 'n9', address: 'n9:1' };
  const addition = director.ask(next, { op: 'add-learner', node: learner }, guest);
  const change = director.change(next, { op: 'set', key: '/a', value: 'mine' }, root);
  director.elapse(10);
  late.release();
  director.refused(transfer, 'DENIED', 'a transfer of leadership');
  director.refused(addition, 'CHANGE_IN_PROGRESS', 'a new member');
  director.done(change, 'a change of a user whom the new leader did not know');
  director.recover();
}

/** A node is started again, and asked before anything else happens there. It knows the rights that it knew before. */
function rightsAfterRestart(director: Director): void {
  const [leader, follower] = [director.node(1), director.node(2)];
  director.start();
  director.establish(leader);
  director.until(() => leader.replica?.store.level === LEVEL, 'every member knows users');
  director.done(director.set(leader, '/secret', 'x'), 'a change');
  for (const user of ['root', 'guest'])
    director.done(director.ask(leader, { op: 'set-user', user, hash: HASH, all: user === 'root' }), 'a user');
  director.done(director.ask(leader, { op: 'access', on: true }), 'access control');
  const { login } = leader.replica?.store.access.user('guest') ?? {};
  director.level();
  director.elapse(1_000);
  director.world.kill(follower);
  director.world.start(follower);
  const read = director.ask(follower, { op: 'get', key: '/secret', read: 'stale' }, login);
  director.refused(read, 'DENIED', 'a read');
  director.recover();
}

function hasKey({ replica }: SimNode, key: string): boolean {
  return [...(replica?.store.entries(key) ?? [])].length > 0;
}

/** Somebody watches at a leader that dies, and goes on at another when much has happened: nothing is left out. */
function watchAcrossFailover(director: Director): void {
  const [leader, other] = [director.node(1), director.node(2)];
  director.start();
  director.establish(leader);
  let at = leader;
  const watcher = director.watch('/', () => [at]);
  for (let count = 1; count <= 3; count += 1) {
    director.done(director.set(leader, '/a', `${count}`), 'a change');
    director.elapse(300);
  }
  director.until(() => watcher.isLevel, 'the watcher is told of all');
  director.world.kill(leader);
  director.establish(other);
  for (let count = 4; count <= 6; count += 1)
    director.done(director.set(other, '/a', `${count}`), 'a change that nobody watches');
  at = other;
  director.elapse(1_500);
  director.done(director.set(other, '/a', '7'), 'a change that is watched again');
  director.until(() => watcher.isLevel, 'the watcher is told of all that it missed');
  director.recover();
}

/** A follower has a change that nobody has committed: whoever watches there is not told. */
function watchAtFollower(director: Director): void {
  const [leader, follower] = [director.node(1), director.node(2)];
  director.start();
  director.establish(leader);
  director.elapse(300);
  const watcher = director.watch('/', () => [follower]);
  director.done(director.set(leader, '/a', 'before'), 'a change');
  director.until(() => watcher.isLevel, 'the watcher is told of it');
  const index = lastOf(leader);
  director.lose((_from, to, message) => to !== follower.id && goesBeyond(message, index));
  director.lose((from, _to, message) => from === follower.id && message.type === 'appended');
  const waiting = director.set(leader, '/a', 'not committed');
  director.until(() => follower.durable.last > index, 'the follower has the change');
  director.elapse(300);
  director.expect(waiting.outcome === undefined, 'nobody is told that it is done');
  director.loseNothing();
  director.done(waiting, 'the change');
  director.until(() => watcher.isLevel, 'the watcher is told of it now');
  director.recover();
}

/** A leader answers for a change, and dies before another hears that it is committed: nobody reads what was before. */
function readAtNewLeader(director: Director): void {
  const [old, fresh] = [director.node(1), director.node(2)];
  director.start();
  director.establish(old);
  director.done(director.set(old, '/a', 'old'), 'a change');
  director.elapse(300);
  const index = lastOf(old) + 1;
  director.lose(
    (_from, to, message) =>
      to === fresh.id && (isAppend(message) || message.type === 'heartbeat') && message.commit >= index,
  );
  director.done(director.set(old, '/a', 'new'), 'a change that a follower does not know to be committed');
  director.until(() => fresh.durable.last >= index, 'the follower has it');
  director.world.kill(old);
  director.elapse(20);
  director.loseNothing();
  director.lose((from, _to, message) => from === fresh.id && isAppend(message));
  director.elect(fresh);
  const read = director.ask(fresh, { op: 'get', key: '/a' });
  director.elapse(300);
  director.expect(read.outcome === undefined, 'a read waits for the no-op');
  director.loseNothing();
  director.done(read, 'the read');
  director.recover();
}

/** Creates 8,960 keys below `/big/`. A node needs several turns to remove them. */
function createMany(director: Director, leader: SimNode): void {
  const lease = director.grant(leader, 3_600);
  const txns = Array.from({ length: 70 }, (_, txn) =>
    director.transact(
      leader,
      Array.from(
        { length: 128 },
        (__, n): KeyOp => ({ op: 'set', key: `/big/${txn}/${n}`, value: '', lease }),
      ),
    ),
  );
  for (const txn of txns) director.done(txn, 'a transaction');
}

/** Nine thousand keys go in one step, while somebody watches and somebody reads: the nodes need several turns for it. */
function massRemoval(director: Director): void {
  const [leader, follower, third] = [director.node(1), director.node(2), director.node(3)];
  director.start();
  director.establish(leader);
  createMany(director, leader);
  const watcher = director.watch('/', () => [follower]);
  director.elapse(300);
  const { term } = leader.raft?.state ?? {};
  const removal = director.change(leader, { op: 'remove', prefix: '/big/' });
  const later = director.set(leader, '/after', 'x');
  const sizes = new Set<number>();
  let snapshot: Asked | undefined;
  director.until(() => {
    for (const { replica } of director.nodes) sizes.add(replica?.store.size ?? 0);
    director.ask(follower, { op: 'get', key: '/big/0/0', read: 'stale' });
    if (third.raft?.state.isApplying) snapshot ??= director.ask(third, { op: 'snapshot' });
    return removal.outcome !== undefined && snapshot !== undefined;
  }, 'the removal is answered, and takes a follower several turns');
  director.expect(
    [...sizes].every(size => size === 8_960 || size <= 1),
    'nobody sees a part of it',
  );
  director.done(later, 'a change behind it');
  director.until(() => watcher.isLevel, 'the watcher is told of both');
  director.expect(leader.raft?.state.term === term, 'the leader still leads');
  // A node begins again with the snapshot that it was asked for while it removed them.
  if (snapshot !== undefined) director.done(snapshot, 'a snapshot');
  director.world.kill(third);
  director.recover();
}

/** A node is busy with the removal of many keys when it has received a newer snapshot. The rest of that work is dropped. */
function snapshotDuringRemoval(director: Director): void {
  const [leader, node] = [director.node(1), director.node(3)];
  director.start();
  director.establish(leader);
  createMany(director, leader);
  director.level();
  const appends = director.hold((_from, to, message) => to === node.id && isAppend(message));
  const answers = director.hold(from => from === node.id);
  node.disk.stalls = path => path.includes('/snapshots');
  director.done(director.change(leader, { op: 'remove', prefix: '/big/' }), 'the removal');
  const removal = lastOf(leader);
  for (const value of ['1', '2', '3']) director.done(director.set(leader, '/after', value), 'a change');
  director.elapse(3_000);
  director.done(director.ask(leader, { op: 'snapshot' }), 'a snapshot');
  answers.release();
  director.elapse(1_000); // the node gets all of the snapshot, and its disk is slow to store it
  const { state } = node.raft ?? {};
  for (let count = 1; count <= appends.count() && state?.commit !== removal; count += 1)
    appends.repeat(count);
  director.until(() => state?.isApplying === true, 'the node begins with the removal');
  node.disk.latency = 1;
  node.disk.unstall();
  director.until(() => (state?.snapshot.index ?? 0) > removal, 'the snapshot is installed');
  director.recover();
}

/** The memory of nodes is full: as long as too few others could go on, only what removes keys is done. */
function fullMemory(director: Director): void {
  const [leader, one, two] = [director.node(1), director.node(2), director.node(3)];
  director.start();
  director.establish(leader);
  director.done(director.set(leader, '/a', 'there'), 'a change');
  one.memory.isFull = true;
  director.elapse(500);
  director.done(director.set(one, '/b', 'there'), 'a change while one of three is full');
  two.memory.isFull = true;
  director.elapse(500);
  const refused = [
    director.set(one, '/c', 'never'),
    director.transact(leader, [{ op: 'set', key: '/c', value: 'never' }]),
    director.ask(leader, { op: 'grant', ttl: 10 }),
  ];
  for (const asked of refused) director.refused(asked, 'NO_SPACE', 'what adds');
  director.done(director.ask(leader, { op: 'get', key: '/a' }), 'a read');
  director.done(director.change(two, { op: 'remove', key: '/a' }), 'a removal');
  // The client library opens a session before its first change, whatever that is.
  const session = director.open(two, 60);
  const removal = { op: 'remove', key: '/b', session, seq: 1 } as const;
  director.done(director.ask(two, removal), 'a removal under a new session');
  two.memory.isFull = false;
  director.elapse(500);
  director.done(director.set(two, '/c', 'there'), 'a change when there is room again');
  director.recover();
}

/** One node has less memory than the others: it falls behind and stays, and catches up when it has more. */
function usedUpMemory(director: Director): void {
  const [leader, , small] = [director.node(1), director.node(2), director.node(3)];
  director.start();
  director.establish(leader);
  director.done(director.set(leader, '/a', 'there'), 'a change');
  director.elapse(500);
  const before = small.replica?.store.rev;
  Object.assign(small.memory, { isFull: true, isUsedUp: true });
  for (let count = 0; count < 20; count += 1)
    director.done(director.set(leader, '/b', `${count}`), 'a change');
  director.elapse(3_000);
  director.expect(small.replica?.store.rev === before, 'the node takes on nothing more');
  director.expect(small.replica?.core.state.leader === leader.id, 'the node still follows its leader');
  Object.assign(small.memory, { isFull: false, isUsedUp: false });
  director.recover();
}

export const APPLICATION_SCENARIOS: readonly Scenario[] = [
  { name: 'a transaction is applied completely or not at all', size: 3, play: wholeTransactions },
  {
    name: 'a change in a session is applied once, however often it is sent',
    size: 3,
    play: onceUnderSession,
  },
  {
    name: 'a session forgets only the results that its client has received',
    size: 3,
    play: unansweredUnderSession,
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
  { name: 'a new leader does not use outdated rights', size: 3, play: rightsAtNewLeader },
  { name: 'a restarted node knows all rights that it knew before', size: 3, play: rightsAfterRestart },
  { name: 'a watch resumes at another node without a gap', size: 3, play: watchAcrossFailover },
  { name: 'a watch at a follower receives only committed changes', size: 3, play: watchAtFollower },
  { name: 'a read at a new leader waits for its no-op', size: 3, play: readAtNewLeader },
  {
    name: 'with full memory, a cluster refuses new data and still accepts removals',
    size: 3,
    play: fullMemory,
  },
  { name: 'a node without free memory accepts no entries, and keeps running', size: 3, play: usedUpMemory },
  { name: 'reads and watches see the removal of many keys as one step', size: 3, play: massRemoval },
];
