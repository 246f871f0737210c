import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { CoreCluster } from '../../../sim/core/core-cluster.ts';
import { Raft } from '../../../stages/6-election/raft.ts';

const NODES = ['n1', 'n2', 'n3'];

/** Three nodes, led by n1 in term 1. */
function clusterWithLeader(): CoreCluster {
  const cluster = new CoreCluster({
    nodes: NODES,
    make: (initialState, timing, random) => new Raft(initialState, timing, random),
  });
  cluster.timeOut('n1');
  cluster.deliverAll();
  return cluster;
}

describe(ourChoice('stage 6: leadership transfer (thesis §3.10)'), () => {
  it('a transfer completes in the next term, without waiting for an election timeout', () => {
    const cluster = clusterWithLeader();
    cluster.transfer('n1', 'n3');
    cluster.deliverAll();
    expect(cluster.leaders).to.deep.equal(['n3']);
    expect(cluster.core('n3').state.term).to.equal(2);
  });

  it('a successor starts its election only when it has the whole log of the leader', () => {
    const cluster = clusterWithLeader();
    cluster.holdDisk('n3');
    cluster.propose('n1', 'x');
    cluster.transfer('n1', 'n3');
    cluster.deliverAll();
    expect(cluster.leaders).to.deep.equal(['n1']);
    cluster.releaseDisk('n3');
    cluster.deliverAll();
    expect(cluster.leaders).to.deep.equal(['n3']);
    expect(cluster.applied('n3')).to.include('x');
  });

  it('a transfer that does not complete is cancelled after an election timeout', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n3');
    cluster.transfer('n1', 'n3');
    cluster.tick('n1', cluster.timing.electionTicks - 1);
    expect(cluster.core('n1').state.transfer).not.to.equal(undefined);
    cluster.deliverAll();
    cluster.tick('n1');
    expect(cluster.core('n1').state.transfer).to.equal(undefined);
    expect(cluster.leaders).to.deep.equal(['n1']);
  });

  it('repeating a transfer to the same node does not extend its timeout', () => {
    const cluster = clusterWithLeader();
    cluster.isolate('n3');
    for (let tick = 0; tick < cluster.timing.electionTicks; tick += 1) {
      cluster.transfer('n1', 'n3');
      cluster.tick('n1');
      cluster.deliverAll();
    }
    expect(cluster.core('n1').state.transfer).to.equal(undefined);
  });

  for (const [from, to] of [
    ['n1', 'n1'],
    ['n1', 'stranger'],
    ['n2', 'n3'],
  ] as const) {
    it(`a transfer by ${from} to ${to} is ignored while n1 leads`, () => {
      const cluster = clusterWithLeader();
      cluster.transfer(from, to);
      expect(cluster.core(from).state.transfer).to.equal(undefined);
    });
  }

  it('a node ignores a TimeoutNow that does not come from its leader', () => {
    const cluster = clusterWithLeader();
    cluster.step('n2', 'n3', { type: 'timeout-now', term: 1 });
    expect(cluster.core('n3').state.role).to.equal('follower');
    cluster.step('n1', 'n3', { type: 'timeout-now', term: 1 });
    expect(cluster.core('n3').state.role).to.equal('candidate');
  });

  it('a TimeoutNow from an earlier term is ignored', () => {
    const cluster = clusterWithLeader();
    cluster.transfer('n1', 'n3');
    const [timeoutNow] = cluster.queue('n1', 'n3').filter(({ type }) => type === 'timeout-now');
    cluster.deliverAll();
    cluster.transfer('n3', 'n1');
    cluster.deliverAll();
    if (timeoutNow === undefined) throw new Error('no TimeoutNow was sent');
    cluster.step('n1', 'n3', timeoutNow);
    cluster.deliverAll();
    expect(cluster.leaders).to.deep.equal(['n1']);
    expect(cluster.core('n1').state.term).to.equal(3);
  });
});
