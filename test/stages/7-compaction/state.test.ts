import { expect } from 'chai';
import { configurationWithVoters, diskWith } from '../../../sim/core/model-disk.ts';
import type { Entry } from '../../../src/raft/log.ts';
import { CommittedEntryConflictError } from '../../../src/raft/safety-errors.ts';
import { State } from '../../../src/raft/state.ts';

const MEMBERS = configurationWithVoters(['n1', 'n2', 'n3']);

const entry = (index: number, term: number, command: unknown = null): Entry => ({
  index,
  term,
  command,
  size: 64,
});
const configurationIndexes = (state: State) => state.configurations.map(({ index }) => index);

/** A follower in term 3, whose durable log has the terms 1, 2, 2 and 2, and which has applied entry 3. */
function follower(): State {
  const disk = diskWith([1, 2, 2, 2], { term: 3, commit: 3 });
  const state = new State({ id: 'n2', configuration: MEMBERS, base: { index: 0, term: 0 }, ...disk });
  state.ready();
  state.lastApplied = 3;
  return state;
}

describe('stage 7: the invariants of compaction (§7)', () => {
  it('a snapshot covers only applied entries of this log', () => {
    expect(() => follower().compact({ index: 4, term: 2 })).to.throw('exceeds applied index 3');
    expect(() => follower().compact({ index: 3, term: 1 })).to.throw('does not match the log');
  });

  it('a snapshot that completes late does not replace a newer snapshot', () => {
    const state = follower();
    state.compact({ index: 3, term: 2 });
    state.compact({ index: 2, term: 2 });
    expect(state.snapshot).to.deep.equal({ index: 3, term: 2 });
  });

  it('the log is never compacted beyond the snapshot', () => {
    const state = follower();
    state.compact({ index: 2, term: 2 });
    expect(() => state.compactLog(3)).to.throw('past the snapshot');
  });

  it('log compaction keeps the configuration in effect at the new base, and all later configurations', () => {
    const state = follower();
    state.append([5, 6, 7].map(index => entry(index, 3, MEMBERS)));
    state.commitTo(7);
    state.ready();
    state.compact({ index: 7, term: 3 });
    state.compactLog(6);
    expect(configurationIndexes(state)).to.deep.equal([6, 7]);
    state.compactLog(2);
    expect(configurationIndexes(state)).to.deep.equal([6, 7]);
    expect(() => state.configurationAt(5)).to.throw('entry 5 is compacted');
  });

  it("checkCommitted accepts any term up to the log base's term for a compacted index, but requires the exact term at the base", () => {
    const state = follower();
    state.compact({ index: 3, term: 2 });
    state.compactLog(3);
    const check = (index: number, term: number) => () => state.checkCommitted('n1', { index, term });
    expect(check(2, 2)).not.to.throw();
    expect(check(2, 3)).to.throw(CommittedEntryConflictError);
    expect(check(3, 1)).to.throw(CommittedEntryConflictError);
  });
});

describe('stage 7: the state after a snapshot is installed (§7)', () => {
  it('a snapshot never moves a node backwards, and is never installed at a leader', () => {
    const state = follower();
    expect(() => state.restore({ index: 3, term: 2 }, MEMBERS)).to.throw('broken invariant');
    state.role = 'leader';
    expect(() => state.restore({ index: 9, term: 3 }, MEMBERS)).to.throw('broken invariant');
  });

  it('installing a snapshot advances the durable, commit and applied indexes to the snapshot index', () => {
    const state = follower();
    const snapshot = { index: 9, term: 3 };
    state.restore(snapshot, MEMBERS);
    expect(state).to.deep.include({
      snapshot,
      durableIndex: 9,
      commitIndex: 9,
      applyingIndex: 9,
      lastApplied: 9,
    });
  });

  it('the log reset after a snapshot install gets its own write batch, so the acknowledgement can wait for its sync', () => {
    const state = follower();
    state.restore({ index: 9, term: 3 }, MEMBERS);
    expect(state.ready()).to.deep.include({ mark: 1, resetTo: { index: 9, term: 3 } });
  });

  it('the configuration of a snapshot replaces those of the entries that it covers', () => {
    const state = follower();
    state.append([5, 6, 7].map(index => entry(index, 3, MEMBERS)));
    state.restore({ index: 6, term: 3 }, MEMBERS);
    expect(configurationIndexes(state)).to.deep.equal([6, 7]);
  });

  it('unwritten entries after a snapshot are persisted only if the log matches the snapshot', () => {
    const writtenAfter = (term: number) => {
      const state = follower();
      state.append([entry(5, 2), entry(6, 2), entry(7, 2)]);
      state.restore({ index: 6, term }, MEMBERS);
      return state.ready().entries;
    };
    expect(writtenAfter(2)).to.deep.equal([entry(7, 2)]);
    expect(writtenAfter(3)).to.deep.equal([]);
  });

  it('entries covered by a matching snapshot count as durable, even while their sync is pending', () => {
    const state = follower();
    state.append([entry(5, 2), entry(6, 2)]);
    state.ready();
    expect(state.restore({ index: 5, term: 2 }, MEMBERS)).to.equal(true);
    expect(state.durableIndex).to.equal(5);
  });

  it('a late sync of a discarded log does not advance the durable index past the snapshot', () => {
    const state = follower();
    state.append([entry(5, 2), entry(6, 2)]);
    const { mark } = state.ready();
    expect(state.restore({ index: 5, term: 3 }, MEMBERS)).to.equal(false);
    state.onDurable(mark);
    expect(state.durableIndex).to.equal(5);
  });
});
