import { Raft } from '../../../stages/7-compaction/raft.ts';
import { runSchedules } from '../../shared/schedule.ts';

describe('stage 7: random faults and compactions', () => {
  const faults = { crashes: true, losses: true, reads: true, transfers: true, snapshots: true };
  for (const nodes of [['n1'], ['n1', 'n2'], ['n1', 'n2', 'n3'], ['n1', 'n2', 'n3', 'n4', 'n5']]) {
    it(`a cluster of ${nodes.length} keeps every invariant, and recovers`, () => {
      runSchedules(faults, {
        nodes,
        make: (initialState, timing, random) => new Raft(initialState, timing, random),
      });
    });
  }
});
