import { expect } from 'chai';
import { ClusterTime } from '../../../../server/replica/leases/cluster-time.ts';
import { MAX_FEATURE_LEVEL } from '../../../../server/state/command-levels.ts';
import { Store, TIMESTAMP_RESOLUTION_MS } from '../../../../server/state/store.ts';
import type { State } from '../../../../src/raft/state.ts';
import { FakeNode } from '../fake-node.ts';

const NOON = Date.UTC(2026, 11, 22, 12);
const VOTE = { type: 'vote', term: 9, pre: false, granted: true } as const;

/** A node with a manual clock that has applied its whole log. */
class TestLeaderClock {
  clock = 0;
  readonly state = {
    role: 'follower',
    term: 1,
    termStartIndex: 1,
    lastApplied: 1,
    hasQuorum: true,
    log: { termAt: () => 1 },
  };
  readonly time: ClusterTime;

  constructor(store = new Store()) {
    const state = this.state as unknown as State;
    const clock = { now: () => this.clock, date: () => NOON + this.clock } as never;
    this.time = new ClusterTime({ store, state, clock });
  }

  lead(): void {
    this.state.role = 'leader';
    this.state.term += 1;
  }

  /** Does what the replica does periodically, and returns the time that is due to be logged. */
  sweep(): number | undefined {
    this.time.tick();
    return this.time.dueTime();
  }

  receiveVote(timeTerm: number, time: number): void {
    this.time.onVote({ ...VOTE, timeTerm, time });
  }
}

