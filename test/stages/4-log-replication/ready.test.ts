import { expect } from 'chai';
import { configurationWithVoters, diskWith } from '../../../sim/core/model-disk.ts';
import type { Entry } from '../../../src/raft/log.ts';
import { State } from '../../../src/raft/state.ts';

/** A node in term 3, whose durable log has the terms 1, 2 and 3, and which has committed entry 1. */
function node(): State {
  const disk = diskWith([1, 2, 3], { commit: 1 });
  return new State({
    id: 'n2',
    configuration: configurationWithVoters(['n1', 'n2']),
    base: { index: 0, term: 0 },
    ...disk,
  });
}

const entry = (index: number, command: string): Entry => ({ index, term: 3, command, size: 64 });

describe('stage 4: what a Ready asks the host to persist', () => {
  it('a node that has just started has nothing to write', () => {
    expect(node().ready()).to.deep.include({ mark: 0, vote: undefined, commit: undefined, entries: [] });
  });

  it('a vote is written once, and an idle Ready cycle starts no batch', () => {
    const state = node();
    state.setTermAndVote(4, 'n1');
    expect(state.ready()).to.deep.include({ mark: 1, vote: { term: 4, votedFor: 'n1' } });
    expect(state.ready()).to.include({ mark: 1, vote: undefined });
  });

  it('truncated entries stop counting as durable', () => {
    const state = node();
    state.truncate(3);
    expect(state.durableIndex).to.equal(2);
  });

  it('an unwritten entry is dropped when the log is truncated at its index', () => {
    const state = node();
    state.append([entry(4, 'kept'), entry(5, 'dropped')]);
    state.truncate(5);
    expect(state.ready().entries).to.deep.equal([entry(4, 'kept')]);
  });

  it('a node clears the known leader in a new term, but not when it votes in the same term', () => {
    const state = node();
    state.leader = 'n1';
    state.setTermAndVote(3, 'n1');
    expect(state.leader).to.equal('n1');
    state.setTermAndVote(4, null);
    expect(state.leader).to.equal(null);
  });
});
