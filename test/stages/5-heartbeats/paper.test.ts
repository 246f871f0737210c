import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { CoreCluster } from '../../../sim/core/core-cluster.ts';
import { diskWith } from '../../../sim/core/model-disk.ts';
import { LostEntriesError } from '../../../src/raft/safety-errors.ts';
import { Raft } from '../../../stages/5-heartbeats/raft.ts';

const NODES = ['n1', 'n2', 'n3'];

/** Three nodes that all know n1 as their leader. */
function clusterWithLeader(nodes: readonly string[] = NODES): CoreCluster {
  const cluster = new CoreCluster({
    nodes,
    make: (initialState, timing) => new Raft(initialState, timing, 'n1'),
  });
  cluster.deliverAll();
  return cluster;
}

/** A leader may start a round as soon as a read waits, or only when the next one is due. */
function readAndStartRound(cluster: CoreCluster, number: number): void {
  const roundOfLeader = () => cluster.core('n1').heartbeats?.round;
  const before = roundOfLeader();
  cluster.read('n1', number);
  for (let ticks = 0; roundOfLeader() === before && ticks < cluster.timing.heartbeatTicks; ticks += 1)
    cluster.tick('n1');
}

function queuedMessageTypes(cluster: CoreCluster, from: string, to: string): readonly string[] {
  return cluster.queue(from, to).map(({ type }) => type);
}

describe('stage 5: heartbeats', () => {
  it('a new leader sends heartbeats at once (Figure 2, leaders)', () => {
    const cluster = new CoreCluster({
      nodes: NODES,
      make: (initialState, timing) => new Raft(initialState, timing, 'n1'),
    });
    expect(queuedMessageTypes(cluster, 'n1', 'n2'), 'the messages from n1 to n2').to.include('heartbeat');
    expect(queuedMessageTypes(cluster, 'n1', 'n3'), 'the messages from n1 to n3').to.include('heartbeat');
  });

  it('an idle leader sends a heartbeat in every interval (Figure 2, leaders; §5.2)', () => {
    const cluster = clusterWithLeader();
    for (let round = 0; round < 5; round += 1) {
      cluster.tick('n1', cluster.timing.heartbeatTicks - 1);
      expect(queuedMessageTypes(cluster, 'n1', 'n2'), 'the messages from n1 to n2').to.deep.equal([]);
      cluster.tick('n1');
      expect(queuedMessageTypes(cluster, 'n1', 'n2'), 'the messages from n1 to n2').to.deep.equal([
        'heartbeat',
      ]);
      cluster.deliverAll();
    }
  });

  it('a heartbeat carries the commit index to a follower that missed it', () => {
    const cluster = clusterWithLeader();
    cluster.propose('n1', 'a');
    cluster.deliverRound();
    cluster.deliver('n2', 'n1');
    cluster.deliver('n3', 'n1');
    cluster.drop('n1', 'n2');
    cluster.deliverAll();
    expect(cluster.applied('n2'), 'the commands that n2 has applied').to.deep.equal([]);
    cluster.tick('n1', cluster.timing.heartbeatTicks);
    cluster.deliverAll();
    expect(cluster.applied('n2'), 'the commands that n2 has applied').to.deep.equal(['a']);
  });

  it('the commit index in a heartbeat never exceeds the follower’s matchIndex', () => {
    const cluster = clusterWithLeader();
    cluster.cutOneWay('n3', 'n1');
    cluster.propose('n1', 'a');
    cluster.deliverAll();
    cluster.tick('n1', cluster.timing.heartbeatTicks);
    const [heartbeat] = cluster.queue('n1', 'n3').filter(({ type }) => type === 'heartbeat');
    expect(cluster.core('n1').state.commitIndex, 'the commit index of n1').to.equal(1);
    expect(heartbeat, 'the heartbeat to n3, which has acknowledged nothing').to.include({ commit: 0 });
  });

  it('a follower tracks the time since it last heard from its leader', () => {
    const cluster = clusterWithLeader();
    cluster.tick('n2', 7);
    expect(cluster.core('n2').heartbeats?.ticksSinceLeader, 'the ticksSinceLeader of n2').to.equal(7);
    cluster.tick('n1', cluster.timing.heartbeatTicks);
    cluster.deliverAll();
    expect(cluster.core('n2').heartbeats?.ticksSinceLeader, 'the ticksSinceLeader of n2').to.equal(0);
  });

  it('a late or duplicated heartbeat changes nothing', () => {
    const cluster = clusterWithLeader();
    cluster.propose('n1', 'a');
    cluster.deliverAll();
    cluster.step('n1', 'n2', { type: 'heartbeat', term: 1, commit: 0, round: 1 });
    cluster.deliverAll();
    expect(cluster.core('n2').state.commitIndex, 'the commit index of n2').to.equal(1);
  });
});

