import { expect } from 'chai';
import { entriesOf } from '../../../sim/core/core-invariants.ts';
import { configurationWithVoters, diskWith } from '../../../sim/core/model-disk.ts';
import { type InitialState, State } from '../../../src/raft/state.ts';
import { Raft } from '../../../stages/4-log-replication/raft.ts';

function initialState(changes: Partial<InitialState> = {}): InitialState {
  return {
    id: 'n2',
    configuration: configurationWithVoters(['n1', 'n2', 'n3']),
    vote: { term: 3, votedFor: 'n1' },
    base: { index: 0, term: 0 },
    entries: diskWith([1, 2, 3]).entries,
    commit: 2,
    ...changes,
  };
}

describe('stage 4: the invariants of a node', () => {
  it('a term never decreases', () => {
    expect(() => new State(initialState()).setTermAndVote(2, null)).to.throw('broken invariant');
  });

  it('a node votes once in a term', () => {
    const state = new State(initialState());
    state.setTermAndVote(3, 'n1');
    expect(() => state.setTermAndVote(3, 'n3')).to.throw('broken invariant');
    expect(() => state.setTermAndVote(3, null)).to.throw('broken invariant');
    state.setTermAndVote(4, 'n3');
    expect(state.votedFor).to.equal('n3');
  });

  it('a committed entry is never truncated', () => {
    expect(() => new State(initialState()).truncate(2)).to.throw('broken invariant');
  });

  it('a leader never removes an entry from its own log', () => {
    const state = new State(initialState());
    state.role = 'leader';
    expect(() => state.truncate(3)).to.throw('broken invariant');
  });

  it('only a leader appends new commands', () => {
    const follower = new Raft(
      initialState({ vote: { term: 1, votedFor: 'n1' }, entries: [], commit: 0 }),
      'n1',
    );
    expect(() => follower.propose([{ command: 'x', size: 64 }])).to.throw('broken invariant');
    expect(entriesOf(follower.state)).to.deep.equal([]);
  });

  it('the commit index never exceeds the log', () => {
    expect(() => new State(initialState()).commitTo(4)).to.throw('broken invariant');
    expect(() => new State(initialState({ commit: 4 }))).to.throw('broken invariant');
  });

  it('a commit index below the current one is ignored', () => {
    const state = new State(initialState());
    state.commitTo(1);
    expect(state.commitIndex).to.equal(2);
  });

  it('each snapshot chunk is handed to the host in exactly one Ready', () => {
    const state = new State(initialState());
    const chunk = { lastIndex: 9, lastTerm: 3, offset: 0, chunk: [], bytes: 0, hash: '' };
    state.receiveChunk({ type: 'install', term: 3, ...chunk });
    expect(state.ready().snapshotChunks).to.have.length(1);
    expect(state.ready().snapshotChunks).to.have.length(0);
  });

  it('a node may have any id, even __proto__', () => {
    const configuration = configurationWithVoters(['n2', '__proto__', 'constructor']);
    const { peers } = new State(initialState({ configuration }));
    expect(peers).to.deep.equal(['__proto__', 'constructor']);
  });

  it('no log entry has a term above the current term', () => {
    expect(() => new State(initialState({ vote: { term: 2, votedFor: null } }))).to.throw('broken invariant');
  });

  it('entries have consecutive indexes and terms that never decrease', () => {
    const state = new State(initialState());
    expect(() => state.append([{ index: 5, term: 3, command: 'x', size: 64 }])).to.throw('broken invariant');
    expect(() => state.append([{ index: 4, term: 2, command: 'x', size: 64 }])).to.throw('broken invariant');
  });

  it('committed entries are handed out once and in order, each batch only after the previous one is applied', () => {
    const state = new State(initialState());
    expect(state.ready().committed.map(({ index }) => index)).to.deep.equal([1, 2]);
    state.commitTo(3);
    expect(state.ready().committed).to.deep.equal([]);
    state.lastApplied = 2;
    expect(state.ready().committed.map(({ index }) => index)).to.deep.equal([3]);
    state.lastApplied = 3;
    expect(state.ready().committed).to.deep.equal([]);
  });

  it('an overwritten log index counts as durable only once the new entry is synced', () => {
    const state = new State(initialState({ vote: { term: 4, votedFor: null } }));
    state.append([{ index: 4, term: 3, command: 'old', size: 64 }]);
    const { mark: old } = state.ready();
    state.truncate(4);
    state.append([{ index: 4, term: 4, command: 'new', size: 64 }]);
    const { mark, entries } = state.ready();
    expect(entries.map(({ command }) => command)).to.deep.equal(['new']);
    state.onDurable(old);
    expect(state.durableIndex).to.equal(3);
    state.onDurable(mark);
    expect(state.durableIndex).to.equal(4);
  });

  it('an entry that was replaced within the same Ready cycle is never written', () => {
    const state = new State(initialState({ vote: { term: 4, votedFor: null } }));
    state.append([{ index: 4, term: 3, command: 'old', size: 64 }]);
    state.truncate(3);
    state.append([{ index: 3, term: 4, command: 'new', size: 64 }]);
    expect(state.ready().entries.map(({ command }) => command)).to.deep.equal(['new']);
  });

  it('the latest configuration in the log takes effect at once, and is reverted if its entry is truncated (§6)', () => {
    const state = new State(initialState({ configuration: configurationWithVoters(['n1', 'n2']) }));
    const configure = (index: number, ids: readonly string[]) => ({
      index,
      term: 3,
      command: configurationWithVoters(ids),
      size: 64,
    });
    state.append([configure(4, ['n1', 'n2', 'n3']), configure(5, ['n2', 'n3', 'n4', 'n5'])]);
    expect(state.configurationIndex).to.equal(5);
    expect(state.quorum.voters).to.deep.equal(['n2', 'n3', 'n4', 'n5']);
    expect(state.peers).to.deep.equal(['n3', 'n4', 'n5']);
    state.truncate(5);
    expect(state.quorum.voters).to.deep.equal(['n1', 'n2', 'n3']);
    state.truncate(4);
    expect(state.configurationIndex).to.equal(0);
    expect(state.peers).to.deep.equal(['n1']);
  });
});
