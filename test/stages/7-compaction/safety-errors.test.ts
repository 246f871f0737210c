import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { CoreCluster, type MakeCore } from '../../../sim/core/core-cluster.ts';
import { configurationWithVoters, diskWith } from '../../../sim/core/model-disk.ts';
import { CommittedEntryConflictError } from '../../../src/raft/safety-errors.ts';
import { State } from '../../../src/raft/state.ts';
import { Raft } from '../../../stages/7-compaction/raft.ts';
import { Snapshots } from '../../../stages/7-compaction/snapshots.ts';

describe('stage 7: the snapshot of a leader', () => {
  it(ourChoice('a node stops if the snapshot of its leader contradicts a committed entry (§5.4)'), () => {
    const configuration = configurationWithVoters(['n1', 'n2', 'n3']);
    const disk = diskWith([1, 1, 1], { term: 2, commit: 3 });
    const state = new State({ id: 'n1', configuration, base: { index: 0, term: 0 }, ...disk });
    const receive = (lastTerm: number) =>
      new Snapshots(state).step('n2', {
        ...{ type: 'install', term: 2, lastIndex: 2, lastTerm, offset: 0, chunk: [], bytes: 0, hash: '' },
      });
    expect(() => receive(2)).to.throw(CommittedEntryConflictError, /n2, has a conflicting entry 2 of term 2/);
    receive(1);
    expect(state.ready().messagesAfterSync[0]?.message).to.include({ type: 'appended', match: 3 });
  });

  it('a follower gets a newer snapshot at once if the log was compacted past the snapshot in flight', () => {
    const makeCore: MakeCore = (initialState, timing, random) => new Raft(initialState, timing, random);
    const cluster = new CoreCluster({ nodes: ['n1', 'n2', 'n3'], make: makeCore });
    cluster.timeOut('n1');
    cluster.deliverAll();
    cluster.isolate('n3');
    cluster.propose('n1', 'a', 'b');
    cluster.deliverAll();
    cluster.compact('n1');
    cluster.heal();
    cluster.deliverUntil('n1 sends its snapshot', () =>
      cluster.queue('n1', 'n3').some(({ type }) => type === 'install'),
    );
    cluster.propose('n1', 'c', 'd');
    cluster.deliver('n1', 'n2');
    cluster.deliver('n2', 'n1');
    cluster.compact('n1');
    // Compact past the follower, as a leader does when it stops retaining entries for a follower that is too far
    // behind.
    const { state, snapshots } = cluster.core('n1');
    snapshots?.compactLog(state.snapshot.index, { minIndex: state.snapshot.index, isHeldFor: () => false });
    cluster.deliverAll();
    expect(cluster.applied('n3'), 'the commands that n3 has applied').to.deep.equal(cluster.applied('n1'));
  });
});