describe('stage 5: lost messages', () => {
  it(ourChoice('a node stops if its disk has lost entries that it acknowledged'), () => {
    const cluster = clusterWithLeader();
    cluster.propose('n1', 'a', 'b');
    cluster.deliverAll();
    const invalidHeartbeat = { type: 'heartbeat', term: 1, commit: 9, round: 1 } as const;
    expect(() => cluster.step('n1', 'n2', invalidHeartbeat)).to.throw(
      LostEntriesError,
      /acknowledged entry 9, but its log ends at 2/,
    );
  });

  it('a leader resends lost entries after an election timeout without a reply (§5.3)', () => {
    const cluster = clusterWithLeader();
    cluster.propose('n1', 'a', 'b');
    cluster.drop('n1', 'n2');
    cluster.deliverAll();
    expect(cluster.entries('n2'), 'the log of n2').to.deep.equal([]);
    cluster.tick('n1', cluster.timing.electionTicks);
    cluster.deliverAll();
    expect(cluster.applied('n2'), 'the commands that n2 has applied').to.deep.equal(['a', 'b']);
  });

  it('a follower rejects an AppendEntries after a gap, then catches up', () => {
    const cluster = clusterWithLeader();
    cluster.propose('n1', 'a');
    cluster.drop('n1', 'n2');
    cluster.propose('n1', 'b');
    cluster.deliverAll();
    expect(cluster.applied('n2'), 'the commands that n2 has applied').to.deep.equal(['a', 'b']);
  });

  it('a leader recovers from a lost acknowledgement when the next acknowledgement arrives', () => {
    const cluster = clusterWithLeader();
    cluster.propose('n1', 'a');
    cluster.deliverRound();
    cluster.drop('n2', 'n1');
    cluster.drop('n3', 'n1');
    cluster.tick('n1', cluster.timing.electionTicks);
    cluster.deliverAll();
    expect(cluster.applied('n1'), 'the commands that n1 has applied').to.deep.equal(['a']);
  });
});

describe('stage 5: the quorum of a leader (thesis §6.2)', () => {
  it('a leader that hears from no majority for an election timeout has no quorum', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n1');
    cluster.tick('n1', 2 * cluster.timing.electionTicks);
    expect(cluster.core('n1').state.hasQuorum, 'the hasQuorum of n1').to.equal(false);
  });

  it('a leader regains its quorum when a majority responds', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n1');
    cluster.tick('n1', 2 * cluster.timing.electionTicks);
    cluster.heal();
    for (let tick = 0; tick < cluster.timing.electionTicks; tick += 1) {
      cluster.tick('n1');
      cluster.deliverAll();
    }
    expect(cluster.core('n1').state.hasQuorum, 'the hasQuorum of n1').to.equal(true);
  });

  it('a leader of three nodes has a quorum with one other node', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n3');
    for (let tick = 0; tick < 5 * cluster.timing.electionTicks; tick += 1) {
      cluster.tick('n1');
      cluster.deliverAll();
    }
    expect(cluster.core('n1').state.hasQuorum, 'the hasQuorum of n1').to.equal(true);
  });
});

