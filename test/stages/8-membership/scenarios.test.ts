import { Raft } from '../../../stages/8-membership/raft.ts';
import { testScenarioFiles } from '../../shared/scenario-file.ts';

describe('stage 8: scenarios of membership changes', () => {
  testScenarioFiles(
    import.meta.url,
    (initialState, timing, random) => new Raft(initialState, timing, random),
  );
});
