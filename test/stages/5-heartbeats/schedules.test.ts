import { Raft } from '../../../stages/5-heartbeats/raft.ts';
import { runSchedules } from '../../shared/schedule.ts';

describe('stage 5: random faults', () => {
  const faults = { crashes: true, losses: true, reads: true, transfers: false };
  for (const nodes of [['n1'], ['n1', 'n2'], ['n1', 'n2', 'n3'], ['n1', 'n2', 'n3', 'n4', 'n5']]) {
    it(`a cluster of ${nodes.length} keeps every invariant, and recovers`, () => {
      runSchedules(faults, { nodes, make: (initialState, timing) => new Raft(initialState, timing, 'n1') });
    });
  }
});
