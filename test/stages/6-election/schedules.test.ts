import { Raft } from '../../../stages/6-election/raft.ts';
import { runSchedules } from '../../shared/schedule.ts';

describe('stage 6: random faults', () => {
  const faults = { crashes: true, losses: true, reads: true, transfers: true };
  for (const nodes of [['n1'], ['n1', 'n2'], ['n1', 'n2', 'n3'], ['n1', 'n2', 'n3', 'n4', 'n5']]) {
    it(`a cluster of ${nodes.length} keeps every invariant, and recovers`, () => {
      runSchedules(faults, {
        nodes,
        make: (initialState, timing, random) => new Raft(initialState, timing, random),
      });
    });
  }
});
