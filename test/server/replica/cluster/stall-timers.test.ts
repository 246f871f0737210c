import { expect } from 'chai';
import { Health } from '../../../../server/replica/cluster/health.ts';
import { LatencyTimer, MemberTimer } from '../../../../server/replica/cluster/stall-timers.ts';
import type { ReplicaContext } from '../../../../server/replica/context.ts';
import { configurationOf } from '../../../../src/raft/configuration.ts';
import { Progress } from '../../../../src/raft/progress.ts';
import { State } from '../../../../src/raft/state.ts';

/** Whether a member counts as stuck after reporting these snapshot transfer offsets, one per second. */
function isStuckAfter(offsets: readonly number[]): boolean {
  const timer = new MemberTimer(5_000);
  const progress = new Progress(1);
  for (const offset of offsets) {
    progress.becomeSnapshot({ snapshot: { index: 100, term: 1 }, offset, next: offset, retries: 0 });
    timer.sample(1_000, progress, 100);
  }
  return timer.isStuck;
}

describe('stall detection for snapshot transfers', () => {
  it('a snapshot transfer that restarts once is not considered stuck', () => {
    expect(isStuckAfter([10, 90, 0, 10, 20, 30, 40, 50, 60, 70])).to.equal(false);
  });

  it('a snapshot transfer that keeps restarting is stuck until it passes its highest previous offset', () => {
    const attempts = Array.from({ length: 6 }, () => [0, 10, 20]).flat();
    expect(isStuckAfter(attempts)).to.equal(true);
    expect(isStuckAfter([...attempts, 30])).to.equal(false);
  });
});

describe('stall detection for the state machine', () => {
  /** A node with 100 committed entries, and a function that lets time pass while it applies some each second. */
  function nodeWithBacklog(role: State['role']) {
    const entries = Array.from({ length: 100 }, (_, index) => {
      return { index: index + 1, term: 1, command: null, size: 1, line: undefined, bytes: undefined };
    });
    const state = new State({
      id: 'n1',
      configuration: configurationOf({ nodes: { n1: 'n1:7001' }, voters: ['n1'] }),
      vote: { term: 1, votedFor: null },
      base: { index: 0, term: 0 },
      entries,
      commit: entries.length,
    });
    state.role = role;
    let now = 0;
    const health = new Health({
      state,
      storage: { isFull: false } as ReplicaContext['storage'],
      clock: { now: () => now } as ReplicaContext['clock'],
      memory: { isExhausted: false } as ReplicaContext['memory'],
      leaderTimeout: 2_000,
      hasHeartbeats: true,
    });
    const run = (seconds: number, appliedPerSecond: number) => {
      for (const end = now + seconds * 1_000; now < end; now += 100) {
        if (now % 1_000 === 0) state.lastApplied += appliedPerSecond;
        health.sample(0, 0);
      }
    };
    return { health, run };
  }

  it('a follower is stalled while it applies nothing, but not while it works off a backlog', () => {
    const { health, run } = nodeWithBacklog('follower');
    run(10, 1);
    expect(health.stalls).to.equal(undefined);
    run(6, 0);
    expect(health.stalls).to.deep.equal(['apply']);
    run(1, 1);
    expect(health.stalls).to.equal(undefined);
  });

  it('a leader that applies no entries reports both an apply stall and a commit stall', () => {
    const { health, run } = nodeWithBacklog('leader');
    run(6, 0);
    expect(health.stalls).to.deep.equal(['apply', 'commit']);
    expect(health.notices.map(({ message }) => message)).to.include(
      'the cluster cannot commit writes: its leader n1 takes over 5 s to apply them',
    );
  });
});

describe('the latency of a queue', () => {
  it('a queue is stalled from its first overdue item until it is empty or an item completes in time', () => {
    const timer = new LatencyTimer(1_000);
    const sample = (elapsedMs: number, done: number, queued: number) => {
      timer.sample(elapsedMs, done, queued);
      return [timer.isStalled, timer.overdue];
    };
    expect(sample(5_000, 0, 1)).to.deep.equal([false, undefined]);
    expect(sample(999, 0, 2)).to.deep.equal([false, undefined]);
    expect(sample(1, 0, 2)).to.deep.equal([true, 1]);
    expect(sample(1, 1, 2)).to.deep.equal([true, undefined]);
    expect(sample(1, 1, 3)).to.deep.equal([true, undefined]);
    expect(sample(1, 2, 3)).to.deep.equal([false, undefined]);
  });
});

describe('the progress of a member', () => {
  it('a snapshot transfer may restart twice, and the count starts anew once the log has advanced', () => {
    const timer = new MemberTimer(1_000);
    const progress = new Progress(1);
    const stuckAt = (...offsets: number[]) =>
      offsets.filter(offset => {
        progress.becomeSnapshot({ snapshot: { index: 100, term: 1 }, offset, next: offset, retries: 0 });
        timer.sample(1_000, progress, 100);
        return timer.isStuck;
      });
    expect(stuckAt(90, 90, 1, 20, 2, 30, 3, 40, 91)).to.deep.equal([90, 1, 2, 3, 40]);
    progress.matchIndex = 5;
    expect(stuckAt(91, 50, 1, 20, 2, 30, 3, 51)).to.deep.equal([1, 2, 3]);
    progress.becomeProbe(1);
    progress.pendingSnapshot = { snapshot: { index: 100, term: 1 }, offset: 99, next: 99, retries: 0 };
    timer.sample(1_000, progress, 100);
    expect(timer.isStuck, 'outside a transfer').to.equal(true);
  });
});
