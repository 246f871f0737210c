import { PASSWORD_HASH } from '../clients/revoked-user-client.ts';
import type { SimNode } from '../world/sim-node.ts';
import { sentBy, snapshotIndexOf } from './entries.ts';
import { type Scenario, type ScenarioDriver, scenarioDeclarer } from './scenario-driver.ts';

/** Starts a cluster that accepts every operation, and returns its leader. */
function startAtLatestLevel(driver: ScenarioDriver): SimNode {
  const [leader] = driver.startWithLeader();
  driver.waitForLevel(leader);
  return leader;
}

export const STORE_SCENARIOS: Scenario[] = [];
const scenario = scenarioDeclarer(STORE_SCENARIOS);

scenario('a batched renewal extends each of its leases', driver => {
  const leader = startAtLatestLevel(driver);
  const leases = [driver.grantLease(leader, 2), driver.grantLease(leader, 3)];
  for (const lease of leases)
    driver.requestOk(leader, { op: 'set', key: `/${lease}`, value: '', lease }, 'a leased key');
  for (let round = 0; round < 5; round += 1) {
    driver.elapse(1_000);
    driver.requestOk(driver.node(2), { op: 'renew', leases: [...leases, 99] }, 'a renewal');
  }
  driver.requestOk(leader, { op: 'list' }, 'a read');
});

/** The log has only the first renewal of each window. */
scenario('a lease that is renewed in memory expires on time', driver => {
  const leader = startAtLatestLevel(driver);
  const lease = driver.grantLease(leader, 4);
  for (let round = 0; round < 17; round += 1) {
    driver.elapse(1_500);
    driver.requestOk(driver.node(2), { op: 'renew', lease }, 'a renewal');
  }
  driver.waitUntil(() => !driver.world.ledger.model.leases.has(lease), 'the lease expires', 5_000);
});

/** An open lease is due to be closed while a renewal is in the log, but not committed. */
scenario('the closing of a lease does not undo a renewal in flight', driver => {
  driver.world.checkDerivedState();
  const leader = startAtLatestLevel(driver);
  const lease = driver.grantLease(leader, 10);
  for (let round = 0; round < 3; round += 1) {
    driver.elapse(1_000);
    driver.requestOk(leader, { op: 'renew', lease }, 'a renewal');
  }
  driver.elapse(1_500);
  const appends = driver.holdMessages(sentBy(leader, 'append'));
  // The unknown lease keeps the leader from serving this renewal in memory.
  const renewal = driver.request(leader, { op: 'renew', leases: [lease, 99] });
  driver.elapse(1_000);
  appends.release();
  driver.expectOk(renewal, 'the renewal');
  driver.elapse(1_000);
});

/** A paused leader is replaced, and its successor closes the lease. A renewal reaches it before any peer does. */
scenario('a deposed leader confirms no renewal', driver => {
  const leader = startAtLatestLevel(driver);
  const lease = driver.grantLease(leader, 3);
  for (let round = 0; round < 3; round += 1) {
    driver.elapse(1_550);
    driver.requestOk(leader, { op: 'renew', lease }, 'a renewal');
  }
  driver.world.pause(leader, 3_600_000);
  driver.isolate(leader);
  driver.establishLeader(driver.node(2));
  driver.elapse(2_000);
  leader.process?.loop.resume();
  const renewal = driver.request(leader, { op: 'renew', lease });
  driver.waitUntil(() => !driver.world.ledger.model.leases.has(lease), 'the lease expires');
  driver.expect(renewal.outcome?.ok !== true, 'the renewal at the old leader fails');
});

/** A key without a lease is validated without the leased ones, so it can take a registry over its limit. */
scenario('a registry that is over maxProperties accepts no further leased key', driver => {
  const leader = startAtLatestLevel(driver);
  const schema = JSON.stringify({ type: 'object', properties: {}, maxProperties: 1 });
  driver.requestOk(leader, { op: 'set-policy', prefix: '/members/', schema }, 'the policy');
  const lease = driver.grantLease(leader, 60);
  driver.requestOk(leader, { op: 'set', key: '/members/a', value: 'x', lease }, 'a leased key');
  driver.requestOk(leader, { op: 'set', key: '/members/b', value: 'x' }, 'a key without a lease');
  const excess = driver.request(leader, { op: 'set', key: '/members/c', value: 'x', lease });
  driver.expectRejected(excess, 'BAD_REQUEST', 'a further leased key');
});

/** A user exhausts a quota while a follower is down. The follower learns the usage only from a snapshot. */
scenario(
  'a follower enforces quotas after it installs a snapshot',
  { segmentBytes: 500, limits: { entries: 100_000, bytes: 67_108_864, tail: 0, catchUp: 0 } },
  driver => {
    const leader = startAtLatestLevel(driver);
    const follower = driver.node(3);
    driver.world.kill(follower);
    for (const request of [
      { op: 'set-user', user: 'root', hash: PASSWORD_HASH, all: true },
      { op: 'set-role', role: 'app', write: ['/'], limits: { keys: 1 } },
      { op: 'set-user', user: 'ann', hash: PASSWORD_HASH, roles: ['app'] },
      { op: 'access', on: true },
    ] as const)
      driver.requestOk(leader, request, request.op);
    const login = leader.replica?.store.access.user('ann')?.login;
    driver.expectOk(
      driver.request(leader, { op: 'set', key: '/a', value: '1' }, login),
      'a key within the quota',
    );
    driver.elapse(3_000);
    driver.requestOk(leader, { op: 'snapshot' }, 'a snapshot');
    driver.world.start(follower);
    driver.waitUntil(() => snapshotIndexOf(follower) > 0, 'the follower installs the snapshot');
    const excess = driver.request(follower, { op: 'set', key: '/b', value: '2' }, login);
    driver.expectRejected(excess, 'LIMIT_REACHED', 'a key beyond the quota');
  },
);

/** The values are small, but the conditions of the writes together exceed one frame. */
scenario('a follower catches up on entries with large conditions', { segmentBytes: 67_108_864 }, driver => {
  const leader = startAtLatestLevel(driver);
  driver.world.kill(driver.node(3));
  const condition = { key: '/config', value: 'x'.repeat(900_000) };
  for (let count = 0; count < 40; count += 1) {
    const write = driver.write(leader, { op: 'set', key: '/a', value: `${count}`, if: [condition] });
    driver.expectRejected(write, 'CONFLICT', 'a write with a large condition');
  }
});