describe('cluster time', () => {
  it('a follower’s fast clock does not advance cluster time when that follower becomes leader', () => {
    const follower = new TestLeaderClock();
    for (let second = 1; second <= 1_000; second += 1) {
      follower.clock = second * 1_010;
      follower.time.onTimeApplied(1, second * 1_000);
    }
    follower.lead();
    expect(follower.time.now()).to.equal(1_000_000);
    follower.clock += 500;
    expect(follower.time.now()).to.equal(1_000_500);
  });

  it('a follower knows the time for an election timeout after each heartbeat', () => {
    const node = new FakeNode();
    node.state.role = 'follower';
    const time = new ClusterTime(node.context, { tick: 100, heartbeatTicks: 20, electionTicks: 41 });
    expect(time.isCurrent).to.equal(false);
    time.onHeartbeat(node.state.term, 0);
    node.clock.time += 4_000;
    expect(time.isCurrent).to.equal(true);
    node.clock.time += 200;
    expect(time.isCurrent).to.equal(false);
  });

  it('a leader that steps down right after an outage does not add the outage to its last heartbeats', () => {
    const node = new FakeNode();
    node.apply({ op: 'grant', ttl: 50, at: 0 });
    const leader = new TestLeaderClock(node.store);
    leader.clock = 2_000;
    leader.lead();
    expect(leader.time.heartbeatTime).to.equal(500);
    leader.state.role = 'follower';
    expect(leader.time.heartbeatTime).to.equal(undefined);
  });

  it('a new leader continues cluster time from half a second after the previous leader’s last message', () => {
    const follower = new TestLeaderClock();
    follower.clock = 5_000;
    follower.time.onTimeApplied(1, 90_000);
    follower.clock = 8_000;
    expect(follower.time.now(), 'as a follower').to.equal(93_000);
    follower.lead();
    expect(follower.time.now()).to.equal(90_500);
  });

  it('heartbeats without a time keep the time of a follower running', () => {
    const follower = new TestLeaderClock();
    for (; follower.clock < 5_000; follower.clock += 100) follower.time.onHeartbeat(1, undefined);
    follower.lead();
    expect(follower.time.now()).to.equal(5_000);
  });

  it('a candidate catches up with the latest timestamp of its voters', () => {
    const [candidate, voter] = [new TestLeaderClock(), new TestLeaderClock()];
    candidate.time.onHeartbeat(1, 1_000);
    voter.time.onHeartbeat(1, 9_000);
    candidate.time.onVote(voter.time.annotateVote(VOTE));
    candidate.receiveVote(1, 4_000);
    candidate.lead();
    expect(candidate.time.now()).to.equal(9_000);
  });

  it('a vote does not advance the time of a node that already leads', () => {
    const leader = new TestLeaderClock();
    leader.lead();
    leader.receiveVote(1, 9_000);
    expect(leader.time.now()).to.equal(0);
  });

  it('a vote does not bring back the time of a leader whose successor is in the snapshot', () => {
    const candidate = new TestLeaderClock();
    candidate.state.log.termAt = () => 2;
    candidate.receiveVote(1, 9_000);
    expect(candidate.time.now()).to.equal(0);
  });

  it('the time of a leader stands still while it has no quorum', () => {
    const leader = new TestLeaderClock();
    leader.lead();
    leader.state.hasQuorum = false;
    for (; leader.clock < 5_000; leader.clock += 100) leader.sweep();
    leader.state.hasQuorum = true;
    leader.sweep();
    expect(leader.time.now()).to.equal(500);
  });

  it('a follower counts from the leader’s latest timestamp, whether a heartbeat or an entry has it', () => {
    const { time } = new TestLeaderClock();
    time.onHeartbeat(1, 5_000);
    time.onTimeApplied(1, 2_000);
    expect(time.now(), 'after an entry that is applied late').to.equal(5_000);
    time.onHeartbeat(1, 4_000);
    expect(time.now(), 'after a delayed heartbeat').to.equal(5_000);
    time.reset();
    expect(time.now(), 'after an older snapshot').to.equal(5_000);
    time.onTimeApplied(2, 3_000);
    expect(time.now(), 'after an entry of the next leader').to.equal(3_000);
    time.onHeartbeat(3, 3_500);
    time.onTimeApplied(2, 3_100);
    expect(time.now(), 'after an entry of an earlier leader').to.equal(3_500);
  });

  it('the time of a leader never goes back, even if it is read before the pause is noticed', () => {
    const leader = new TestLeaderClock();
    leader.lead();
    leader.sweep();
    leader.clock = 5_000;
    const before = leader.time.now();
    leader.sweep();
    expect([before, leader.time.now()]).to.deep.equal([500, 500]);
  });

  it('a leader writes the time to the log only while the history has revisions that can expire', () => {
    const store = new Store(undefined, { revisions: 10, characters: 1_000, time: 60_000 });
    const leader = new TestLeaderClock(store);
    leader.lead();
    const timeEntries = () => {
      const times: number[] = [];
      for (const end = leader.clock + 5_000; leader.clock < end; leader.clock += 100) {
        const dueTime = leader.sweep();
        if (dueTime === undefined) continue;
        times.push(dueTime);
        leader.time.onTimeEntryProposed();
        store.advanceTime(dueTime);
      }
      return times.length;
    };
    expect(timeEntries()).to.equal(0);
    store.put('/a', '1');
    store.commit();
    expect(timeEntries()).to.equal(1);
    expect(timeEntries()).to.equal(0);
  });

  it('only a time entry can leave an expiry backlog, not a write that advances cluster time past a lease’s TTL', () => {
    const store = new Store();
    store.leases.grant(1, 0);
    const leader = new TestLeaderClock(store);
    leader.lead();
    store.advanceTime(5_000);
    leader.time.onTimeApplied(2, 5_000);
    expect(leader.time.hasExpiryBacklog, 'after a change').to.equal(false);
    leader.time.onTimeApplied(2, 5_000, true);
    expect(leader.time.hasExpiryBacklog, 'after an entry that has left this lease').to.equal(true);
  });

  it('a lease’s TTL does not run down while its leader is paused', () => {
    const store = new Store();
    store.leases.grant(10, 0);
    const leader = new TestLeaderClock(store);
    leader.lead();
    const run = (until: number) => {
      for (; leader.clock < until; leader.clock += 100) store.advanceTime(leader.sweep() ?? 0);
    };
    run(9_000);
    leader.clock += 60_000;
    run(69_400);
    expect(store.time, 'before 10 s without the pause').to.be.within(9_000, 9_999);
    run(71_000);
    expect(store.time).to.be.at.least(10_000);
  });

  it('the wall-clock time of a write stays correct after a short pause of the leader', () => {
    const store = new Store();
    store.raiseFeatureLevel(MAX_FEATURE_LEVEL);
    const leader = new TestLeaderClock(store);
    leader.lead();
    for (const pause of [100, 550, 700, 740, 2_000]) {
      for (let heartbeats = 0; heartbeats < 10; heartbeats += 1, leader.clock += 100) leader.sweep();
      leader.clock += pause;
      leader.sweep();
      const now = leader.time.now();
      store.epoch = leader.time.timeOfDay(now)?.epoch ?? store.epoch;
      const error = (store.epoch ?? 0) + now - (NOON + leader.clock);
      expect(Math.abs(error), `after ${pause} ms`).to.be.at.most(50);
    }
  });

  it('a lease expires even if the leader is constantly slow', () => {
    const store = new Store();
    store.leases.grant(10, 0);
    const leader = new TestLeaderClock(store);
    leader.lead();
    for (; leader.clock < 30_000; leader.clock += 700) store.advanceTime(leader.sweep() ?? 0);
    expect(store.time).to.be.at.least(10_000);
  });

  it('applying an old time entry does not set the clock of the leader back', () => {
    const leader = new TestLeaderClock();
    leader.time.onTimeApplied(1, 1_000);
    leader.lead();
    expect(leader.time.now()).to.equal(1_000);
    leader.clock = 400;
    leader.time.onTimeApplied(2, 1_000);
    expect(leader.time.now()).to.equal(1_400);
  });
});

