import { Raft } from '../../../stages/6-election/raft.ts';
import { testScenarioFiles } from '../../shared/scenario-file.ts';

describe('stage 6: scenarios of elections', () => {
  testScenarioFiles(
    import.meta.url,
    (initialState, timing, random) => new Raft(initialState, timing, random),
  );
});
