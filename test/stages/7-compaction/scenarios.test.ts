import { Raft } from '../../../stages/7-compaction/raft.ts';
import { testScenarioFiles } from '../../shared/scenario-file.ts';

describe('stage 7: scenarios of snapshots', () => {
  testScenarioFiles(
    import.meta.url,
    (initialState, timing, random) => new Raft(initialState, timing, random),
  );
});