describe('the times that a leader logs', () => {
  it('a write gets a timestamp once the last one is too old, and an epoch once that has drifted by over 25 ms', () => {
    const node = new FakeNode();
    const time = new ClusterTime(node.context);
    const stampAt = (clusterTime: number, drift = 0) => {
      node.clock.time = clusterTime + drift;
      const timeOfDay = time.timeOfDay(clusterTime);
      if (timeOfDay !== undefined) time.onLogged(timeOfDay);
      return timeOfDay;
    };
    const next = 500 + TIMESTAMP_RESOLUTION_MS;
    expect(stampAt(500)).to.deep.equal({ at: 500, epoch: 1_000_000 });
    expect([stampAt(next - 1, 25), stampAt(next), stampAt(next)]).to.deep.equal([
      undefined,
      { at: next },
      undefined,
    ]);
    expect(stampAt(next, 26)).to.deep.equal({ at: next, epoch: 1_000_026 });
    node.store.epoch = 1_000_000;
    node.lead();
    expect(stampAt(next), 'in a new term').to.deep.equal({ at: next });
  });

  for (const [what, command, times] of [
    [
      'every second while a lease expires soon, and when it does',
      { op: 'grant', ttl: 2, at: 500 },
      [1_500, 2_500],
    ],
    [
      'every 15 seconds until a lease has 20 seconds left',
      { op: 'grant', ttl: 60, at: 500 },
      [15_500, 30_500, ...Array.from({ length: 20 }, (_, second) => 40_800 + second * 1_000)],
    ],
    ['every 30 seconds while only sessions exist', { op: 'session', ttl: 40, at: 500 }, [30_500]],
  ] as const)
    it(`the time is logged ${what}`, () => {
      const node = new FakeNode();
      const time = new ClusterTime(node.context);
      node.apply(command);
      time.onTimeApplied(node.state.term, command.at);
      const expiry = node.store.leases.nextExpiry ?? node.store.sessions.nextExpiry ?? 0;
      const logged: number[] = [];
      for (; node.clock.time < 80_000; node.clock.time += 50) {
        time.tick();
        const at = time.dueTime();
        if (at === undefined) continue;
        logged.push(at);
        node.apply({ op: 'time', at });
      }
      expect(logged).to.deep.equal([...times, expiry]);
    });

  it('after a start or a new connection, the time is logged within a second', () => {
    const node = new FakeNode();
    node.apply({ op: 'grant', ttl: 60, at: 0 });
    const time = new ClusterTime(node.context);
    const logged: number[] = [];
    for (; node.clock.time < 10_000; node.clock.time += 100) {
      if (node.clock.time === 4_000) node.follow(null);
      if (node.clock.time === 5_000) time.onPeerConnected();
      if (node.clock.time === 6_000) node.lead();
      if (node.state.role !== 'leader') time.onHeartbeat(node.state.term, undefined);
      time.tick();
      const at = time.dueTime();
      if (at === undefined) continue;
      logged.push(at);
      node.apply({ op: 'time', at });
      time.onTimeApplied(node.state.term, at, true);
    }
    expect(logged).to.deep.equal([1_000, 6_000]);
  });

  it('only a leader with a quorum logs the time, after its no-op and outside a transfer', () => {
    const dueTimeWith = (state: object) => {
      const node = new FakeNode();
      node.apply({ op: 'grant', ttl: 1, at: 0 });
      const time = new ClusterTime(node.context);
      for (; node.clock.time < 1_000; node.clock.time += 100) time.tick();
      node.clock.time = 1_000.5;
      Object.assign(node.state, state);
      return time.dueTime();
    };
    expect(dueTimeWith({ lastApplied: 5 })).to.equal(1_000);
    for (const state of [{ role: 'follower' }, { hasQuorum: false }, { lastApplied: 4 }, { transfer: {} }])
      expect(dueTimeWith(state)).to.equal(undefined);
  });

  it('cluster time resumes from the time of the store, and from entries of earlier leaders', () => {
    const node = new FakeNode();
    node.store.advanceTime(700);
    node.clock.time = 100;
    const time = new ClusterTime(node.context);
    node.clock.time = 150;
    expect(time.now()).to.equal(750);
    time.onTimeApplied(1, 900);
    expect(time.now()).to.equal(900);
  });
});
