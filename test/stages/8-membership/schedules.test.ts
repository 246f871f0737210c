import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { Raft } from '../../../stages/8-membership/raft.ts';
import { runSchedules } from '../../shared/schedule.ts';

const SIX = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6'];

describe('stage 8: random faults and membership changes', () => {
  const faults = {
    crashes: true,
    losses: true,
    reads: true,
    transfers: true,
    changes: true,
    snapshots: true,
  };
  for (const members of [['n1'], ['n1', 'n2'], ['n1', 'n2', 'n3'], SIX]) {
    it(`a cluster that starts with ${members.length} of ${SIX.length} nodes keeps every invariant, and recovers`, () => {
      runSchedules(faults, {
        nodes: SIX,
        members,
        // So long that each of six nodes has a patience of its own, and none meets the other's candidacy for ever.
        timing: { ...DEFAULT_TIMING, heartbeatTicks: 1, electionTicks: 6 },
        make: (beginning, timing, random) => new Raft(beginning, timing, random),
      });
    });
  }
});
