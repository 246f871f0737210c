import { expect } from 'chai';
import {
  CommittedEntryConflictError,
  LostEntriesError,
  StateDivergedError,
  TwoLeadersError,
} from '../../../src/raft/safety-errors.ts';

describe('stage 4: the errors that stop a node', () => {
  it('each fatal error is printed with its name and the id of the node', () => {
    const errors = [
      new CommittedEntryConflictError('n1', 'n2', { index: 1, term: 1 }, 1),
      new TwoLeadersError('n1', 'n2', 1),
      new StateDivergedError('n1', 1, true),
      new LostEntriesError('n1', 2, 1),
    ];
    for (const error of errors)
      expect(String(error)).to.match(RegExp(`^${error.constructor.name}: n1 is stopping`));
  });

  it('the error for a diverged node advises rejoining only if a majority agrees on another state', () => {
    expect(new StateDivergedError('n1', 7, true).message).to.include('raftline remove-node');
    expect(new StateDivergedError('n1', 7, false).message)
      .to.include('raftline recover')
      .and.not.include('remove-node');
  });
});