describe('stage 5: linearizable reads (§8, thesis §6.4)', () => {
  it('a read is confirmed when a majority has acknowledged a heartbeat round that started after it', () => {
    const cluster = clusterWithLeader();
    readAndStartRound(cluster, 1);
    expect(cluster.grantedReads('n1'), 'the reads that n1 may serve').to.deep.equal([]);
    cluster.deliverRound();
    expect(cluster.grantedReads('n1'), 'the reads that n1 may serve').to.deep.equal([]);
    cluster.deliver('n2', 'n1');
    expect(cluster.grantedReads('n1'), 'the reads that n1 may serve').to.deep.equal([
      { number: 1, index: 0 },
    ]);
  });

  it('a heartbeat round that started before a read does not confirm that read', () => {
    const cluster = clusterWithLeader();
    readAndStartRound(cluster, 1);
    cluster.deliverRound();
    readAndStartRound(cluster, 2);
    cluster.deliver('n2', 'n1', 1);
    expect(
      cluster.grantedReads('n1').map(({ number }) => number),
      'the reads that n1 may serve',
    ).to.deep.equal([1]);
  });

  it('a reply to a later heartbeat round also confirms earlier reads', () => {
    const cluster = clusterWithLeader();
    readAndStartRound(cluster, 1);
    cluster.drop('n1', 'n2');
    cluster.drop('n1', 'n3');
    readAndStartRound(cluster, 2);
    cluster.deliverAll();
    expect(
      cluster.grantedReads('n1').map(({ number }) => number),
      'the reads that n1 may serve',
    ).to.deep.equal([1, 2]);
  });

  it('a read’s index covers all entries that were committed when the read started', () => {
    const cluster = clusterWithLeader();
    cluster.propose('n1', 'a', 'b');
    cluster.deliverAll();
    readAndStartRound(cluster, 1);
    cluster.deliverAll();
    expect(cluster.grantedReads('n1'), 'the reads that n1 may serve').to.deep.equal([
      { number: 1, index: 2 },
    ]);
  });

  it('the leader of a one-node cluster serves reads without any response', () => {
    const cluster = clusterWithLeader(['n1']);
    cluster.propose('n1', 'a');
    readAndStartRound(cluster, 1);
    expect(cluster.grantedReads('n1'), 'the reads that n1 may serve').to.deep.equal([
      { number: 1, index: 1 },
    ]);
  });

  it('a read at a follower waits for the commit index of the leader', () => {
    const cluster = clusterWithLeader();
    cluster.cutOneWay('n1', 'n2');
    cluster.propose('n1', 'a');
    cluster.deliverAll();
    cluster.heal();
    cluster.drop('n1', 'n2');
    cluster.read('n2', 7);
    cluster.deliverAll();
    expect(cluster.grantedReads('n2'), 'the reads that n2 may serve').to.deep.equal([
      { number: 7, index: 1 },
    ]);
  });

  it('a leader without a quorum serves no read', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n1');
    cluster.read('n1', 1);
    cluster.tick('n1', 50);
    expect(cluster.grantedReads('n1'), 'the reads that n1 may serve').to.deep.equal([]);
  });

  it(ourChoice('a leader without a quorum drops its pending reads'), () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n1');
    cluster.read('n1', 1);
    cluster.tick('n1', 50);
    cluster.heal();
    cluster.read('n1', 2);
    cluster.tick('n1', cluster.timing.heartbeatTicks);
    cluster.deliverAll();
    expect(cluster.grantedReads('n1').map(({ number }) => number)).to.deep.equal([2]);
  });

  it('a leader that has just started delays reads until it knows what is committed (§8)', () => {
    const disk = diskWith([1, 1], { vote: 'n1' });
    const cluster = new CoreCluster({
      nodes: NODES,
      disks: { n1: disk, n2: disk, n3: disk },
      make: (initialState, timing) => new Raft(initialState, timing, 'n1'),
    });
    cluster.read('n1', 1);
    cluster.drop('n1', 'n2');
    cluster.drop('n1', 'n3');
    cluster.tick('n1', cluster.timing.heartbeatTicks);
    cluster.deliverAll();
    expect(cluster.grantedReads('n1'), 'the reads that n1 may serve').to.deep.equal([]);
    for (const ticks of [cluster.timing.electionTicks, cluster.timing.heartbeatTicks]) {
      cluster.tick('n1', ticks);
      cluster.deliverAll();
    }
    expect(cluster.grantedReads('n1'), 'the reads that n1 may serve').to.deep.equal([
      { number: 1, index: 2 },
    ]);
  });

  it(
    ourChoice('a leader that cannot serve reads yet keeps only the latest ReadIndex request of each node'),
    () => {
      const disk = diskWith([1, 1], { vote: 'n1' });
      const cluster = new CoreCluster({
        nodes: NODES,
        disks: { n1: disk, n2: disk, n3: disk },
        make: (initialState, timing) => new Raft(initialState, timing, 'n1'),
      });
      cluster.drop('n1', 'n2');
      cluster.drop('n1', 'n3');
      for (let number = 1; number <= 3; number += 1) {
        cluster.read('n1', number);
        cluster.read('n2', number);
      }
      cluster.deliver('n2', 'n1');
      cluster.tick('n1', cluster.timing.electionTicks);
      cluster.deliverAll();
      for (const node of ['n1', 'n2'])
        expect(cluster.grantedReads(node)).to.deep.equal([{ number: 3, index: 2 }]);
    },
  );
});
