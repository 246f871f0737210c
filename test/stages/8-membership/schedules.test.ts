import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { Raft } from '../../../stages/8-membership/raft.ts';
import { runSchedules } from '../../shared/schedule.ts';

const SIX_NODES = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6'];

describe('stage 8: random faults and membership changes', () => {
  const faults = {
    crashes: true,
    losses: true,
    reads: true,
    transfers: true,
    changes: true,
    snapshots: true,
  };
  for (const members of [['n1'], ['n1', 'n2'], ['n1', 'n2', 'n3'], SIX_NODES]) {
    it(`a cluster that starts with ${members.length} of ${SIX_NODES.length} nodes keeps every invariant, and recovers`, () => {
      runSchedules(faults, {
        nodes: SIX_NODES,
        members,
        // Long enough for six nodes to draw different timeouts, so that split votes do not repeat forever.
        timing: { ...DEFAULT_TIMING, heartbeatTicks: 1, electionTicks: 6 },
        make: (initialState, timing, random) => new Raft(initialState, timing, random),
      });
    });
  }
});
