import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { CoreCluster } from '../../../sim/core/core-cluster.ts';
import { Raft } from '../../../stages/7-compaction/raft.ts';

/** A cluster that n1 leads. n3 has received nothing since the election. */
function clusterThatWaitsForN3(): CoreCluster {
  const cluster = new CoreCluster({
    nodes: ['n1', 'n2', 'n3'],
    make: (initialState, timing, random) => new Raft(initialState, timing, random),
  });
  cluster.holdsLogs = true;
  cluster.timeOut('n1');
  cluster.deliverAll();
  for (const command of ['a', 'b', 'c']) {
    cluster.propose('n1', command);
    cluster.deliver('n1', 'n2');
    cluster.deliver('n2', 'n1');
  }
  return cluster;
}

describe(ourChoice('stage 7: log compaction (§7)'), () => {
  it('a leader retains the entries that a follower is about to receive', () => {
    const cluster = clusterThatWaitsForN3();
    cluster.compact('n1');
    const { log, snapshot, progress } = cluster.core('n1').state;
    expect(log.base.index).to.equal(progress.get('n3')?.matchIndex).and.be.below(snapshot.index);
  });

  it('a leader retains no entries for an unreachable follower', () => {
    const cluster = clusterThatWaitsForN3();
    cluster.isolate('n3');
    cluster.compact('n1');
    const { log, snapshot } = cluster.core('n1').state;
    expect(log.base.index).to.equal(snapshot.index).and.be.above(3);
  });
});
