import { Raft } from '../../../stages/4-log-replication/raft.ts';
import { runSchedules } from '../../shared/schedule.ts';

describe('stage 4: random faults', () => {
  const faults = { crashes: true, losses: false, reads: false, transfers: false };
  for (const nodes of [['n1'], ['n1', 'n2'], ['n1', 'n2', 'n3'], ['n1', 'n2', 'n3', 'n4', 'n5']]) {
    it(`a cluster of ${nodes.length} keeps every invariant, and recovers`, () => {
      runSchedules(faults, { nodes, make: initialState => new Raft(initialState, 'n1') });
    });
  }
});
