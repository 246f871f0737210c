import { expect } from 'chai';
import type { ExtendedHeartbeat } from '../../../../server/peers/heartbeat-extensions.ts';
import { Health } from '../../../../server/replica/cluster/health.ts';
import { formatNotices } from '../../../../src/wire/notice.ts';
import { FakeNode } from '../fake-node.ts';

const HEARTBEAT = { type: 'heartbeat', term: 2 } as ExtendedHeartbeat;

describe('the health of a replica', () => {
  let node: FakeNode;
  let health: Health;
  let pendingSyncs: number;

  beforeEach(() => {
    node = new FakeNode();
    node.clock.time = 1_000;
    health = new Health(node.context);
    pendingSyncs = 0;
  });

  function run(milliseconds: number, intervalMs = 250): readonly string[] {
    for (let passed = 0; passed < milliseconds; passed += intervalMs) {
      node.clock.time += intervalMs;
      health.sample(1, 1 + pendingSyncs);
    }
    return health.stalls ?? [];
  }

  it('an idle cluster is healthy, and its heartbeats carry no flags', () => {
    run(10_000);
    expect([health.stalls, health.notices]).to.deep.equal([undefined, []]);
    expect(health.annotate('n2', HEARTBEAT)).to.equal(HEARTBEAT);
  });

  it('a disk is stalled once an fsync has been seen pending for five seconds, until it completes', () => {
    pendingSyncs = 1;
    expect([run(5_000), run(250)]).to.deep.equal([[], ['disk']]);
    expect(formatNotices(health.notices)).to.match(/^the disk of n1 is stalled: a write has waited over 5 s/);
    health.sample(2, 2);
    expect(health.stalls).to.equal(undefined);
  });

  it('a node without a leader reports a slow fsync, until a later one is fast', () => {
    const codes = () => health.notices.map(({ code }) => code);
    node.follow('n2');
    pendingSyncs = 1;
    run(1_000);
    expect(codes(), 'with a leader').to.deep.equal([]);
    node.state.leader = null;
    expect(codes(), 'during the fsync').to.deep.equal(['slow-fsync']);
    health.sample(2, 2);
    health.sample(2, 2);
    expect(codes(), 'after the fsync').to.deep.equal(['slow-fsync']);
    health.sample(3, 3);
    expect(codes(), 'after a fast fsync').to.deep.equal([]);
  });

  it('a pause of the process is not a stall', () => {
    pendingSyncs = 1;
    expect(run(180_000, 60_000)).to.deep.equal([]);
  });

  it('the stall timeout grows with the election timeout', () => {
    node.leaderTimeout = 8_000;
    health = new Health(node.context);
    node.follow('n2');
    node.state.commitIndex = 11;
    expect([run(8_000), run(250)]).to.deep.equal([[], ['apply']]);
    expect(formatNotices(health.notices)).to.include('has applied none for over 8 s');
  });

  it('a leader whose disk is full cannot commit, even if its whole log is committed', () => {
    node.storage.isFull = true;
    expect(run(6_000)).to.deep.equal([]);
    pendingSyncs = 1;
    expect(run(6_000)).to.deep.equal(['disk', 'commit']);
    expect(health.notices.map(({ message }) => message)).to.deep.equal([
      'the cluster cannot commit writes: the disk of its leader n1 is full',
    ]);
  });

  it('a leader that cannot commit names the voters that lack the entry, and tells its followers', () => {
    node.state.log.last.index = 11;
    node.setProgress('n2', { matchIndex: 11 });
    expect([run(5_000), run(250)]).to.deep.equal([[], ['commit']]);
    expect(health.notices.map(({ code }) => code)).to.deep.equal(['stalled', 'member-stuck']);
    expect(health.notices[0]?.message).to.include('waited over 5 s for n1, n3 to store them');
    expect(health.notices[1]?.message).to.match(/^n3 responds to its leader n1, but has stored nothing new/);
    expect(health.annotate('n2', HEARTBEAT)).to.deep.equal({ ...HEARTBEAT, stalled: true });
    expect(health.annotate('n3', HEARTBEAT)).to.deep.equal({ ...HEARTBEAT, stalled: true, stuck: true });
    node.state.durableIndex = 11;
    run(250);
    expect(health.notices[0]?.message).to.include('for n3 to store them');
    node.state.commitIndex = 11;
    run(250);
    expect(health.notices[0]?.message).to.include('takes over 5 s to apply them');
  });

  it('the stalls of a leader end with its leadership, and do not return in a later term', () => {
    node.state.log.last.index = 11;
    run(6_000);
    node.follow(null);
    expect(health.notices).to.deep.equal([]);
    node.lead();
    expect(run(250)).to.deep.equal([]);
  });

  it('a lagging member is stuck only while it responds, and a short silence pauses its timer', () => {
    node.setProgress('n3', { matchIndex: 9, isActive: false });
    run(5_000);
    node.setProgress('n3', { wasActive: false });
    run(1_000);
    node.setProgress('n3', { isActive: true });
    expect(health.isStuck('n3')).to.equal(false);
    run(250);
    expect(['n2', 'n3', 'n9'].map(id => health.isStuck(id))).to.deep.equal([false, true, false]);
    node.setProgress('n3', { isActive: false });
    expect(health.isStuck('n3')).to.equal(false);
    node.setProgress('n3', { wasActive: true });
    expect(health.isStuck('n3')).to.equal(true);
    node.setProgress('n3', { wasActive: false });
    run(5_000);
    node.setProgress('n3', { isActive: true });
    expect(health.isStuck('n3'), 'after a long silence').to.equal(false);
  });

  it('the heartbeats to a silent member report it as unheard, and after five seconds as stuck', () => {
    expect(health.annotate('n3', HEARTBEAT)).to.equal(HEARTBEAT);
    node.setProgress('n3', { isActive: false, wasActive: false });
    run(4_750);
    expect(health.annotate('n3', HEARTBEAT)).to.deep.equal({ ...HEARTBEAT, unheard: true });
    run(250);
    expect(health.annotate('n3', HEARTBEAT)).to.deep.equal({ ...HEARTBEAT, unheard: true, stuck: true });
  });

  it('without heartbeats no member is reported as stuck', () => {
    node.hasHeartbeats = false;
    node.setProgress('n3', { matchIndex: 9 });
    run(6_000);
    expect(health.notices).to.deep.equal([]);
  });

  it('a follower reports a replication stall once its leader has called it stuck for a second', () => {
    node.follow('n2');
    run(2_000);
    health.onHeartbeat({ ...HEARTBEAT, stuck: true });
    expect([run(750), run(250)]).to.deep.equal([[], ['replication']]);
    expect(formatNotices(health.notices)).to.match(/^n1 receives heartbeats from its leader n2, but/);
    node.heap.fill(0.9);
    expect(health.notices, 'the notice about memory gives the cause').to.deep.equal([]);
    health.onHeartbeat(HEARTBEAT);
    expect(health.stalls).to.equal(undefined);
  });

  it('a follower whose disk is stalled does not blame replication', () => {
    node.follow('n2');
    health.onHeartbeat({ ...HEARTBEAT, stuck: true });
    pendingSyncs = 1;
    expect(run(6_000)).to.deep.equal(['disk']);
  });

  it('a follower reports the commit stall of its current leader only', () => {
    node.follow('n2');
    health.onHeartbeat({ ...HEARTBEAT, stalled: true });
    health.onHeartbeat({ ...HEARTBEAT, term: 1 });
    expect(formatNotices(health.notices)).to.include('see the status or the log of its leader n2');
    node.follow(null);
    expect(health.stalls).to.equal(undefined);
    node.follow('n3', 3);
    expect(health.stalls).to.equal(undefined);
  });
});
