import { MAX_FEATURE_LEVEL } from '../../src/state/command-levels.ts';
import { PASSWORD_HASH } from '../revoked-user-client.ts';
import type { Scenario, ScenarioDriver } from '../scenario-driver.ts';
import type { SimNode } from '../sim-node.ts';

/** Starts a cluster that accepts every operation, and returns its leader. */
function startAtLatestLevel(director: ScenarioDriver): SimNode {
  const leader = director.node(1);
  director.start();
  director.establishLeader(leader);
  director.waitUntil(
    () => leader.replica?.store.level === MAX_FEATURE_LEVEL,
    'the cluster reaches the latest feature level',
  );
  return leader;
}

function batchedRenewal(director: ScenarioDriver): void {
  const leader = startAtLatestLevel(director);
  const leases = [director.grantLease(leader, 2), director.grantLease(leader, 3)];
  for (const lease of leases)
    director.expectOk(
      director.request(leader, { op: 'set', key: `/${lease}`, value: '', lease }),
      'a leased key',
    );
  for (let round = 0; round < 5; round += 1) {
    director.elapse(1_000);
    director.expectOk(
      director.request(director.node(2), { op: 'renew', leases: [...leases, 99] }),
      'a renewal',
    );
  }
  director.expectOk(director.request(leader, { op: 'list' }), 'a read');
  director.recover();
}

/** A user fills a quota while a follower is down. The follower learns of it only from a snapshot. */
function quotaInSnapshot(director: ScenarioDriver): void {
  const leader = startAtLatestLevel(director);
  const follower = director.node(3);
  director.world.kill(follower);
  for (const request of [
    { op: 'set-user', user: 'root', hash: PASSWORD_HASH, all: true },
    { op: 'set-role', role: 'app', write: ['/'], limits: { keys: 1 } },
    { op: 'set-user', user: 'ann', hash: PASSWORD_HASH, roles: ['app'] },
    { op: 'access', on: true },
  ] as const)
    director.expectOk(director.request(leader, request), request.op);
  const login = leader.replica?.store.access.user('ann')?.login;
  director.expectOk(
    director.request(leader, { op: 'set', key: '/a', value: '1' }, login),
    'a key within the quota',
  );
  director.elapse(3_000);
  director.expectOk(director.request(leader, { op: 'snapshot' }), 'a snapshot');
  director.world.start(follower);
  director.waitUntil(
    () => (follower.raft?.state.snapshot.index ?? 0) > 0,
    'the follower installs the snapshot',
  );
  const excess = director.request(follower, { op: 'set', key: '/b', value: '2' }, login);
  director.expectRejected(excess, 'LIMIT_REACHED', 'a key beyond the quota');
  director.recover();
}

/** The writes are small, but their conditions exceed a frame together. */
function largeConditions(director: ScenarioDriver): void {
  const leader = startAtLatestLevel(director);
  director.world.kill(director.node(3));
  const condition = { key: '/config', value: 'x'.repeat(900_000) };
  for (let count = 0; count < 12; count += 1) {
    const write = director.write(leader, { op: 'set', key: '/a', value: `${count}`, if: [condition] });
    director.expectRejected(write, 'CONFLICT', 'a write with a large condition');
  }
  director.recover();
}

export const STORE_SCENARIOS: readonly Scenario[] = [
  { name: 'a batched renewal extends each of its leases', size: 3, play: batchedRenewal },
  {
    name: 'a follower enforces quotas after it installs a snapshot',
    size: 3,
    segmentBytes: 500,
    limits: { entries: 100_000, bytes: 67_108_864, tail: 0, catchUp: 0 },
    play: quotaInSnapshot,
  },
  {
    name: 'a follower catches up on entries with large conditions',
    size: 3,
    segmentBytes: 67_108_864,
    play: largeConditions,
  },
];
