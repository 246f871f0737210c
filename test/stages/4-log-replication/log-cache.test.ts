import { expect } from 'chai';
import { NO_CONFIGURATION } from '../../../src/raft/configuration.ts';
import { State } from '../../../src/raft/state.ts';

describe('the entries that the core keeps in memory', () => {
  for (const size of [100_000, 3_000_000]) {
    it(`a committed entry of ${size} bytes is evicted only once it is applied`, () => {
      const entries = [1, 2, 3, 4].map(index => ({ index, term: 1, command: null, size }));
      const state = new State({
        id: 'n1',
        configuration: NO_CONFIGURATION,
        vote: { term: 1, votedFor: null },
        base: { index: 0, term: 0 },
        entries,
        commit: 4,
      });
      expect(state.ready().committed).to.deep.equal(entries);
      state.ready();
      expect(state.log.range(1, 4)).to.deep.equal(entries);
      state.lastApplied = 3;
      state.ready();
      expect(state.log.firstCachedIndex).to.equal(4);
    });
  }

  it('a host that keeps its log in memory can read every entry, although all are applied', () => {
    const entries = [1, 2, 3, 4].map(index => ({ index, term: 1, command: null, size: 3_000_000 }));
    const state = new State({
      id: 'n1',
      configuration: NO_CONFIGURATION,
      vote: { term: 1, votedFor: null },
      base: { index: 0, term: 0 },
      entries,
      commit: 4,
      keepsLogInMemory: true,
    });
    state.ready();
    state.lastApplied = 4;
    state.ready();
    expect(state.log.range(1, 4)).to.deep.equal(entries);
  });
});
