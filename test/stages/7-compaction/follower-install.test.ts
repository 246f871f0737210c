import { expect } from 'chai';
import { configurationWithVoters, diskWith } from '../../../sim/core/model-disk.ts';
import { State } from '../../../src/raft/state.ts';
import { Snapshots } from '../../../stages/7-compaction/snapshots.ts';

const THREE_NODES = ['n1', 'n2', 'n3'];

/** A follower whose log has three entries, all of term 1. */
function follower(): State {
  const disk = diskWith([1, 1, 1], { term: 2, commit: 1 });
  return new State({
    id: 'n2',
    configuration: configurationWithVoters(THREE_NODES),
    base: { index: 0, term: 0 },
    ...disk,
  });
}

describe('stage 7: installing a snapshot at a follower (§7)', () => {
  it('a node skips a snapshot that ends at its commit index', () => {
    const snapshots = new Snapshots(follower());
    expect([1, 2].map(index => snapshots.needsSnapshot({ index, term: 1 }))).to.deep.equal([false, true]);
  });

  it('a log that contains the snapshot’s last entry keeps the entries after it (§7)', () => {
    const state = follower();
    state.restore({ index: 2, term: 1 }, configurationWithVoters(THREE_NODES));
    expect(state.log.last).to.include({ index: 3, term: 1 });
  });

  it('a log that conflicts with the last entry of the snapshot is discarded (§7)', () => {
    const state = follower();
    state.restore({ index: 2, term: 2 }, configurationWithVoters(THREE_NODES));
    expect(state.log.last).to.include({ index: 2, term: 2 });
  });

  it('a configuration in the log after the snapshot stays in effect', () => {
    const state = follower();
    state.append([{ index: 4, term: 2, command: configurationWithVoters(['n2', 'n4']), size: 64 }]);
    state.restore({ index: 3, term: 1 }, configurationWithVoters(THREE_NODES));
    expect(state.quorum.voters).to.deep.equal(['n2', 'n4']);
  });

  it('a configuration in a log that conflicts with the snapshot is discarded', () => {
    const state = follower();
    state.append([{ index: 4, term: 1, command: configurationWithVoters(['n2', 'n4']), size: 64 }]);
    state.restore({ index: 3, term: 2 }, configurationWithVoters(THREE_NODES));
    expect(state.quorum.voters).to.deep.equal(THREE_NODES);
  });

  it('the on-disk log is reset to the snapshot index, unless it contains the snapshot’s last entry', () => {
    const withWrittenEntry = follower();
    expect(withWrittenEntry.restore({ index: 3, term: 1 }, configurationWithVoters(THREE_NODES))).to.equal(
      true,
    );
    expect(withWrittenEntry.ready().resetTo).to.equal(undefined);

    const snapshot = { index: 4, term: 2 };
    const withUnwrittenEntry = follower();
    withUnwrittenEntry.append([{ ...snapshot, command: null, size: 32 }]);
    expect(withUnwrittenEntry.restore(snapshot, configurationWithVoters(THREE_NODES))).to.equal(false);
    expect(withUnwrittenEntry.ready().resetTo).to.deep.equal(snapshot);
  });

  it('a node that is missing from the configuration in the snapshot remembers that it was a member', () => {
    const state = follower();
    state.restore({ index: 5, term: 2 }, configurationWithVoters(['n1', 'n3']));
    expect(state.wasMember).to.equal(true);
  });
});
